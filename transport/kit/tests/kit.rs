//! The promises of the kit that other tests rely on without checking them.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "starts programs and opens sockets"
)]

use std::net::TcpListener;
use std::process::Stdio;
use std::task::{Context, Poll, Waker};

use quorate_clocks::NodeId;
use quorate_test_kit::search::{Model, explore};
use quorate_test_kit::{Cable, Process, Switch, free_address, this_test, until};
use quorate_transport::{Lane, Memory, Transmit, Transport};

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

#[cfg(unix)]
#[test]
fn a_process_is_heard_and_ends_when_it_is_dropped() {
    use rustix::process::{Pid, test_kill_process};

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
    let mut process = Process::start(this_test("no_such_test").stdout(Stdio::null()));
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
        let to = NodeId(to);
        let lane = Lane::Log;
        let message = 7;
        from.send(Transmit { to, lane, message }).unwrap();
        let received = at.poll_recv(&mut Context::from_waker(Waker::noop()));
        matches!(received, Poll::Ready(_))
    }
    let switch = Switch::default();
    let mut mesh = Memory::mesh([NodeId(1), NodeId(2)], 8);
    let mut two = mesh.remove(1);
    let mut one = Cable::new(mesh.remove(0), &switch);
    switch.cut();
    assert!(!arrives(&mut one, 2, &mut two) && !arrives(&mut two, 1, &mut one));
    switch.mend();
    assert!(arrives(&mut one, 2, &mut two) && arrives(&mut two, 1, &mut one));
}

/// A number that grows by 1 or doubles, up to 20.
struct Numbers {
    forbidden: u8,
    /// The step that arrives at this number panics.
    fatal: u8,
}

impl Model for Numbers {
    type State = u8;
    type Step = char;
    type Key = u8;
    type Sent = ();

    fn key(&self, number: &u8) -> (u8, ()) {
        (*number, ())
    }

    fn check(&mut self, number: &u8) -> Result<(), String> {
        if *number == self.forbidden {
            return Err("forbidden".into());
        }
        Ok(())
    }

    fn steps(&self, _: &u8) -> Vec<char> {
        vec!['+', '*']
    }

    fn next(&mut self, number: &u8, step: char) -> Result<Option<u8>, String> {
        let next = if step == '+' { number + 1 } else { number * 2 };
        assert!(next != self.fatal, "fatal");
        Ok((next <= 20).then_some(next))
    }
}

#[test]
fn a_search_visits_each_state_once_and_reports_a_shortest_trace() {
    let search = |forbidden, fatal, limit| explore(&mut Numbers { forbidden, fatal }, 3, limit);
    let all = search(0, 0, usize::MAX).unwrap();
    assert_eq!((all.states, all.steps, all.is_cut), (18, 36, false));
    assert!(search(0, 0, 5).unwrap().is_cut);
    let trace = "'*'\n'+'\n'*'\n";
    let violation = search(14, 0, usize::MAX).unwrap_err();
    assert_eq!(violation, format!("forbidden\n{trace}"));
    let panic = search(0, 14, usize::MAX).unwrap_err();
    assert_eq!(panic, format!("a step panics: fatal\n{trace}"));
}

/// A set of three messages as bits. Step `n` sends the messages `n`.
struct Messages<const SKIPS: bool> {
    checked: Vec<u8>,
}

impl<const SKIPS: bool> Model for Messages<SKIPS> {
    type State = u8;
    type Step = u8;
    type Key = ();
    type Sent = u8;

    const SKIPS_SUPERSEDED: bool = SKIPS;

    fn key(&self, sent: &u8) -> ((), u8) {
        ((), *sent)
    }

    fn is_subset(&self, small: &u8, large: &u8) -> bool {
        small & !large == 0
    }

    fn check(&mut self, sent: &u8) -> Result<(), String> {
        self.checked.push(*sent);
        Ok(())
    }

    fn steps(&self, _: &u8) -> Vec<u8> {
        vec![0b001, 0b011, 0b010, 0b100]
    }

    fn next(&mut self, sent: &u8, more: u8) -> Result<Option<u8>, String> {
        Ok(Some(sent | more))
    }
}

#[test]
fn a_search_skips_states_with_fewer_messages() {
    fn checked<const SKIPS: bool>() -> Vec<u8> {
        let checked = Vec::new();
        let mut model = Messages::<SKIPS> { checked };
        explore(&mut model, 0, usize::MAX).unwrap();
        model.checked
    }
    // 0b010 is found after 0b011, and never queued.
    assert_eq!(checked::<false>(), [0, 0b001, 0b011, 0b100, 0b101, 0b111]);
    assert_eq!(checked::<true>(), [0, 0b011, 0b111]);
}
