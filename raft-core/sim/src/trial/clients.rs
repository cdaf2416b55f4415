//! The clients of a run, and what they saw.

use core::fmt::Debug;
use core::time::Duration;

use bytes::Bytes;
use quorate_clocks::Instant;
use quorate_consistency::{History, Operation, Outcome};

use super::Step;

const CLIENTS: u64 = 4;

/// A client gives a request up after this time.
const PATIENCE: Duration = Duration::from_secs(1);

/// Clients with one request at a time. Requests are named by their place in the history.
pub(super) struct Clients<I, O> {
    pub(super) history: History<I, O>,
    clients: Vec<Client>,
    processes: u64,
    /// What happened since the last look, if a ladder is drawn.
    pub(super) notes: Option<Vec<String>>,
}

struct Client {
    process: u64,
    request: Option<Request>,
    /// How many requests this client still begins.
    left: u64,
}

struct Request {
    operation: usize,
    /// `None` for a read.
    command: Option<Bytes>,
    /// Whether a member has the request and has not refused it.
    is_accepted: bool,
    given_up_at: Instant,
}

impl<I: Debug, O: Debug> Clients<I, O> {
    pub(super) fn new() -> Self {
        let client = |process| Client {
            process,
            request: None,
            left: u64::MAX,
        };
        Self {
            history: History::new(),
            clients: (0..CLIENTS).map(client).collect(),
            processes: CLIENTS,
            notes: None,
        }
    }

    /// The next request to send, with its command unless it is a read. The clients take turns.
    ///
    /// A client repeats a request only if it certainly had no effect. `draw` returns the input with
    /// this number.
    pub(super) fn next(
        &mut self,
        turn: u64,
        now: Instant,
        draw: impl FnOnce(u64) -> Step<I>,
    ) -> Option<(usize, Option<Bytes>)> {
        let client = &mut self.clients[(turn % CLIENTS) as usize];
        if let Some(request) = client.request.take_if(|request| request.given_up_at <= now) {
            if request.is_accepted && request.command.is_some() {
                // The command can still run, so its process never returns. The client goes on as
                // another one.
                client.process = self.processes;
                self.processes += 1;
            } else {
                self.history.operations[request.operation].output = Outcome::Failed;
            }
        }
        if client.request.is_none() && client.left > 0 {
            client.left -= 1;
            let operation = self.history.len();
            let Step { input, command } = draw(operation as u64);
            let call = now.as_nanos();
            self.history
                .push(Operation::unknown(client.process, input, call));
            client.request = Some(Request {
                operation,
                command,
                is_accepted: false,
                given_up_at: now + PATIENCE,
            });
        }
        let request = client
            .request
            .as_ref()
            .filter(|request| !request.is_accepted)?;
        Some((request.operation, request.command.clone()))
    }

    fn waiting(&mut self, operation: usize) -> Option<&mut Client> {
        self.clients.iter_mut().find(|client| {
            let request = client.request.as_ref();
            request.is_some_and(|request| request.operation == operation)
        })
    }

    fn set_accepted(&mut self, operation: usize, is_accepted: bool) {
        let client = self.waiting(operation);
        if let Some(request) = client.and_then(|client| client.request.as_mut()) {
            request.is_accepted = is_accepted;
        }
    }

    /// A member has got the request.
    pub(super) fn accepted(&mut self, operation: usize) {
        self.set_accepted(operation, true);
        if let Some(notes) = &mut self.notes {
            let Operation { process, input, .. } = &self.history.operations[operation];
            notes.push(format!("client {process}: {input:?}"));
        }
    }

    /// The request had no effect and never will.
    pub(super) fn refused(&mut self, operation: usize) {
        self.set_accepted(operation, false);
    }

    /// Like [`refused`](Self::refused), but the client goes on with another request.
    pub(super) fn give_up(&mut self, operation: usize) {
        if let Some(client) = self.waiting(operation) {
            client.request = None;
        }
        self.history.operations[operation].output = Outcome::Failed;
    }

    /// Answers a request. Returns `false` if its client has given it up.
    pub(super) fn answer(&mut self, operation: usize, output: O, now: Instant) -> bool {
        let Some(client) = self.waiting(operation) else {
            return false;
        };
        client.request = None;
        let operation = &mut self.history.operations[operation];
        if let Some(notes) = &mut self.notes {
            let Operation { process, input, .. } = operation;
            notes.push(format!("client {process}: {input:?} -> {output:?}"));
        }
        operation.output = Outcome::Ok(output);
        operation.ret = now.as_nanos();
        true
    }

    /// Lets each client begin this many further requests.
    pub(super) fn limit(&mut self, left: u64) {
        for client in &mut self.clients {
            client.left = left;
        }
    }

    /// Whether all requests have ended.
    pub(super) fn are_done(&self) -> bool {
        let mut clients = self.clients.iter();
        clients.all(|client| client.left == 0 && client.request.is_none())
    }
}
