//! An empty node with `QUORATE_INIT=manual`: it joins a cluster, or creates one on request.
//!
//! The node runs no Raft core while it waits, so nothing but a request can make it bootstrap.
//!
//! 1. The request names the nonce of this process. So a late copy of it cannot reach a later disk.
//! 2. The node surveys all addresses of its seeds. Each must answer as empty, and there must be
//!    exactly as many nodes as the request names, besides read replicas. A voter that is missing
//!    from DNS thus blocks the bootstrap. This node must be the voter with the lowest id, so that
//!    two requests meet on one disk.
//! 3. It writes the file `bootstrap` and the first state. A later start discards both.
//! 4. It surveys again, and needs the same processes empty. A process that has had data never
//!    becomes empty, so all nodes were empty at one instant between the two surveys.
//! 5. It starts as the only member, and the others join. Writes wait for the second voter.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use quorate_raft_node::small::{SmallMap, SmallSet};
use quorate_raft_node::{Founding, NodeId};
use serde::{Deserialize, Serialize};

use super::card::{failures, refusal_of_too_old, with_data};
use super::{
    Action, Answer, Card, Cluster, PAUSE, Phase, Process, Role, Standing, Start, State, Target,
};

/// How long the service asks one cluster for a place, before it surveys again.
pub(super) const JOIN_PATIENCE: Duration = Duration::from_secs(10);
/// How often the first member looks whether its cluster has an id.
const COMMIT_PAUSE: Duration = Duration::from_millis(20);

/// One attempt to create a cluster. Repeating the request only asks for its answer.
#[derive(Clone, Debug, Deserialize, Eq, Hash, PartialEq, Serialize)]
pub struct InitRequest {
    /// The nonce of the process that may execute it.
    pub nonce: u64,
    /// A random number for this attempt.
    pub attempt: u64,
    /// The exact number of nodes, without read replicas.
    pub nodes: u32,
    /// The backup with which the cluster begins, on the machine of the node.
    pub from: Option<PathBuf>,
    /// The fencing tokens of a restored cluster are above this number.
    pub after: Option<u64>,
}

/// The answer to an [`InitRequest`]. Only `Working` and `Done` mean that it has an effect.
#[derive(Clone, Debug, Deserialize, Eq, Hash, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs)]
pub enum InitAnswer {
    /// Repeat the request for the result.
    Working,
    /// This attempt has created the cluster.
    Done,
    /// This node, or one of its seeds, belongs to a cluster.
    Exists,
    /// Another attempt may succeed.
    Later(String),
    Refused(String),
    /// Only the process with this nonce may execute the request.
    Lower {
        id: NodeId,
        address: String,
        nonce: u64,
    },
    /// The request is for an earlier process.
    Restarted,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Attempt {
    request: InitRequest,
    answer: InitAnswer,
}

/// The clusters that a survey shows.
pub(super) enum Sight {
    Nothing,
    /// One cluster, which has a leader.
    Led(Target),
    /// A cluster without a leader, or several. The text says what to do.
    Unusable(String),
}

impl Start {
    /// Takes a request to create the cluster, or tells what has become of it. Legal at any time.
    pub fn request_init(&mut self, request: InitRequest, node: Option<&Standing>) -> InitAnswer {
        if request.nonce != self.nonce {
            return InitAnswer::Restarted;
        }
        match &self.init {
            Some(last) if last.request == request => return last.answer.clone(),
            Some(last) if last.answer == InitAnswer::Working => {
                return InitAnswer::Later("another `quorate init` is running".to_owned());
            }
            _ => {}
        }
        let id = self.plan.id;
        match (self.card(node).phase, &self.state) {
            (Phase::Member(_), _) => InitAnswer::Exists,
            (Phase::Loading | Phase::Undecided | Phase::Initializing, _) => {
                InitAnswer::Later(is_starting(id))
            }
            _ if !self.plan.is_manual() => InitAnswer::Refused(is_not_manual(id)),
            (_, State::Waiting) => {
                let answer = InitAnswer::Working;
                self.init = Some(Attempt { request, answer });
                InitAnswer::Working
            }
            (_, State::Joining { target: None }) => InitAnswer::Refused(format!(
                "{id} has begun to join a cluster that no longer answers. If that cluster is \
                 gone, restart {id}"
            )),
            _ => InitAnswer::Exists,
        }
    }

    pub(super) fn wait_for_cluster(&mut self, after: Duration) {
        self.enter(State::Waiting, self.survey(self.plan.contacts(), after));
    }

    pub(super) fn on_waiting_survey(&mut self, answers: &[Answer]) {
        if let Some(request) = self.open_request() {
            match self.judge(&request, answers) {
                Ok(empty) => {
                    if let Some(other) = with_data(answers, self.nonce) {
                        self.act(Action::Warn(format!(
                            "the cluster begins with the state of {}, and drops that of {other}",
                            self.plan.id
                        )));
                    }
                    let prepare = Action::PrepareInit {
                        nodes: request.nodes,
                        backup: request.from,
                        after: request.after,
                    };
                    return self.enter(State::Preparing { empty }, prepare);
                }
                Err(answer) => self.answer_request(answer),
            }
        }
        let why = match sight(answers) {
            Sight::Led(target) => return self.join_cluster(target),
            Sight::Unusable(why) => why,
            Sight::Nothing => self.why_no_cluster(answers),
        };
        self.act(Action::Wait(why));
        self.wait_for_cluster(PAUSE);
    }

