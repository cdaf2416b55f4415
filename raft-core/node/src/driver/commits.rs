//! Lets the commit index ride on the next append.
//!
//! While writes follow each other closely, a leader holds back each message that has only a commit
//! index. The next append makes it needless, which saves a third of the messages of a lone write.
//! For Raft, such a message is merely late or lost.

use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft_core::Message;
use quorate_transport::Transmit;

use super::Driver;
use crate::Replicated;

/// How long a commit index waits for an append.
const LONGEST: Duration = Duration::from_millis(1);
/// For this time after a follower has passed on a call, its callers may wait for a commit.
const CALLERS_WAIT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Commits {
    held: Vec<Transmit<Message>>,
    /// When the first commit since the last append has waited long enough, held or not.
    until: Option<Instant>,
    /// How often in a row an append came in time.
    in_a_row: u8,
    none_before: Instant,
}

impl Commits {
    pub(super) fn due(&self) -> Option<Instant> {
        self.until.filter(|_| !self.held.is_empty())
    }

    /// Returns the message, unless it is held. That needs `streak` appends in time.
    #[inline]
    fn pass(
        &mut self,
        transmit: Transmit<Message>,
        streak: u8,
        now: Instant,
    ) -> Option<Transmit<Message>> {
        match transmit.message.name() {
            "commit" => {
                self.held.retain(|held| held.to != transmit.to);
                self.until.get_or_insert(now + LONGEST);
                if self.in_a_row >= streak && now >= self.none_before {
                    self.held.push(transmit);
                    return None;
                }
            }
            "append" => {
                self.held.retain(|held| held.to != transmit.to);
                self.in_a_row = match self.until.take() {
                    Some(until) if now < until => self.in_a_row.saturating_add(1),
                    Some(_) => 0,
                    None => self.in_a_row,
                };
            }
            "propose_reply" | "read_reply" | "timeout_now" => self.none_before = now + CALLERS_WAIT,
            _ => {}
        }
        Some(transmit)
    }
}

impl<S: Replicated> Driver<'_, S> {
    /// Sends a message of the core, unless it can wait.
    pub(super) fn send_or_hold(&mut self, transmit: Transmit<Message>) {
        let streak = self.common.limits.writes_in_a_row;
        if let Some(transmit) = self.member.commits.pass(transmit, streak, self.now) {
            if self.now < self.member.commits.none_before {
                self.send_commits();
            }
            self.send_now(transmit);
        }
    }

    /// Ends a turn. After an append, what is still held is for followers that got none.
    pub(super) fn send_commits_when_due(&mut self) {
        let commits = &self.member.commits;
        if !commits.held.is_empty()
            && (commits.until.is_none_or(|until| until <= self.now) || self.has_to_stop())
        {
            self.send_commits();
        }
    }

    fn send_commits(&mut self) {
        while let Some(transmit) = self.member.commits.held.pop() {
            self.send_now(transmit);
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_clocks::NodeId;
    use quorate_raft_core::{Append, Commit, Entries, Index, Position, ReadReply, Term};
    use quorate_transport::Lane;

    use super::*;

    #[test]
    fn a_commit_waits_only_while_appends_follow_soon_and_no_follower_has_callers() {
        let term = Term(1);
        let commit = Index(1);
        let mut commits = Commits::default();
        let previous = Position::ZERO;
        let entries = Entries::new();
        let append = Message::Append(Append {
            term,
            previous,
            commit,
            entries,
        });
        let number = 1;
        let index = Some(commit);
        let read = Message::ReadReply(ReadReply {
            term,
            number,
            index,
        });
        let commit = Message::Commit(Commit { term, commit });
        for (micros, message, is_held) in [
            (0, &commit, false),
            (100, &append, false),
            (500, &commit, true),
            (600, &append, false),
            (900, &commit, true),
            (5_000, &append, false),
            (5_500, &commit, false),
            (5_600, &append, false),
            (5_700, &read, false),
            (5_900, &commit, false),
            (6_000, &append, false),
            (1_005_700, &commit, true),
        ] {
            let to = NodeId(2);
            let lane = Lane::Log;
            let message = message.clone();
            let now = Instant::from_nanos(1_000 * micros);
            let passed = commits.pass(Transmit { to, lane, message }, 1, now);
            assert_eq!(passed.is_none(), is_held, "at {micros}");
            assert_eq!(commits.due(), is_held.then(|| now + LONGEST), "at {micros}");
        }
    }
}
