//! The least that a replicated write costs. Node 1 sends each batch to the others, each node syncs
//! it, and the callers are answered after two syncs. There is no Raft and no checksum. In one
//! variant, each node also keeps the map of `Member`, and saves its snapshots.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{BufWriter, Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, mpsc};
use std::thread;
use std::time::Duration;

use anyhow::{Result, bail};
use bytes::{Buf, Bytes};
use tokio::sync::oneshot;

use super::member::Map;
use super::{Store, System, WRITES_PER_SNAPSHOT};
use crate::load::SMALL;
use crate::node::Place;

const RING_BYTES: u64 = 16 << 20;

/// A file that is overwritten, so that a sync writes no metadata.
struct Ring {
    file: File,
    written: u64,
}

impl Ring {
    /// Returns the sum of all bytes that were saved.
    fn save(&mut self, bytes: &[u8]) -> Result<u64> {
        self.file.write_all_at(bytes, self.written % RING_BYTES)?;
        self.file.sync_data()?;
        self.written += bytes.len() as u64;
        Ok(self.written)
    }
}

/// The map, and the file of its snapshots.
struct State {
    map: Map,
    file: PathBuf,
    bytes_since_snapshot: usize,
    /// Received bytes that are no whole write yet.
    unread: Vec<u8>,
}

impl State {
    fn of(place: &Place) -> Option<Self> {
        (place.system == System::FloorWithState).then(|| Self {
            map: Map::default(),
            file: place.folder.join("snapshot"),
            bytes_since_snapshot: 0,
            unread: Vec::new(),
        })
    }

    /// Applies the next bytes of the leader. A write is its key, its length and its value.
    fn receive(&mut self, bytes: &[u8]) {
        let mut unread = std::mem::take(&mut self.unread);
        unread.extend_from_slice(bytes);
        let mut rest = &unread[..];
        while let Some((key, value)) = next_write(&mut rest) {
            self.put(key, Bytes::copy_from_slice(value));
        }
        unread.drain(..unread.len() - rest.len());
        self.unread = unread;
    }

    fn put(&mut self, key: u64, value: Bytes) {
        self.bytes_since_snapshot += value.len();
        self.map.0.insert(key, value);
        if self.bytes_since_snapshot < WRITES_PER_SNAPSHOT as usize * SMALL {
            return;
        }
        self.bytes_since_snapshot = 0;
        let map = self.map.clone();
        let mut options = File::options();
        let file = options.write(true).create(true).open(&self.file);
        thread::spawn(move || {
            let mut file = BufWriter::with_capacity(1 << 20, file?);
            rmp_serde::encode::write(&mut file, &map)?;
            drop(map);
            anyhow::Ok(file.into_inner()?.sync_data()?)
        });
    }
}

fn next_write<'a>(bytes: &mut &'a [u8]) -> Option<(u64, &'a [u8])> {
    let mut rest = *bytes;
    let key = rest.try_get_u64().ok()?;
    let length = rest.try_get_u32().ok()?;
    let value = rest.split_off(..length as usize)?;
    *bytes = rest;
    Some((key, value))
}

#[derive(Default)]
struct Progress {
    synced: [u64; 3],
    /// Each caller, with the end of its value.
    waiting: VecDeque<(u64, oneshot::Sender<()>)>,
}

impl Progress {
    fn advance(&mut self, node: usize, to: u64) {
        self.synced[node] = to;
        let mut sorted = self.synced;
        sorted.sort_unstable();
        while let Some((_, caller)) = self.waiting.pop_front_if(|(end, _)| *end <= sorted[1]) {
            let _ = caller.send(());
        }
    }
}

type Put = (u64, Bytes, oneshot::Sender<()>);

pub struct Floor(mpsc::Sender<Put>);

/// Returns only on node 1.
pub fn start(place: &Place) -> Result<Floor> {
    let mut file = File::create(place.folder.join("ring"))?;
    for _ in 0..RING_BYTES / 4_096 {
        file.write_all(&[0; 4_096])?;
    }
    let mut ring = Ring { file, written: 0 };
    if place.id != 1 {
        loop {
            // Fails until node 1 listens.
            let _ = follow(place, &mut ring);
            thread::sleep(Duration::from_millis(10));
        }
    }
    let listener = std::net::TcpListener::bind(place.own().listen)?;
    let progress = Arc::<Mutex<Progress>>::default();
    let mut followers = Vec::new();
    for node in 1..3 {
        let (mut stream, _) = listener.accept()?;
        stream.set_nodelay(true)?;
        followers.push(stream.try_clone()?);
        let progress = Arc::clone(&progress);
        thread::spawn(move || {
            let mut synced = [0; 8];
            while stream.read_exact(&mut synced).is_ok() {
                progress
                    .lock()
                    .unwrap()
                    .advance(node, u64::from_le_bytes(synced));
            }
        });
    }
    let (sender, puts) = mpsc::channel();
    let state = State::of(place);
    thread::spawn(move || lead(ring, state, &followers, &puts, &progress));
    Ok(Floor(sender))
}

fn lead(
    mut ring: Ring,
    mut state: Option<State>,
    followers: &[TcpStream],
    puts: &mpsc::Receiver<Put>,
    progress: &Mutex<Progress>,
) -> Result<()> {
    let mut batch = Vec::new();
    loop {
        batch.clear();
        for (key, value, caller) in [puts.recv()?].into_iter().chain(puts.try_iter()) {
            batch.extend(key.to_be_bytes());
            batch.extend((value.len() as u32).to_be_bytes());
            batch.extend_from_slice(&value);
            if let Some(state) = &mut state {
                state.put(key, value);
            }
            let end = ring.written + batch.len() as u64;
            progress.lock().unwrap().waiting.push_back((end, caller));
        }
        for mut follower in followers {
            follower.write_all(&batch)?;
        }
        let synced = ring.save(&batch)?;
        progress.lock().unwrap().advance(0, synced);
    }
}

fn follow(place: &Place, ring: &mut Ring) -> Result<()> {
    let mut leader = TcpStream::connect(place.of(1).advertised)?;
    leader.set_nodelay(true)?;
    let mut batch = vec![0; 4 << 20];
    let mut state = State::of(place);
    while let size @ 1.. = leader.read(&mut batch)? {
        leader.write_all(&ring.save(&batch[..size])?.to_le_bytes())?;
        if let Some(state) = &mut state {
            state.receive(&batch[..size]);
        }
    }
    Ok(())
}

impl Store for Floor {
    async fn leads(&self) -> Result<bool> {
        Ok(true)
    }

    async fn put(&self, key: u64, value: Bytes) -> Result<()> {
        let (caller, answer) = oneshot::channel();
        self.0.send((key, value, caller))?;
        Ok(answer.await?)
    }

    async fn get(&self, _: u64, _: bool) -> Result<Bytes> {
        bail!("a floor answers no reads")
    }
}
