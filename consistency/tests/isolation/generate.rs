//! Random histories of registers from a store with a known isolation.

use bytes::Bytes;
use quorate_clocks::SplitMix64;
use quorate_consistency::{Action, Operation, Outcome, Seen, Transactions};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Workload {
    pub(crate) transactions: usize,
    pub(crate) clients: usize,
    pub(crate) keys: usize,
    /// The most actions of a transaction.
    pub(crate) actions: usize,
    /// With 20, one transaction in 20 has no answer. Half of those take effect.
    pub(crate) unanswered: u64,
    /// Whether transactions read a snapshot from before their commit. Otherwise they run at one
    /// instant.
    pub(crate) has_snapshots: bool,
    pub(crate) seed: u64,
}

#[derive(Clone, Copy)]
enum Client {
    Idle,
    Called { call: u64, snapshot: u64 },
    Ran { transaction: usize },
}

pub(crate) fn text(number: impl ToString) -> Bytes {
    number.to_string().into()
}

impl Workload {
    /// The transactions are in the order of their commits.
    pub(crate) fn record(self) -> Transactions {
        let mut random = SplitMix64::new(self.seed);
        let mut history = Transactions::new();
        // For each key, its values with the times of their commits.
        let mut store: Vec<Vec<(u64, Bytes)>> = vec![Vec::new(); self.keys];
        let mut clients: Vec<_> = (0..self.clients as u64)
            .map(|process| (process, Client::Idle))
            .collect();
        let mut time = 0;
        let mut begun = 0;
        let mut ended = 0;
        while ended < self.transactions {
            time += 1;
            let (process, client) = &mut clients[random.index(self.clients)];
            *client = match *client {
                Client::Idle if begun == self.transactions => Client::Idle,
                Client::Idle => {
                    begun += 1;
                    Client::Called {
                        call: time,
                        snapshot: time,
                    }
                }
                Client::Called { call, snapshot } => {
                    let snapshot = if self.has_snapshots { snapshot } else { time };
                    let (input, output) = self.run(&mut store, snapshot, time, &mut random);
                    history.push(Operation {
                        process: *process,
                        input,
                        output,
                        call,
                        ret: u64::MAX,
                    });
                    Client::Ran {
                        transaction: history.len() - 1,
                    }
                }
                Client::Ran { transaction } => {
                    ended += 1;
                    match &mut history.operations[transaction] {
                        Operation {
                            output: Outcome::Unknown,
                            ..
                        } => *process += self.clients as u64,
                        answered => answered.ret = time,
                    }
                    Client::Idle
                }
            };
        }
        history
    }

    fn run(
        self,
        store: &mut [Vec<(u64, Bytes)>],
        snapshot: u64,
        time: u64,
        random: &mut SplitMix64,
    ) -> (Vec<Action>, Outcome<Vec<Seen>>) {
        let mut input = Vec::new();
        let mut seen = Vec::new();
        let mut own = Vec::<(usize, Bytes)>::new();
        for action in 0..=random.index(self.actions) {
            let key = random.index(self.keys);
            if random.one_in(2) {
                let value = text(format!("{time}.{action}"));
                own.push((key, value.clone()));
                input.push(Action::Write {
                    key: text(key),
                    value,
                });
                seen.push(Seen::Done);
            } else {
                let written = own
                    .iter()
                    .rfind(|(other, _)| *other == key)
                    .map(|(_, value)| value);
                let stored = store[key]
                    .iter()
                    .rfind(|(commit, _)| *commit < snapshot)
                    .map(|(_, value)| value);
                input.push(Action::Read { key: text(key) });
                seen.push(Seen::Value(written.or(stored).cloned()));
            }
        }
        let has_failed = own.iter().any(|(key, _)| {
            store[*key]
                .last()
                .is_some_and(|(commit, _)| *commit > snapshot)
        });
        let is_unanswered = random.one_in(self.unanswered);
        if !(has_failed || is_unanswered && random.one_in(2)) {
            for (key, value) in own {
                store[key].push((time, value));
            }
        }
        let output = match (is_unanswered, has_failed) {
            (true, _) => Outcome::Unknown,
            (false, true) => Outcome::Failed,
            (false, false) => Outcome::Ok(seen),
        };
        (input, output)
    }
}
