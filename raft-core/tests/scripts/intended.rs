//! The values in etcd's scripts that differ by design. Every other difference fails.

const NEW_QUORUM: &str = "a membership counts once it is appended (thesis §4.1), so the new quorum \
    commits it; in etcd the old quorum does";
const LEADS_UNTIL_COMMIT: &str = "a removed leader leads until the new quorum has committed the \
    removal (thesis §4.2.2), and that quorum also holds the next entry";
const ONLY_ACKNOWLEDGED: &str = "the remaining voter commits the removal alone, and the last \
    message to a removed member commits only entries that the member has acknowledged";
const NO_QUEUE: &str = "heartbeats are made when the driver polls, so a leader that has stepped \
    down sends none, and no answer tells it the newer term";

/// The reason why a script may have exactly this difference.
pub(crate) fn reason(script: &str, difference: &str) -> Option<&'static str> {
    match (script, difference) {
        (
            "confchange_v1_remove_leader.txt" | "confchange_v1_remove_leader_stepdown.txt",
            "stabilize 1: Commit of 1 is 3, not 5" | "stabilize 2: Commit of 2 is 3, not 5",
        )
        | (
            "confchange_v2_add_double_auto.txt",
            "process-ready 1: Commit of 1 is 3, not 4"
            | "stabilize 1: Commit of 1 is 3, not 4"
            | "stabilize 1: Commit of 1 is 9, not 6"
            | "stabilize 2 3: Commit of 2 is 8, not 6"
            | "stabilize 2 3: Commit of 3 is 8, not 6",
        ) => Some(NEW_QUORUM),
        (
            "confchange_v1_remove_leader_stepdown.txt",
            "stabilize: Commit of 1 is 6, not 5"
            | "stabilize: Commit of 2 is 6, not 5"
            | "stabilize: Commit of 3 is 6, not 5",
        ) => Some(LEADS_UNTIL_COMMIT),
        (
            "confchange_v2_add_double_auto.txt",
            "stabilize: Commit of 2 is 8, not 9" | "stabilize: Commit of 3 is 8, not 9",
        ) => Some(ONLY_ACKNOWLEDGED),
        ("checkquorum.txt", "stabilize: Term of 1 is 1, not 2") => Some(NO_QUEUE),
        _ => None,
    }
}
