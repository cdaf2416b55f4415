//! Short texts for messages and members, for a ladder.

use quorate_clocks::NodeId;
use quorate_raft_core::{
    AppendOutcome, HardState, Introduction, Message, Payload, Position, Role, Term, VoteReply,
    VoteRequest,
};

/// Describes a Raft message in a few words. Use it for
/// [`Process::label`](quorate_sim::Process::label) of a process of your own around Raft.
///
/// ```
/// use quorate_raft_core::{Commit, Index, Message, Term};
///
/// let message = Message::Commit(Commit { term: Term(4), commit: Index(110) });
/// assert_eq!(quorate_raft_sim::label(&message), "commit 110, t4");
/// ```
pub fn label(message: &Message) -> String {
    match message {
        Message::Tagged(_) => label(&message.clone().untagged()),
        Message::PreVote(vote) => request("pre-vote", vote),
        Message::Vote(vote) => request("vote", vote),
        Message::PreVoteReply(vote) => reply("pre-vote", vote),
        Message::VoteReply(vote) => reply("vote", vote),
        Message::Append(append) => {
            let payloads = append.entries.iter().map(|entry| payload(entry.payload));
            let entries: Vec<String> = payloads.collect();
            let term = append.term;
            let previous = append.previous;
            let commit = append.commit;
            let entries = entries.join(" ");
            format!("append {term} after {previous}: {entries}, commit {commit}")
        }
        Message::AppendReply(reply) => match &reply.outcome {
            AppendOutcome::Matched { index } => format!("appended up to {index}, {}", reply.term),
            AppendOutcome::Rejected { previous, hint } => {
                format!("rejected: lacks {previous}, has {hint}, {}", reply.term)
            }
            other => format!("{other:?}, {}", reply.term),
        },
        Message::Commit(commit) => format!("commit {}, {}", commit.commit, commit.term),
        Message::Heartbeat(beat) => {
            let term = beat.term;
            let commit = beat.commit;
            let round = beat.round;
            format!("heartbeat {round}, {term}, commit {commit}")
        }
        Message::HeartbeatReply(reply) => {
            format!("heartbeat-reply {}, {}", reply.round, reply.term)
        }
        Message::SnapshotChunk(chunk) => {
            let position = chunk.position;
            let offset = chunk.offset;
            let total = chunk.total;
            let end = offset + chunk.data.len() as u64;
            format!(
                "snapshot {position}, bytes {offset}..{end} of {total}, {}",
                chunk.term
            )
        }
        Message::TimeoutNow(word) => format!("timeout-now, {}", word.term),
        Message::ReadRequest(request) => format!("read-request, {}", request.term),
        Message::ReadReply(reply) => match reply.index {
            Some(index) => format!("read-reply: index {index}, {}", reply.term),
            None => format!("read-reply: refused, {}", reply.term),
        },
        Message::Greeting(greeting) => introduction(&greeting.introduction),
        other => format!("{other:?}"),
    }
}

fn introduction(said: &Introduction) -> String {
    let Introduction {
        disk,
        your_disk,
        decision,
        ..
    } = said;
    let admitted = match said.admitted_since {
        Some(since) => format!("admitted since {since}"),
        None => "not admitted".to_owned(),
    };
    let yours = your_disk.map_or_else(String::new, |disk| format!(", yours is {disk}"));
    format!("introduction: disk {disk}, {admitted}{yours}, {decision:?}")
}

fn request(kind: &str, request: &VoteRequest) -> String {
    let transfer = if request.is_transfer {
        ", leadership transfer"
    } else {
        ""
    };
    let term = request.term;
    let last = request.last;
    format!("{kind}-request, {term}, log ends at {last}{transfer}")
}

fn reply(kind: &str, reply: &VoteReply) -> String {
    let answer = if reply.granted { "granted" } else { "refused" };
    format!("{kind}-reply: {answer}, {}", reply.term)
}

/// A command in quotes, or the kind of another payload.
pub(crate) fn payload(payload: &Payload) -> String {
    match payload {
        Payload::Command(command) => quoted(command),
        Payload::Membership(_) => "members".to_owned(),
        _ => "empty".to_owned(),
    }
}

/// A command in quotes, without the dots that fill it up.
pub(crate) fn quoted(command: &[u8]) -> String {
    let text = String::from_utf8_lossy(command);
    format!("{:?}", text.trim_end_matches('.'))
}

/// The names of nodes, such as `n1, n3`.
pub(crate) fn names(nodes: &[NodeId]) -> String {
    let names: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
    names.join(", ")
}

/// The position of an entry, or `no entry`.
pub(crate) fn entry(position: Option<Position>) -> String {
    position.map_or_else(|| "no entry".to_owned(), |position| position.to_string())
}

/// A term and a vote.
pub(crate) fn vote(state: &HardState) -> String {
    match state.vote {
        Some(candidate) => format!("a vote for {candidate} in {}", state.term),
        None => format!("no vote in {}", state.term),
    }
}

/// The role and term of a member.
pub(crate) fn show_role(role: Role, is_admitted: bool, term: Term) -> String {
    let role = match role {
        Role::Follower if !is_admitted => "not admitted",
        Role::Follower => "follower",
        Role::PreCandidate => "pre-candidate",
        Role::Candidate => "candidate",
        Role::Leader => "LEADER",
    };
    format!("{role} {term}")
}
