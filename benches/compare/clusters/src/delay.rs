//! A proxy that makes a link long.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::channel;
use std::thread;
use std::time::{Duration, Instant};

const ONE_WAY: Duration = Duration::from_millis(10);

/// Starts a proxy that runs until this program ends. It has the target's port on another loopback
/// address, because hiqlite always listens on the port that it advertises.
pub fn proxy(target: SocketAddr) -> io::Result<SocketAddr> {
    let address = SocketAddr::from(([127, 0, 0, 2], target.port()));
    let listener = TcpListener::bind(address)?;
    thread::spawn(move || {
        for near in listener.incoming().flatten() {
            // If the target does not listen yet, the caller sees a closed connection.
            let _ = TcpStream::connect(target).and_then(|far| {
                carry(near.try_clone()?, far.try_clone()?)?;
                carry(far, near)
            });
        }
    });
    Ok(address)
}

fn carry(mut from: TcpStream, mut to: TcpStream) -> io::Result<()> {
    to.set_nodelay(true)?;
    let (sender, chunks) = channel();
    thread::spawn(move || {
        let mut buffer = vec![0; 256 << 10];
        while let Ok(size @ 1..) = from.read(&mut buffer) {
            if sender
                .send((Instant::now() + ONE_WAY, buffer[..size].to_vec()))
                .is_err()
            {
                break;
            }
        }
    });
    thread::spawn(move || {
        for (due, bytes) in chunks {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            to.write_all(&bytes)?;
        }
        to.shutdown(Shutdown::Both)
    });
    Ok(())
}
