//! The promises of the kit that other tests rely on without checking them.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "starts programs and opens sockets"
)]

use std::net::TcpListener;
use std::process::{Command, Stdio};
use std::task::{Context, Poll, Waker};

use quorate_clocks::NodeId;
use quorate_test_kit::{Cable, Process, Switch, free_address, this_test, until};
use quorate_transport::{Lane, Memory, Transmit, Transport};
use rustix::process::{Pid, test_kill_process};

#[test]
fn a_server_can_restart_on_a_free_address() {
    let address = free_address();
    for _ in 0..2 {
        assert_eq!(
            TcpListener::bind(address).unwrap().local_addr().unwrap(),
            address
        );
    }
}

#[cfg(target_os = "linux")]
#[test]
fn a_reserved_port_is_given_to_nobody_else() {
    let reserved: Vec<_> = (0..50).map(|_| free_address()).collect();
    // Without the reservations, dozens of these would get one of the ports.
    for _ in 0..10_000 {
        let other = TcpListener::bind("127.0.0.1:0").unwrap();
        assert!(!reserved.contains(&other.local_addr().unwrap()));
    }
}

#[test]
#[ignore = "the next test runs it in a process"]
fn greet_and_wait() {
    println!("hello");
    let _ = std::io::stdin().read_line(&mut String::new());
}

#[test]
fn a_process_is_heard_and_ends_when_it_is_dropped() {
    let mut command = this_test("greet_and_wait");
    let mut process = Process::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()));
    while process.line().unwrap() != "hello" {}
    // An open stdin keeps the process waiting.
    let _stdin = process.child().stdin.take();
    let id = Pid::from_child(process.child());
    assert_eq!(test_kill_process(id), Ok(()));
    drop(process);
    assert!(test_kill_process(id).is_err());
}

#[test]
#[should_panic = "the process ended before"]
fn killing_a_process_that_has_ended_is_a_failure() {
    let mut process = Process::start(&mut Command::new("true"));
    assert!(process.wait().success());
    process.kill();
}

#[tokio::test(start_paused = true)]
#[should_panic = "did not see a miracle within 120s"]
async fn waiting_in_vain_names_the_condition() {
    until("a miracle", || false).await;
}

#[test]
fn a_cut_cable_loses_messages_in_both_directions() {
    fn arrives(from: &mut impl Transport<Message = u8>, to: u64, at: &mut impl Transport) -> bool {
        let (to, lane, message) = (NodeId(to), Lane::Log, 7);
        from.send(Transmit { to, lane, message }).unwrap();
        let received = at.poll_recv(&mut Context::from_waker(Waker::noop()));
        matches!(received, Poll::Ready(_))
    }
    let switch = Switch::default();
    let mut mesh = Memory::mesh([NodeId(1), NodeId(2)], 8);
    let (mut two, mut one) = (mesh.remove(1), Cable::new(mesh.remove(0), &switch));
    switch.cut();
    assert!(!arrives(&mut one, 2, &mut two) && !arrives(&mut two, 1, &mut one));
    switch.mend();
    assert!(arrives(&mut one, 2, &mut two) && arrives(&mut two, 1, &mut one));
}
