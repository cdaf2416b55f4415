use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU16, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::thread;

/// Forwards connections to a server, and cuts them when a test says so. It runs until the process
/// ends.
pub struct Proxy {
    port: u16,
    plan: Arc<Plan>,
}

/// What a test has asked for.
#[derive(Default)]
struct Plan {
    server: AtomicU16,
    cuts: Cuts,
    /// A connection is silent if this number has changed since it was opened.
    silences: AtomicUsize,
}

type Cuts = Mutex<VecDeque<(Vec<u8>, Cut)>>;

/// When a connection is cut.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Cut {
    /// The server never sees the request.
    BeforeRequest,
    /// The server has handled the request, and the client sees no answer.
    BeforeAnswer,
    /// The client sees the first bytes of the answer.
    WithinAnswer,
}

impl Proxy {
    /// Listens on a free port, and forwards to `port` on 127.0.0.1.
    pub fn start(port: u16) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", 0)).expect("loopback has a free port");
        let address = listener.local_addr().expect("the listener is bound");
        let plan = Arc::<Plan>::default();
        plan.server.store(port, SeqCst);
        let planned = plan.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let port = planned.server.load(SeqCst);
                // If the server is down, the client sees a closed connection.
                if let Ok(server) = TcpStream::connect(("127.0.0.1", port)) {
                    forward(client, server, &planned).expect("a socket can be cloned");
                }
            }
        });
        let port = address.port();
        Self { port, plan }
    }

    /// Where clients connect to.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Forwards new connections to `port`, like a name that moves after a failover. Open
    /// connections keep their server.
    pub fn move_to(&self, port: u16) {
        self.plan.server.store(port, SeqCst);
    }

    /// Lets the open connections lose all further bytes without closing, like a host without power.
    /// New connections work.
    pub fn silence(&self) {
        self.plan.silences.fetch_add(1, SeqCst);
    }

    /// Cuts the connection of the next request that contains `text`. Several cuts happen in the
    /// order of these calls.
    pub fn cut(&self, text: &str, cut: Cut) {
        let mut cuts = self.plan.cuts.lock().expect("no thread panics");
        cuts.push_back((text.into(), cut));
    }

    /// The number of cuts that have not happened.
    pub fn planned(&self) -> usize {
        self.plan.cuts.lock().expect("no thread panics").len()
    }
}

fn forward(mut client: TcpStream, mut server: TcpStream, plan: &Arc<Plan>) -> io::Result<()> {
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let mut to_client = client.try_clone()?;
    let mut from_server = server.try_clone()?;
    // How many bytes of answers the client still sees.
    let visible = Arc::new(AtomicUsize::new(usize::MAX));
    let plan = plan.clone();
    let still_visible = visible.clone();
    let silent = {
        let plan = plan.clone();
        let before = plan.silences.load(SeqCst);
        move || plan.silences.load(SeqCst) != before
    };
    let also_silent = silent.clone();
    thread::spawn(move || {
        pump(&mut client, &mut server, silent, |request| {
            match next_cut(&plan.cuts, request) {
                Some(Cut::BeforeRequest) => return 0,
                Some(Cut::BeforeAnswer) => visible.store(0, SeqCst),
                Some(Cut::WithinAnswer) => visible.store(3, SeqCst),
                None => {}
            }
            request.len()
        });
    });
    thread::spawn(move || {
        pump(&mut from_server, &mut to_client, also_silent, |answer| {
            answer.len().min(still_visible.load(SeqCst))
        });
    });
    Ok(())
}

/// Copies until one side closes, or until `passes` lets only a part through.
fn pump(
    from: &mut TcpStream,
    to: &mut TcpStream,
    silent: impl Fn() -> bool,
    passes: impl Fn(&[u8]) -> usize,
) {
    let mut buffer = vec![0; 1 << 16];
    while let Ok(read @ 1..) = from.read(&mut buffer) {
        if silent() {
            continue;
        }
        let passing = passes(&buffer[..read]);
        if to.write_all(&buffer[..passing]).is_err() || passing < read {
            break;
        }
    }
    let _ = from.shutdown(Shutdown::Both);
    let _ = to.shutdown(Shutdown::Both);
}

fn next_cut(cuts: &Cuts, request: &[u8]) -> Option<Cut> {
    let mut cuts = cuts.lock().expect("no thread panics");
    let (text, _) = cuts.front()?;
    let found = request.windows(text.len()).any(|part| part == text);
    found
        .then(|| cuts.pop_front().map(|(_, cut)| cut))
        .flatten()
}
