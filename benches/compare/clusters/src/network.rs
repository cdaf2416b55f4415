//! The ports of a cluster, and the proxies that make its links long.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpStream};
use std::sync::mpsc::channel;
use std::thread;
use std::time::{Duration, Instant};

use quorate_compare_system::Addresses;
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::net::TcpSocket;
use tokio::task::JoinSet;

const ONE_WAY: Duration = Duration::from_millis(10);

/// Each caller of a service has a connection, and the usual limit is only 1,024.
pub fn raise_descriptor_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    let _ = setrlimit(Resource::Nofile, limit);
}

/// Keeps the ports and the proxies until it is dropped.
#[derive(Default)]
pub struct Network {
    reservations: Vec<TcpSocket>,
    proxies: JoinSet<io::Result<()>>,
}

impl Network {
    pub fn add_node(&mut self, is_far: bool) -> io::Result<Addresses> {
        let listen = self.reserve()?;
        Ok(Addresses {
            listen,
            advertised: if is_far { self.proxy(listen)? } else { listen },
            clients: self.reserve()?,
            orders: self.reserve()?,
        })
    }

    /// Linux gives the port of a bound socket to nobody else, but lets a server listen on it.
    pub fn reserve(&mut self) -> io::Result<SocketAddr> {
        let socket = bound((Ipv4Addr::LOCALHOST, 0).into())?;
        let address = socket.local_addr();
        self.reservations.push(socket);
        address
    }

    /// The proxy has the target's port on another loopback address, because hiqlite always listens
    /// on the port that it advertises.
    fn proxy(&mut self, target: SocketAddr) -> io::Result<SocketAddr> {
        let address = SocketAddr::from(([127, 0, 0, 2], target.port()));
        let listener = bound(address)?.listen(128)?;
        self.proxies.spawn(async move {
            loop {
                let near = listener.accept().await?.0.into_std()?;
                near.set_nonblocking(false)?;
                // If the target does not listen yet, the caller sees a closed connection.
                let _ = TcpStream::connect(target).and_then(|far| {
                    carry(near.try_clone()?, far.try_clone()?)?;
                    carry(far, near)
                });
            }
        });
        Ok(address)
    }
}

fn bound(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

/// Uses threads, because the timers of tokio are up to a millisecond late.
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
