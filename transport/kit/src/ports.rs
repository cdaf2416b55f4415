use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::TcpSocket;

/// Returns a loopback address on which nobody listens. A server can listen there, stop, and listen
/// again.
///
/// On Linux, the port is reserved until this process exits: the kernel gives it to no other test
/// and to no outgoing connection. The reservation is a bound socket that does not listen. Linux
/// lets a server share the port with such a socket if both set `SO_REUSEADDR`, as the listeners of
/// `std`, tokio and all databases do. Other systems do not, so there the port is only free for now.
pub fn free_address() -> SocketAddr {
    #[cfg(unix)]
    raise_descriptor_limit();
    let socket = TcpSocket::new_v4().expect("a socket can be opened");
    socket.set_reuseaddr(true).expect("sockets can share ports");
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    socket.bind(any).expect("loopback has a free port");
    let address = socket.local_addr().expect("the socket is bound");
    if cfg!(target_os = "linux") {
        std::mem::forget(socket);
    }
    address
}

/// Each reservation keeps a descriptor, and the usual limit is only 1,024.
#[cfg(unix)]
fn raise_descriptor_limit() {
    use std::sync::Once;

    use rustix::process::{Resource, getrlimit, setrlimit};

    static RAISED: Once = Once::new();
    RAISED.call_once(|| {
        let mut limit = getrlimit(Resource::Nofile);
        limit.current = limit.maximum;
        let _ = setrlimit(Resource::Nofile, limit);
    });
}

/// Returns a [`free_address`] as `host:port`. It refuses connections until the test listens there.
pub fn nowhere() -> String {
    free_address().to_string()
}
