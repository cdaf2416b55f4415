//! Reads Jepsen's `:drain` as the dequeues that it consists of.
//!
//! The drain itself becomes the last dequeue, which finds the queue empty. The other dequeues are
//! appended to the history. Their own times are unknown, so they are concurrent.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use super::error::meaningless;
use super::{Edn, Event, EventKind, EventModel, FormatError, Ignored, Origins};
use crate::{History, Operation, Outcome};

/// By the position of each drain, a request to dequeue and the values that the drain returned.
#[derive(Default)]
pub(super) struct Drains(BTreeMap<usize, (Event, Vec<Edn>)>);

impl Drains {
    /// Reads the request at this position of the history.
    pub(super) fn read_input<M: EventModel>(
        &mut self,
        model: &M,
        event: &Event,
        at: usize,
    ) -> Result<M::Input, String> {
        match model.read_input(event) {
            Err(error) if event.function == "drain" => {
                let (dequeue, _) = self
                    .0
                    .entry(at)
                    .or_insert_with(|| (event.clone(), Vec::new()));
                dequeue.function = "dequeue".into();
                model.read_input(dequeue).or(Err(error))
            }
            input => input,
        }
    }

    /// Moves the values out of the event that ends a drain. A timeout may list some, too.
    pub(super) fn take_values(&mut self, at: usize, event: &mut Event) -> Result<(), String> {
        if let Some((_, values)) = self.0.get_mut(&at) {
            match (event.kind, event.value.elements()) {
                (EventKind::Ok | EventKind::Info, Some(all)) => *values = all.to_vec(),
                (EventKind::Ok, None) => {
                    return Err("a :drain returns a list, such as [1 2]".into());
                }
                _ => {}
            }
            event.value = Edn::Nil;
        }
        Ok(())
    }

    /// Appends the dequeues to a history that ends before `end`.
    pub(super) fn expand<M: EventModel>(
        self,
        model: &M,
        history: &mut History<M::Input, M::Output>,
        origins: &mut Origins,
        ignored: &mut Ignored,
        end: u64,
    ) -> Result<(), FormatError> {
        let key = |at: usize| origins.keys.as_ref().map(|keys| &keys[at]);
        // For each queue, an upper bound for the number of values that nobody received.
        let mut left = BTreeMap::new();
        for (at, one) in history.operations.iter().enumerate() {
            *left.entry(key(at)).or_default() += match (&one.output, self.0.get(&at)) {
                (_, Some((_, values))) => -(values.len() as i64),
                (Outcome::Ok(output), _) if model.is_observation(&one.input, output) => 0,
                (Outcome::Ok(_), _) if model.takes_one(&one.input) => -1,
                (Outcome::Failed, _) => 0,
                _ => 1,
            };
        }
        let mut drains = Vec::from_iter(self.0);
        drains.sort_by_cached_key(|(at, _)| history.operations[*at].call);
        for (at, (request, values)) in &drains {
            let drain = &history.operations[*at];
            let process = drain.process;
            let call = drain.call;
            // Operations of one process that take no time would keep the order of the history.
            let ret = drain.ret.min(end).max(call + 1);
            // The first drain without an answer may take all of them, so later ones need none.
            let unknown = match drain.output {
                Outcome::Unknown => left.remove(&key(*at)).unwrap_or(0),
                _ => 0,
            };
            if !values.is_empty() {
                let drain = &mut history.operations[*at];
                drain.ret = drain.ret.max(ret);
            }
            origins.drains.push(*at);
            ignored.drains += usize::from(values.len() > 1);
            ignored.open_drains += usize::from(unknown > 0);
            let wrong = |reason| meaningless(request.place, reason);
            let mut answer = request.clone();
            for value in values.iter().map(Some).chain((0..unknown).map(|_| None)) {
                let input = model.read_input(request).map_err(wrong)?;
                let mut dequeue = Operation::unknown(process, input, call);
                if let Some(value) = value {
                    answer.kind = EventKind::Ok;
                    answer.value = value.clone();
                    dequeue.output = model.read_answer(&dequeue.input, &answer).map_err(wrong)?;
                    dequeue.ret = ret;
                }
                history.push(dequeue);
                origins.numbers.push(*at);
                origins.lines.push(origins.lines[*at]);
            }
        }
        Ok(())
    }
}
