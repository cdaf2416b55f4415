//! The parts of a recovery's plan that only its JSON and its text show.

use quorate_raft::{NodeId, RecoveryPlan};
use serde_json::{Value, json};

pub(crate) struct Printed {
    pub(crate) survivors: Vec<NodeId>,
    pub(crate) dropped: Vec<NodeId>,
    /// The survivor that a refusal advises to stop.
    pub(crate) blocked_by: Option<NodeId>,
    /// The commands that follow the recovery.
    pub(crate) promote: Vec<NodeId>,
    pub(crate) demote: Vec<NodeId>,
}

impl Printed {
    pub(crate) fn of(plan: &RecoveryPlan) -> Self {
        let json = json!(plan);
        let list = |name: &str| json[name].as_array().expect("a plan has this list").iter();
        let id = |value: &Value| NodeId(value.as_u64().expect("an id"));
        let survivors = list("members").filter(|it| it["state"] == "survivor");
        let steps = |command: &str| {
            let steps = list("afterwards").filter(|it| it["command"] == command);
            steps.map(|it| id(&it["member"])).collect()
        };
        Self {
            survivors: survivors.map(|it| id(&it["id"])).collect(),
            dropped: list("dropped").map(|it| id(&it["member"])).collect(),
            blocked_by: json["blocked_by"].as_u64().map(NodeId),
            promote: steps("promote"),
            demote: steps("demote"),
        }
    }
}
