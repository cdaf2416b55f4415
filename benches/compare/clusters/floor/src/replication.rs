//! The leader sends a stream of writes: each is a key, a length and a value. A follower answers
//! with the number of bytes that it has synced.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Mutex, mpsc};
use std::thread;
use std::time::Duration;

use bytes::{Buf, Bytes};
use quorate_compare_system::{Place, Result};
use tokio::sync::oneshot;

use crate::State;

const RING_BYTES: u64 = 8 << 20;

pub type Put = (u64, Bytes, oneshot::Sender<()>);

pub fn start_leader(place: &Place, state: Arc<Mutex<impl State>>) -> Result<mpsc::Sender<Put>> {
    let ring = Ring::create(place)?;
    let listener = TcpListener::bind(place.own().listen)?;
    let progress = Arc::<Mutex<Progress>>::default();
    let mut followers = Vec::new();
    for node in 1..3 {
        let (mut stream, _) = listener.accept()?;
        stream.set_nodelay(true)?;
        stream.write_all(b"!")?;
        followers.push(stream.try_clone()?);
        let progress = Arc::clone(&progress);
        thread::spawn(move || {
            let mut synced = [0; 8];
            while stream.read_exact(&mut synced).is_ok() {
                let synced = u64::from_le_bytes(synced);
                progress.lock().unwrap().advance(node, synced);
            }
        });
    }
    let (sender, puts) = mpsc::channel();
    thread::spawn(move || lead(ring, &state, &followers, &puts, &progress).expect("cannot lead"));
    Ok(sender)
}

fn lead(
    mut ring: Ring,
    state: &Mutex<impl State>,
    followers: &[TcpStream],
    puts: &mpsc::Receiver<Put>,
    progress: &Mutex<Progress>,
) -> Result<()> {
    let mut batch = Vec::new();
    for first in puts {
        batch.clear();
        for (key, value, caller) in [first].into_iter().chain(puts.try_iter()) {
            batch.extend(key.to_be_bytes());
            batch.extend((value.len() as u32).to_be_bytes());
            batch.extend_from_slice(&value);
            state.lock().unwrap().put(key, value);
            let end = ring.written + batch.len() as u64;
            progress.lock().unwrap().waiting.push_back((end, caller));
        }
        for mut follower in followers {
            follower.write_all(&batch)?;
        }
        let synced = ring.save(&batch)?;
        progress.lock().unwrap().advance(0, synced);
    }
    Ok(())
}

pub fn start_follower(place: &Place, state: Arc<Mutex<impl State>>) -> Result<()> {
    let ring = Ring::create(place)?;
    let leader = loop {
        // A proxy accepts before the leader listens, so wait for the leader's first byte.
        if let Ok(mut leader) = TcpStream::connect(place.of(1).advertised)
            && leader.read_exact(&mut [0]).is_ok()
        {
            break leader;
        }
        thread::sleep(Duration::from_millis(10));
    };
    leader.set_nodelay(true)?;
    thread::spawn(move || follow(ring, &state, leader).expect("cannot follow"));
    Ok(())
}

fn follow(mut ring: Ring, state: &Mutex<impl State>, mut leader: TcpStream) -> Result<()> {
    let mut batch = vec![0; 4 << 20];
    let mut unapplied = Vec::new();
    while let size @ 1.. = leader.read(&mut batch)? {
        leader.write_all(&ring.save(&batch[..size])?.to_le_bytes())?;
        unapplied.extend_from_slice(&batch[..size]);
        let mut rest = &unapplied[..];
        let mut state = state.lock().unwrap();
        while let Some((key, value)) = next_write(&mut rest) {
            state.put(key, Bytes::copy_from_slice(value));
        }
        unapplied.drain(..unapplied.len() - rest.len());
    }
    Ok(())
}

fn next_write<'a>(bytes: &mut &'a [u8]) -> Option<(u64, &'a [u8])> {
    let mut rest = *bytes;
    let key = rest.try_get_u64().ok()?;
    let length = rest.try_get_u32().ok()?;
    let value = rest.split_off(..length as usize)?;
    *bytes = rest;
    Some((key, value))
}

/// A file that is overwritten, so that a sync writes no metadata.
struct Ring {
    file: File,
    written: u64,
}

impl Ring {
    fn create(place: &Place) -> Result<Self> {
        let mut file = File::create(place.folder.join("ring"))?;
        for _ in 0..RING_BYTES / 4_096 {
            file.write_all(&[0; 4_096])?;
        }
        Ok(Self { file, written: 0 })
    }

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
        let committed = self.waiting.partition_point(|(end, _)| *end <= sorted[1]);
        for (_, caller) in self.waiting.drain(..committed) {
            let _ = caller.send(());
        }
    }
}
