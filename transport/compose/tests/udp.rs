//! The transport, on loopback.

use std::net::UdpSocket;
use std::sync::{Arc, mpsc};
use std::task::{Context, Wake, Waker};

use quorate_compose::service::Members;
use quorate_compose::service::protocol::{Call, Packet};
use quorate_compose::service::udp::Udp;
use quorate_test_kit::{PATIENCE, block_until};
use quorate_transport::contract::{TransportPlan, check_transport};
use quorate_transport::{Lane, NodeId, Received, Refused, Transmit, Transport, Waiter, Wire};

use crate::clients::{run, write};

const PEER: NodeId = NodeId(2);

fn socket() -> UdpSocket {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    socket
}

pub(crate) fn mesh(ids: &[NodeId]) -> Vec<Udp<Packet>> {
    let sockets = Vec::from_iter(ids.iter().map(|id| (*id, socket())));
    let address = |(id, socket): &(_, UdpSocket)| (*id, socket.local_addr().unwrap());
    let all = Members::from_iter(sockets.iter().map(address));
    let open = |(id, socket)| {
        let mut peers = all.clone();
        peers.remove(&id);
        Udp::new(socket, peers).unwrap()
    };
    sockets.into_iter().map(open).collect()
}

fn packet(number: u64) -> Packet {
    Packet::Call(number, Call::Replace(NodeId(3)))
}

fn to(to: NodeId, message: Packet) -> Transmit<Packet> {
    let lane = Lane::Log;
    Transmit { to, lane, message }
}

fn receive(udp: &mut Udp<Packet>) -> Received<Packet> {
    Waiter::new().recv_timeout(udp, PATIENCE).unwrap()
}

fn with_checksum(content: &[u8]) -> Vec<u8> {
    [content, &crc32fast::hash(content).to_le_bytes()].concat()
}

#[test]
fn it_keeps_the_contract() {
    // The check does not wait for the reading threads, so a run can see no message.
    block_until("a run with deliveries", || {
        let report = check_transport(&TransportPlan::new(1), mesh, packet).unwrap();
        report.delivered > 100
    });
}

#[test]
fn a_message_wakes_the_receiver() {
    struct Bell(mpsc::Sender<()>);
    impl Wake for Bell {
        fn wake(self: Arc<Self>) {
            self.0.send(()).unwrap();
        }
    }
    let (bell, rung) = mpsc::channel();
    let waker = Waker::from(Arc::new(Bell(bell)));
    let mut context = Context::from_waker(&waker);
    let mut pair = mesh(&[NodeId(1), PEER]);
    assert!(pair[1].poll_recv(&mut context).is_pending());
    pair[0].send(to(PEER, packet(1))).unwrap();
    rung.recv_timeout(PATIENCE).unwrap();
    assert!(pair[1].poll_recv(&mut context).is_ready());
}

#[test]
fn the_largest_message_arrives_and_a_larger_one_is_refused() {
    let mut pair = mesh(&[NodeId(1), PEER]);
    let of_text = |length| Packet::Call(0, run(0, 0, write(1, "x".repeat(length))));
    let room = pair[0].max_message_bytes() + 1_000 - of_text(1_000).encoded_len();
    let refused = pair[0].send(to(PEER, of_text(room + 1)));
    assert!(matches!(refused, Err(Refused::TooLarge(_))));
    pair[0].send(to(PEER, of_text(room))).unwrap();
    assert_eq!(receive(&mut pair[1]).message, of_text(room));
}

#[test]
fn garbage_is_dropped_and_an_unknown_sender_is_no_peer() {
    let [own, peer, guest] = [socket(), socket(), socket()];
    guest.connect(own.local_addr().unwrap()).unwrap();
    let mut udp = Udp::new(own, [(PEER, peer.local_addr().unwrap())].into()).unwrap();
    let valid = with_checksum(&[1, 0, 1, 7, 2, 3]);
    let mut altered = valid.clone();
    altered[3] = 8;
    for garbage in [
        Vec::new(),
        vec![0; 4],
        vec![0xff; 9_000],
        altered,
        with_checksum(&[2, 0, 1, 8, 2, 3]),
        with_checksum(&[1, 0, 1, 8]),
    ] {
        guest.send(&garbage).unwrap();
    }
    guest.send(&valid).unwrap();
    let received = receive(&mut udp);
    assert_eq!(received.message, packet(7));
    assert_ne!(received.from, PEER);

    udp.send(to(received.from, packet(7))).unwrap();
    let mut buffer = [0; 64];
    let length = guest.recv(&mut buffer).unwrap();
    assert_eq!(buffer[..length], valid);
}

#[test]
fn it_still_receives_after_icmp_errors() {
    let [own, peer] = [socket(), socket()];
    let [own_address, peer_address] = [&own, &peer].map(|it| it.local_addr().unwrap());
    // Linux reports ICMP errors only to a connected socket.
    own.connect(peer_address).unwrap();
    // The peer's port is closed to all other senders.
    peer.connect(peer_address).unwrap();
    let mut udp = Udp::new(own, [(PEER, peer_address)].into()).unwrap();
    for number in 0..9 {
        let sent = udp.send(to(PEER, packet(number)));
        assert!(matches!(sent, Ok(()) | Err(Refused::Unreachable(_))));
    }
    peer.connect(own_address).unwrap();
    peer.send(&with_checksum(&[1, 0, 1, 7, 2, 3])).unwrap();
    assert_eq!(receive(&mut udp).from, PEER);
}

/// Linux has a second loopback address, which a socket on all addresses would occupy too.
#[cfg(target_os = "linux")]
#[test]
fn a_client_of_local_members_listens_only_on_loopback() {
    use quorate_compose::service::app::Answer;
    use quorate_compose::service::client::Connection;
    use quorate_compose::service::protocol::Reply;

    let member = socket();
    let members = [(PEER, member.local_addr().unwrap())].into();
    let mut connection = Connection::new(members, PATIENCE).unwrap();
    let client = std::thread::spawn(move || connection.call(&Call::Replace(PEER)).is_ok());
    let (_, address) = member.peek_from(&mut [0; 64]).unwrap();
    UdpSocket::bind(("127.0.0.2", address.port())).unwrap();

    let mut udp = Udp::new(member, [(PEER, address)].into()).unwrap();
    let Packet::Call(number, _) = receive(&mut udp).message else {
        panic!("the client sends only calls");
    };
    let reply = Reply {
        answer: Answer::Done,
        index: quorate_raft_core::Index::ZERO,
    };
    udp.send(to(PEER, Packet::Reply(number, reply))).unwrap();
    assert!(client.join().unwrap());
}
