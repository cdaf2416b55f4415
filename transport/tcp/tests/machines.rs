//! Several machines share the connections of a node.

use std::future::poll_fn;

use quorate_clocks::NodeId;
use quorate_tcp::TcpTransport;
use quorate_test_kit::{soon, until};
use quorate_transport::{Lane, Mux, Received, Tagged, Transport};

use crate::common::*;

/// The newer node has one more machine. Its messages do not disturb the machines that both nodes
/// have.
#[tokio::test]
async fn a_machine_that_the_peer_lacks_does_not_disturb_others() {
    let mut ports = Ports::new(2);
    let bound = TcpTransport::<Tagged<Note>>::bind(ports.options(1)).await;
    let one = bound.unwrap();
    let bound = TcpTransport::<Tagged<Note>>::bind(ports.options(2)).await;
    let two = bound.unwrap();
    let stats = one.stats();
    let peers = [NodeId(2)];
    until("the connections", || stats.connected() == peers).await;

    let one = Mux::new(one);
    let two = Mux::new(two);
    let mut of_one: Vec<_> = (0..3).map(|it| one.port(it, 64).unwrap()).collect();
    let mut of_two: Vec<_> = (0..2).map(|it| two.port(it, 64).unwrap()).collect();
    for number in 0..50 {
        // First the machine that the peer lacks, so that its messages have arrived when the others
        // have.
        for port in of_one.iter_mut().rev() {
            let number = number * 10 + u64::from(port.channel());
            port.send(note(2, Lane::Log, number)).unwrap();
        }
    }
    for port in &mut of_two {
        let channel = u64::from(port.channel());
        for number in 0..50 {
            let next = soon("a message", poll_fn(|cx| port.poll_recv(cx)));
            let Received { from, message } = next.await;
            assert_eq!((from, message.number), (NodeId(1), number * 10 + channel));
        }
    }
    assert_eq!(two.counts().unknown, 50);
    assert_eq!(two.counts().overflowed, 0);
}
