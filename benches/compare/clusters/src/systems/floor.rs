//! The least that a replicated write costs. Node 1 sends each batch to the others, each node syncs
//! it, and the callers are answered after two syncs. There is no Raft, state or checksum.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Mutex, mpsc};
use std::thread;
use std::time::Duration;

use anyhow::{Result, bail};
use bytes::Bytes;
use tokio::sync::oneshot;

use super::Store;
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

type Put = (Bytes, oneshot::Sender<()>);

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
    thread::spawn(move || lead(ring, &followers, &puts, &progress));
    Ok(Floor(sender))
}

fn lead(
    mut ring: Ring,
    followers: &[TcpStream],
    puts: &mpsc::Receiver<Put>,
    progress: &Mutex<Progress>,
) -> Result<()> {
    let mut batch = Vec::new();
    loop {
        batch.clear();
        for (value, caller) in [puts.recv()?].into_iter().chain(puts.try_iter()) {
            batch.extend_from_slice(&value);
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
    while let size @ 1.. = leader.read(&mut batch)? {
        leader.write_all(&ring.save(&batch[..size])?.to_le_bytes())?;
    }
    Ok(())
}

impl Store for Floor {
    async fn leads(&self) -> Result<bool> {
        Ok(true)
    }

    async fn put(&self, _: u64, value: Bytes) -> Result<()> {
        let (caller, answer) = oneshot::channel();
        self.0.send((value, caller))?;
        Ok(answer.await?)
    }

    async fn get(&self, _: u64, _: bool) -> Result<Bytes> {
        bail!("the floor has no state")
    }
}
