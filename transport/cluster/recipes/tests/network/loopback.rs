//! A network of proxies, with the resolver of `resolver.c`. It needs no privileges.
//!
//! A host reaches a member at `127.SUBNET.HOST.MEMBER`. The proxies acknowledge the bytes that they
//! drop, so no socket option can notice the loss.

use std::ffi::OsStr;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_test_kit::free_address;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};

use crate::{HOSTS, Host, MEMBERS, Network, publish};

pub(crate) struct Loopback {
    folder: PathBuf,
    resolver: PathBuf,
    listen: [[SocketAddr; 2]; 3],
    state: Arc<Mutex<State>>,
    runtime: Runtime,
}

#[derive(Default)]
struct State {
    /// The proxies of other subnets are silent.
    subnet: u8,
    cuts: Vec<(Host, Host)>,
    dialed: usize,
    open: usize,
    /// The connections up to this number are silent.
    forgotten: usize,
}

impl Loopback {
    pub(crate) fn new(folder: &Path, resolver: &Path) -> Self {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .enable_io()
            .build();
        let network = Self {
            folder: folder.to_owned(),
            resolver: resolver.to_owned(),
            listen: MEMBERS.map(|_| [free_address(), free_address()]),
            state: Arc::default(),
            runtime: runtime.unwrap(),
        };
        network.change_addresses();
        network
    }

    fn start_proxy(&self, link: Link) {
        let ip = Ipv4Addr::new(127, link.subnet, link.from, link.to);
        let listener = TcpListener::bind((ip, link.target.port()));
        let listener = self.runtime.block_on(listener).unwrap();
        let state = Arc::clone(&self.state);
        self.runtime.spawn(async move {
            loop {
                let (caller, _) = listener.accept().await.unwrap();
                tokio::spawn(link.carry(caller, Arc::clone(&state)));
            }
        });
    }
}

impl Network for Loopback {
    fn command(&self, host: Host, program: &OsStr) -> Command {
        let mut command = Command::new(program);
        command.current_dir(&self.folder);
        command.env("LD_PRELOAD", &self.resolver);
        command.env("SCENES_HOST", host.to_string());
        command
    }

    fn listen(&self, member: Host) -> [SocketAddr; 2] {
        self.listen[usize::from(member) - 1]
    }

    fn cut(&self, pairs: &[(Host, Host)]) {
        self.state.lock().unwrap().cuts.extend(pairs);
    }

    fn repair(&self, pairs: &[(Host, Host)]) {
        let mut state = self.state.lock().unwrap();
        state.cuts.retain(|pair| !pairs.contains(pair));
    }

    fn forget_flows(&self) -> usize {
        let mut state = self.state.lock().unwrap();
        state.forgotten = state.dialed;
        state.open
    }

    fn change_addresses(&self) {
        let mut state = self.state.lock().unwrap();
        state.subnet += 1;
        let subnet = state.subnet;
        for to in MEMBERS {
            for from in HOSTS {
                for target in self.listen(to) {
                    self.start_proxy(Link {
                        subnet,
                        from,
                        to,
                        target,
                    });
                }
            }
            publish(&self.folder, to, Ipv4Addr::new(127, subnet, 0, to));
        }
    }

    fn dialed(&self) -> usize {
        self.state.lock().unwrap().dialed
    }

    /// Just longer than the write timeout.
    fn long_time(&self) -> Duration {
        Duration::from_secs(7)
    }
}

#[derive(Clone, Copy)]
struct Link {
    subnet: u8,
    from: Host,
    to: Host,
    target: SocketAddr,
}

impl Link {
    async fn carry(self, mut caller: TcpStream, state: Arc<Mutex<State>>) {
        let number = {
            let mut state = state.lock().unwrap();
            state.dialed += 1;
            state.dialed
        };
        let is_silent = |pair| {
            let state = state.lock().unwrap();
            number <= state.forgotten || self.subnet != state.subnet || state.cuts.contains(&pair)
        };
        // TCP's handshake needs both directions, so the member never sees such a connection.
        if is_silent((self.from, self.to)) || is_silent((self.to, self.from)) {
            let _ = caller.read_to_end(&mut Vec::new()).await;
            return;
        }
        let Ok(mut member) = TcpStream::connect(self.target).await else {
            return;
        };
        state.lock().unwrap().open += 1;
        let (from_caller, to_caller) = caller.split();
        let (from_member, to_member) = member.split();
        tokio::join!(
            copy(from_caller, to_member, || is_silent((self.from, self.to))),
            copy(from_member, to_caller, || is_silent((self.to, self.from))),
        );
        state.lock().unwrap().open -= 1;
    }
}

/// After the first loss, nothing passes any more, as if TCP's next retransmission were far away.
async fn copy(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>, is_silent: impl Fn() -> bool) {
    let _ = to.as_ref().set_nodelay(true);
    let mut buffer = vec![0; 8_192];
    let mut has_lost = false;
    while let Ok(length @ 1..) = from.read(&mut buffer).await {
        has_lost = has_lost || is_silent() || to.write_all(&buffer[..length]).await.is_err();
    }
    if !has_lost && !is_silent() {
        let _ = to.shutdown().await;
    }
}
