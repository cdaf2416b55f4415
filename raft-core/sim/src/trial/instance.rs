//! An instance of the user's state machine, in memory or on disk.

use core::any::Any;

use bytes::Bytes;
use quorate_raft_core::Position;
use quorate_raft_node::{Batch, Frozen, StateMachine};

/// What a member does with its state. Errors are complete messages.
pub(super) trait Instance {
    /// What reads look at.
    fn view(&self) -> &dyn Any;

    fn apply(&mut self, batch: Batch<'_>) -> Result<Vec<Response>, String>;

    fn digest(&self) -> Option<u64>;

    /// Begins a snapshot, which can be completed after further commands.
    fn freeze(&mut self) -> Result<Frozen, String>;

    /// Replaces the state by a snapshot.
    fn restore(&mut self, position: Position, snapshot: &Bytes) -> Result<(), String>;

    /// Makes everything durable that was applied.
    fn sync(&mut self) -> Result<(), String> {
        Ok(())
    }

    /// Another instance, as it is after a crash, and the last entry that it contains.
    /// `is_power_cut` also loses what was not synced. `None` if nothing stays.
    fn crash(&self, is_power_cut: bool) -> Result<Option<(Machine, Position)>, String> {
        let _ = is_power_cut;
        Ok(None)
    }
}

pub(super) type Machine = Box<dyn Instance>;

/// A response of the user's state machine.
pub(super) type Response = Box<dyn Any + Send>;

pub(super) fn erase<R: Send + 'static>(responses: Vec<R>) -> Vec<Response> {
    let boxed = responses.into_iter().map(|it| Box::new(it) as Response);
    boxed.collect()
}

/// Applies a batch, and checks that each command has a response.
pub(super) fn apply(machine: &mut Machine, batch: Batch<'_>) -> Result<Vec<Response>, String> {
    let responses = machine.apply(batch)?;
    let found = responses.len();
    let commands = batch.commands().count();
    if found != commands {
        return Err(format!(
            "batches: a batch got {found} responses instead of {commands}"
        ));
    }
    Ok(responses)
}

/// A state in memory.
pub(super) struct InMemory<S>(pub(super) S);

impl<S: StateMachine> Instance for InMemory<S> {
    fn view(&self) -> &dyn Any {
        &self.0
    }

    fn apply(&mut self, batch: Batch<'_>) -> Result<Vec<Response>, String> {
        let responses = self.0.try_apply_batch(batch);
        responses
            .map(erase)
            .map_err(|error| format!("stops: {error}"))
    }

    fn digest(&self) -> Option<u64> {
        self.0.digest()
    }

    fn freeze(&mut self) -> Result<Frozen, String> {
        Ok(self.0.freeze())
    }

    fn restore(&mut self, position: Position, snapshot: &Bytes) -> Result<(), String> {
        // A node passes small snapshots at once, and reads large ones.
        let restored = if position.index.0.is_multiple_of(2) {
            self.0.restore(snapshot)
        } else {
            self.0.restore_from(&mut &snapshot[..])
        };
        restored.map_err(|error| format!("snapshot: {error}"))
    }
}