    fn join_cluster(&mut self, target: Target) {
        if self.plan.kind.joins_before_node() {
            let through = target.addresses.clone();
            let patience = JOIN_PATIENCE;
            self.enter(State::Asking { target }, Action::Join { through, patience });
        } else {
            self.make_room_to_join(target);
        }
    }

    pub(super) fn on_init_prepared(&mut self, empty: BTreeSet<u64>, result: Result<(), String>) {
        match result {
            Ok(()) => {
                let survey = self.survey(self.plan.contacts(), Duration::ZERO);
                self.enter(State::Confirming { empty }, survey);
            }
            Err(why) => self.abandon(InitAnswer::Refused(why)),
        }
    }

    pub(super) fn on_second_survey(&mut self, before: &BTreeSet<u64>, answers: &[Answer]) {
        let Some(request) = self.open_request() else {
            return self.enter(State::Opening, Action::Discard);
        };
        match self.judge(&request, answers) {
            Ok(empty) if empty == *before => self.commit(request.nodes),
            Ok(_) => self.abandon(InitAnswer::Later("a node has restarted".to_owned())),
            Err(answer) => self.abandon(answer),
        }
    }

    /// The gate keeps old greetings from the core until it has its cluster. They would make it wait
    /// for members that both surveys have shown to be gone.
    fn commit(&mut self, nodes: u32) {
        self.bootstrap_size = Some(nodes);
        self.act(Action::StartNode(Role {
            initial_members: vec![self.plan.id],
            founding: Founding::All,
            waits_for_seat: false,
            is_gated: true,
            has_unlisted_members: false,
        }));
        self.act(Action::Campaign);
        self.enter(State::Committing, self.survey(Vec::new(), COMMIT_PAUSE));
    }

    pub(super) fn on_commit_checked(&mut self) {
        let has_cluster = |node: Standing| !node.is_new && node.cluster.id.is_some();
        if !self.node.is_some_and(has_cluster) {
            return self.act(self.survey(Vec::new(), COMMIT_PAUSE));
        }
        self.answer_request(InitAnswer::Done);
        self.act(Action::OpenGate);
        self.keep_running();
    }

    fn abandon(&mut self, answer: InitAnswer) {
        self.answer_request(answer);
        self.enter(State::Opening, Action::Discard);
    }

    pub(super) fn open_request(&self) -> Option<InitRequest> {
        let init = self.init.as_ref()?;
        (init.answer == InitAnswer::Working).then(|| init.request.clone())
    }

    fn answer_request(&mut self, answer: InitAnswer) {
        if let Some(init) = &mut self.init {
            init.answer = answer;
        }
    }

    /// Returns the nonces of all nodes, if the survey allows this node to bootstrap.
    fn judge(
        &self,
        request: &InitRequest,
        answers: &[Answer],
    ) -> Result<BTreeSet<u64>, InitAnswer> {
        if let Some(why) = refusal_of_too_old(answers) {
            return Err(InitAnswer::Refused(why));
        }
        if answers.iter().any(|answer| answer.cluster().is_some()) {
            return Err(InitAnswer::Exists);
        }
        let me = self.plan.id;
        if self.empty_phase() == Phase::Damaged {
            return Err(InitAnswer::Refused(has_damage(me)));
        }
        // The process and an address of each node. Several addresses can lead to one process.
        let mut nodes = SmallMap::from_iter([(me, (self.process(), ""))]);
        for answer in answers {
            let Ok(card) = &answer.card else { continue };
            let (id, process) = self.check_candidate(answer.name(), card)?;
            let (known, _) = nodes.get_or_insert_with(id, || (process, &answer.address));
            if known.nonce != process.nonce {
                let why = format!("two nodes have the id {}. Give each its own", id.0);
                return Err(InitAnswer::Refused(why));
            }
        }
        let nonces = nodes.values().map(|(process, _)| process.nonce).collect();
        nodes.retain(|_, (process, _)| !process.is_read_replica);
        let names = Vec::from_iter(nodes.keys().map(NodeId::to_string)).join(", ");
        let found = nodes.len();
        let wanted = request.nodes as usize;
        if found > wanted {
            return Err(InitAnswer::Refused(format!(
                "there are {found} nodes, not {wanted}: {names}. Name the number of all nodes, \
                 without read replicas"
            )));
        }
        if found < wanted || answers.iter().any(|answer| answer.card.is_err()) {
            return Err(InitAnswer::Later(format!(
                "{found} of {wanted} nodes answer: {names}{}. Every node must run, and \
                 QUORATE_JOIN must lead to all of them and to nothing else",
                failures(answers)
            )));
        }
        let lowest = nodes.iter().next();
        match lowest {
            Some((&id, &(process, address))) if id != me => Err(InitAnswer::Lower {
                id,
                address: address.to_owned(),
                nonce: process.nonce,
            }),
            Some(_) if request.from.is_some() => Ok(nonces),
            Some(_) => (self.check_import(answers).map(|()| nonces)).map_err(InitAnswer::Refused),
            None => Err(InitAnswer::Refused("a cluster needs a voter".to_owned())),
        }
    }

