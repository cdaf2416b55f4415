//! Adapts a simulated computer to `Machine`, so that `World` can run it.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::rc::Rc;
use std::sync::Arc;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_log::files::Simulated;
use quorate_raft_node::env::Limits;
use quorate_sim::{Codec, Damage, Harm, Life, Process, Recovery};
use quorate_transport::{FRAME_HEADER_BYTES, Machine, Receipt, Transmit, Wire, Write};

use super::shared::{Request, Shared};
use super::{Computer, Network, Program, lock};

pub(super) struct Wiring<P> {
    pub(super) program: P,
    pub(super) shared: Shared,
    pub(super) limits: Limits,
    pub(super) disks: BTreeMap<NodeId, Simulated>,
    pub(super) codec: Codec,
}

impl<P: Program> Process for Wiring<P> {
    type Machine = Running<P::Message>;
    type Disk = ();

    fn start(&mut self, life: Life, (): &()) -> Self::Machine {
        let disk = self.disks.entry(life.id);
        let disk = disk.or_insert_with(|| Simulated::new(life.seed));
        if life.incarnation.0 > 1 && life.seed & 1 == 1 {
            let mut shared = lock(&self.shared);
            shared.count("the power fails");
            shared.note(life.id, || "the power has failed".to_owned());
            disk.lose_power();
        }
        self.program.mount(life.id, disk);
        let computer = Computer::new(life, disk.clone(), self.limits, Arc::clone(&self.shared));
        computer.advance(life.now);
        let network = Network::new(computer.clone());
        self.program.start(computer.clone(), network.clone());
        Running(Rc::new(Powered { computer, network }))
    }

    fn persist(&mut self, _: NodeId, (): &mut (), never: &Infallible) {
        match *never {}
    }

    fn event(
        &mut self,
        _: NodeId,
        _: &mut Self::Machine,
        (): &mut (),
        never: Infallible,
        _: Instant,
    ) {
        match never {}
    }

    fn carry(&mut self, from: NodeId, to: NodeId, message: P::Message) -> Option<P::Message> {
        let mut shared = lock(&self.shared);
        shared.record(from, || {
            format!("to {to}: {}", self.program.label(&message))
        });
        let arrived = self.codec.carry(&message, P::Message::VERSION);
        arrived
            .map_err(|what| shared.fail(format!("codec: {what}")))
            .ok()
    }

    fn size(&self, message: &P::Message) -> usize {
        FRAME_HEADER_BYTES + message.encoded_len()
    }

    fn damaged(&mut self, message: P::Message, damage: Damage) -> Option<P::Message> {
        self.codec.damaged(&message, P::Message::VERSION, damage)
    }

    /// The program damages its files itself, because only it knows which can be repaired.
    fn harm(&mut self, _: NodeId, (): &mut (), _: Harm<'_, Infallible>, _: Damage) -> Recovery {
        Recovery::Starts
    }

    fn label(&self, message: &P::Message) -> String {
        self.program.label(message)
    }

    fn show(&self, id: NodeId, _: &Self::Machine) -> String {
        self.program.show(id)
    }
}

/// Futures cannot be cloned, so clones are the same process. A world with such machines must not
/// branch.
#[derive(Clone)]
pub(super) struct Running<M>(Rc<Powered<M>>);

/// The process dies when this is dropped.
struct Powered<M> {
    computer: Computer,
    network: Network<M>,
}

impl<M> Drop for Powered<M> {
    fn drop(&mut self) {
        self.computer.halt();
        self.computer.request(Request::Stopped(self.computer.id()));
    }
}

impl<M> Running<M> {
    pub(super) fn computer(&self) -> &Computer {
        &self.0.computer
    }

    pub(super) fn network(&self) -> &Network<M> {
        &self.0.network
    }
}

impl<M> Machine for Running<M> {
    type Message = M;
    type Write = Infallible;
    type Event = Infallible;

    fn handle_message(&mut self, from: NodeId, message: M, now: Instant) {
        let Powered { computer, network } = &*self.0;
        computer.advance(now);
        network.receive(from, message);
        computer.run();
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.0.computer.advance(now);
        self.0.computer.run();
    }

    fn handle_written(&mut self, _: Receipt, _: Instant) {}

    fn handle_unreachable(&mut self, to: NodeId, _: Instant) {
        self.0.network.hint(to);
    }

    fn poll_transmit(&mut self) -> Option<Transmit<M>> {
        self.0.network.next_transmit()
    }

    fn poll_write(&mut self) -> Option<Write<Infallible>> {
        None
    }

    fn poll_event(&mut self) -> Option<Infallible> {
        None
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.0.computer.due()
    }
}
