//! A plain thread waits on a transport. A lost wake-up makes a test hang.
#![allow(clippy::disallowed_methods, reason = "starts threads")]

use std::task::{Context, Poll, Waker};
use std::thread;
use std::time::Duration;

use quorate_transport::{
    Counted, Faults, Faulty, Lane, Memory, Mux, NodeId, Received, Recorded, Refused, Transmit,
    Transport, Waiter,
};

const SHORT: Duration = Duration::from_millis(10);

fn pair<M>() -> [Memory<M>; 2] {
    Memory::mesh([1, 2].map(NodeId), 8).try_into().unwrap()
}

fn send(transport: &mut impl Transport<Message = u64>, to: u64, message: u64) {
    let to = NodeId(to);
    let lane = Lane::Log;
    transport.send(Transmit { to, lane, message }).unwrap();
}

/// Its function answers each poll.
struct Scripted<F>(F);

impl<F: FnMut(&Waker) -> Poll<()>> Transport for Scripted<F> {
    type Message = ();

    fn send(&mut self, transmit: Transmit<()>) -> Result<(), Refused<()>> {
        Err(Refused::UnknownPeer(transmit))
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<()>> {
        let from = NodeId(2);
        self.0(cx.waker()).map(|message| Received { from, message })
    }
}

/// A message arrives between the first poll and the wait.
fn late() -> impl Transport {
    let mut polls = 0;
    Scripted(move |waker: &Waker| {
        polls += 1;
        if polls > 1 {
            return Poll::Ready(());
        }
        waker.wake_by_ref();
        // Consumes an unpark, as a channel inside a transport may.
        thread::park_timeout(Duration::ZERO);
        Poll::Pending
    })
}

fn exchange(endpoints: [impl Transport<Message = u64> + Send; 2]) {
    thread::scope(|scope| {
        for (mut endpoint, peer) in endpoints.into_iter().zip([2, 1]) {
            let mut waiter = Waiter::new();
            scope.spawn(move || {
                for number in 0..300 {
                    send(&mut endpoint, peer, number);
                    let received = waiter.recv_timeout(&mut endpoint, Duration::MAX);
                    assert_eq!(received.unwrap().from, NodeId(peer));
                }
            });
        }
    });
}

#[test]
fn two_threads_wake_each_other_through_every_wrapper() {
    let mut delays = Faults::NONE;
    delays.delayed_per_mille = 500;
    exchange(pair());
    exchange(pair().map(|inner| Faulty::new(inner, delays, 1)));
    exchange(pair().map(|inner| Recorded::new(Counted::measured_by(inner, |_| 1), 4)));
    exchange(pair().map(|inner| Mux::new(inner).port(9, 8).unwrap()));
}

#[test]
fn a_wake_up_before_the_wait_is_kept() {
    let received = Waiter::new().recv_timeout(&mut late(), Duration::MAX);
    assert!(received.is_some());
}

#[test]
fn an_idle_transport_is_polled_only_before_and_after_the_wait() {
    for (timeout, most) in [(Duration::ZERO, 1), (SHORT, 2)] {
        let mut polls = 0;
        let mut idle = Scripted(|_: &Waker| {
            polls += 1;
            thread::current().unpark();
            Poll::Pending
        });
        assert_eq!(Waiter::new().recv_timeout(&mut idle, timeout), None);
        assert!((1..=most).contains(&polls), "{polls}");
    }
}

#[test]
fn endless_wake_ups_hide_neither_the_timeout_nor_an_interruption() {
    let mut restless = Scripted(|waker: &Waker| {
        waker.wake_by_ref();
        Poll::Pending
    });
    let mut waiter = Waiter::new();
    assert_eq!(waiter.recv_timeout(&mut restless, SHORT), None);
    waiter.interrupter().wake();
    assert_eq!(waiter.recv_timeout(&mut restless, Duration::MAX), None);
}

#[test]
fn another_thread_interrupts_a_wait_of_any_length() {
    let [mut one, _two] = pair::<u64>();
    let mut waiter = Waiter::new();
    for bits in 20..64 {
        let interrupter = waiter.interrupter();
        thread::spawn(|| interrupter.wake());
        let timeout = Duration::from_secs(1 << bits);
        assert_eq!(waiter.recv_timeout(&mut one, timeout), None);
    }
}

#[test]
fn interruptions_survive_calls_that_do_not_wait_and_end_one_wait() {
    let [mut one, mut two] = pair();
    let mut waiter = Waiter::new();
    waiter.interrupter().wake();
    waiter.interrupter().wake();
    for timeout in [Duration::MAX, Duration::ZERO] {
        send(&mut two, 1, 7);
        assert_eq!(waiter.recv_timeout(&mut one, timeout).unwrap().message, 7);
    }
    assert_eq!(waiter.recv_timeout(&mut one, Duration::ZERO), None);
    assert_eq!(waiter.recv_timeout(&mut one, Duration::MAX), None);
    assert!(waiter.recv_timeout(&mut late(), Duration::MAX).is_some());
}