    /// Returns the id and the process of a node that may belong to the new cluster.
    fn check_candidate(&self, name: String, card: &Card) -> Result<(NodeId, Process), InitAnswer> {
        let own = self.process();
        let refuse = |why| Err(InitAnswer::Refused(why));
        let (Some(id), Some(process)) = (card.id, card.process) else {
            return refuse(format!("{name} is a copy in a group, which has no `init`"));
        };
        match card.phase {
            _ if process.nonce == own.nonce => Ok((id, process)),
            Phase::Loading | Phase::Undecided | Phase::Initializing | Phase::Member(_) => {
                Err(InitAnswer::Later(is_starting(id)))
            }
            _ if !process.is_manual => refuse(is_not_manual(id)),
            Phase::Damaged => refuse(has_damage(id)),
            _ if process.name != own.name => refuse(format!(
                "{id} has another cluster name than {}. Give all nodes the same QUORATE_CLUSTER",
                self.plan.id
            )),
            _ if process.version != own.version => refuse(format!(
                "{id} announces version {}, and {} version {}. Run the same program on all nodes",
                process.version, self.plan.id, own.version
            )),
            Phase::Empty { .. } => Ok((id, process)),
        }
    }

    fn why_no_cluster(&self, answers: &[Answer]) -> String {
        let failures = failures(answers);
        if self.empty_phase() == Phase::Damaged {
            return format!(
                "this node has only damaged data, and no other node shows a cluster{failures}. \
                 Start the other members, or empty the directory and restore a backup"
            );
        }
        if let Some(first) = answers.iter().find(|it| it.phase() == Phase::Initializing) {
            return format!(
                "this node has no data, and waits for {}, which is creating the cluster. A restore \
                 takes as long as its backup needs",
                first.name()
            );
        }
        let is_empty = |answer: &&Answer| matches!(answer.phase(), Phase::Empty { .. });
        let others = answers.iter().filter(is_empty).filter_map(Answer::id);
        let empty = BTreeSet::from_iter(others.chain([self.plan.id]));
        let names = Vec::from_iter(empty.iter().map(NodeId::to_string)).join(", ");
        format!(
            "this node has no data, and finds no cluster. The empty nodes are {names}{failures}. \
             If they had data, check the volumes, or restore a backup with `quorate init --nodes N \
             --from FILE`. Leave out `--from` only for a new installation"
        )
    }
}

/// A member that has not heard of a recovery yet belongs to the recovered cluster.
pub(super) fn sight(answers: &[Answer]) -> Sight {
    let mut members = Vec::from_iter(answers.iter().filter_map(|it| Some((it, it.cluster()?))));
    let outdated = Vec::from_iter(members.iter().filter_map(|(_, cluster)| cluster.previous));
    let has_ids = members.iter().any(|(_, cluster)| cluster.id.is_some());
    let is_current = |cluster: &Cluster| cluster.id.map_or(!has_ids, |id| !outdated.contains(&id));
    members.retain(|(_, cluster)| is_current(cluster));
    let ids = SmallSet::from_iter(members.iter().map(|(_, cluster)| cluster.id));
    let describe = |id: &Option<u32>| {
        let own = members.iter().filter(|(_, cluster)| cluster.id == *id);
        let names = SmallSet::from_iter(own.map(|(answer, _)| answer.name()));
        let id = id.map(|id| format!(" {id:08x}")).unwrap_or_default();
        format!("the cluster{id} on {}", names.join(", "))
    };
    let described = Vec::from_iter(ids.iter().map(describe)).join(", and ");
    if ids.len() > 1 {
        return Sight::Unusable(format!(
            "the seeds lead to more than one cluster: {described}. Stop the wrong one"
        ));
    }
    let Some(&cluster) = ids.first() else {
        return Sight::Nothing;
    };
    if !members.iter().any(|(_, cluster)| cluster.has_leader) {
        return Sight::Unusable(format!(
            "{described} has no leader. Start its other members. If they are lost for good, run \
             `quorate members recover` at a node that has its data"
        ));
    }
    members.sort_by_key(|(_, cluster)| !cluster.has_leader);
    let addresses = members.iter().map(|(answer, _)| answer.address.clone());
    Sight::Led(Target {
        cluster,
        addresses: addresses.collect(),
    })
}

fn is_starting(id: NodeId) -> String {
    format!("{id} is still starting")
}

fn is_not_manual(id: NodeId) -> String {
    format!("{id} does not wait for `quorate init`. Start it with QUORATE_INIT=manual")
}

fn has_damage(id: NodeId) -> String {
    format!(
        "{id} has damaged data of an earlier cluster. Save it if you need it, and restart {id} \
         with an empty directory"
    )
}
