//! Scripted reports.

use quorate_clocks::Instant;
use quorate_raft_core::{Append, Entry, Index, Message, Position, Term};

use super::member::{IDS, Member, Network};

/// Member 0 has led in term 2. Its older copy gets a late append of term 1.
#[test]
fn members_that_follow_each_other_do_not_flood_each_other_with_reports() {
    for copies in [1, 2] {
        let expected = "each member reports by itself and once on request, in two notes";
        assert_eq!(notes_sent(copies), 8, "{expected}");
    }
}

/// The network delivers each note `copies` times.
fn notes_sent(copies: usize) -> usize {
    let now = Instant::ORIGIN;
    let mut network = Network::new();
    // A member with an election delay reports it to each new leader.
    let mut members = [IDS[0], IDS[1]].map(|id| Member::new(id, true));
    for (member, (leader, term)) in members.iter_mut().zip([(IDS[1], 1), (IDS[0], 2)]) {
        let append = Append {
            term: Term(term),
            previous: Position::ZERO,
            commit: Index::ZERO,
            entries: Vec::<Entry>::new().into(),
        };
        member.receive(leader, Message::Append(append), now);
        member.turn(&mut network, now);
        assert_eq!(member.raft.leader(), Some(leader));
    }
    let mut notes = 0;
    while let Some((from, to, message)) = network.pop_front() {
        if matches!(message, Message::Digest(_)) && notes < 100 {
            notes += 1;
            let member = &mut members[to.0 as usize];
            for _ in 0..copies {
                member.receive(from, message.clone(), now);
                member.turn(&mut network, now);
            }
        }
    }
    notes
}
