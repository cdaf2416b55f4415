//! The service under the random operator of `quorate-swarm`. The operator's calls parse a command
//! line, and run the code of that command up to its output.

mod node;
mod wire;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Arc, Weak};
use std::time::Duration;

use clap::Parser;
use futures_util::future::join_all;
use http_body_util::BodyExt;
use quorate_raft::seam::start::initialize;
use quorate_raft::{Index, Init, NodeId, RecoveryPlan};
use quorate_raft_core::Message;
use quorate_raft_sim::real::{Computer, Network};
use quorate_swarm::{
    Action, Change, Exit, Host, Listing, Place, Product, Recovered, Role, Script, Seat, Site,
    Status, Verdict, Witness, Written, padding, run_script, sweep,
};
use quorate_test_kit::bound;

use self::node::{applied, http_address};
use self::wire::Wire;
use super::cluster::Listener;
use crate::api::{KeyEntry, List, MAX_PAGE, Member, MemberRole, Members};
use crate::client::{Outcome, Route, WriteOptions};
use crate::commands::args::{BackupArgs, InitArgs, MembersArgs, StatusArgs};
use crate::commands::connect::{answer, connect};
use crate::commands::members::recover::{next_command, plan_of_service};
use crate::commands::{CommandError, backup, init, members, status};
use crate::service::backup_file;
use crate::sync::Lock;

/// How long clients and commands retry.
const PATIENCE: Duration = Duration::from_secs(3);

#[test]
#[ignore = "slow"]
fn the_service_survives_its_operator() {
    sweep::<Service>(0..bound(2, 100));
}

#[test]
#[ignore = "slow"]
fn scripts_reach_their_situations() {
    for (script, path) in [
        (Script::RemovedWhileEmpty, "an empty learner is removed"),
        (Script::InitialMembersGone, "seeds replace a list"),
        (Script::TwoEmptyVolumes, "a cluster is recovered"),
        (Script::SoleMemberGrows, "a sole initial member gets seeds"),
        (Script::LastSoundVoter, "the last sound voter is to go"),
        (Script::CopyFromBeforeRecovery, "a cluster is recovered"),
        (Script::ForgottenVoter, "a node finds itself unlisted"),
        (Script::LaggingVoter, "a lagging voter does not count"),
        (Script::LittleSpace, "a crowded disk does not count"),
        (Script::NoInodes, "a crowded disk does not count"),
        (Script::WrongAddress, "a wrong address needs attention"),
        (
            Script::WrongClientAddress,
            "a wrong address needs attention",
        ),
    ] {
        let ran = run_script::<Service>(0, script);
        let passed = ran.unwrap_or_else(|it| panic!("{script:?}: {}\n{}", it.story, it.what));
        assert_eq!(passed.report.never(&[path]), [""; 0], "{script:?}");
    }
}

#[derive(Clone)]
struct Service {
    site: Site,
    /// By machine. The process owns its listener.
    listeners: Arc<Lock<BTreeMap<NodeId, Weak<Listener>>>>,
}

impl Product for Service {
    type Message = Message;

    const FOUNDERS_HAVE_SEEDS: bool = false;

    fn new(site: Site) -> Self {
        let listeners = Arc::default();
        Self { site, listeners }
    }

    fn supports(action: Action) -> bool {
        // Each digest of the service covers its whole state, and no user changes its types.
        !matches!(action, Action::Verify | Action::Canary)
    }

    async fn main(self, computer: Computer, network: Network<Message>) -> Exit {
        let Err(error) = node::serve(self, computer, network).await;
        node::exit_of(&error)
    }

    async fn write(self, machine: NodeId, command: u64) -> Written {
        let wire = Wire::new(&self, self.site.outside(), machine);
        let Some(mut client) = wire.client_of_machine() else {
            return Written::NotDone;
        };
        let key = command.to_string();
        // A second run would be refused, and the checks notice a refused write that is done.
        let once = WriteOptions::default().when_absent().idempotency_key(&key);
        match (
            client.put(&key, padding(command), &once).await,
            wire.witness(),
        ) {
            (Outcome::Ok(written), Some(by)) => {
                Written::At(Place::alone(Index(written.revision)), by)
            }
            (Outcome::Ok(_) | Outcome::Unknown(_), _) => Written::Unknown,
            (Outcome::Refused(_) | Outcome::Failed(_), _) => Written::NotDone,
        }
    }

    /// Each client of the service is remote, and each of its calls has one command.
    async fn write_many(
        self,
        machine: NodeId,
        _: Option<Vec<Host>>,
        commands: Vec<u64>,
    ) -> Vec<Written> {
        join_all(
            commands
                .into_iter()
                .map(|it| self.clone().write(machine, it)),
        )
        .await
    }

    async fn read(self, machine: NodeId) -> Result<(Listing, Witness), String> {
        let wire = Wire::new(&self, self.site.outside(), machine);
        let mut client = wire.client_of_machine().ok_or("it does not run")?;
        let path = format!("/v1/kv?consistency=linearizable&values=false&limit={MAX_PAGE}");
        let read = client.read_with_sender(&path, Route::Leader).await;
        let (_, _, list) = answer(read).map_err(text)?;
        Ok((listing_of(&list), wire.witness().ok_or("it has died")?))
    }

    async fn status(self, at: Host) -> Result<Status, String> {
        let mut client = self.wire().client([http_address(at)]);
        let read = client.read_with_sender("/v1/members", Route::Only(0)).await;
        let (_, id, view): (_, _, Members) = answer(read).map_err(text)?;
        let judged = match view.leader {
            Some(leader) if leader == id => Some(self.survey(at).await.map_err(text)?),
            Some(_) => None,
            None => self.survey(at).await.ok(),
        };
        let evidence = judged.as_ref().map(|it| it.evidence());
        // The advice under test depends on `is_from_follower`, so that alone excuses no report.
        let are_findings_led = evidence.is_some_and(|it| {
            !it.is_from_follower && it.leader.is_some_and(|id| it.running.contains(&id))
        });
        let judged = judged.map(|it| it.verdict());
        let findings = judged.as_ref().map(|it| it.findings.clone());
        let verdict = judged.filter(|_| view.leader.is_some()).and_then(|it| {
            Some(Verdict {
                failure_tolerance: it.failure_tolerance?,
                needs_attention: it.needs_attention(),
            })
        });
        Ok(Status {
            id: NodeId(id),
            cluster: view.cluster_id,
            leader: view.leader.map(NodeId),
            members: view.members.iter().map(seat_of).collect(),
            is_marked: view.diverged,
            verdict,
            findings: findings.unwrap_or_default(),
            are_findings_led,
            explanation: client.explain(0).await.ok().unwrap_or_default(),
        })
    }

    async fn init(self, at: Host, voters: usize, from: Option<&'static str>) -> Result<(), String> {
        let mut args: InitArgs = parse(&line(&format!("init --nodes {voters}"), &[at]));
        args.connect.client.env = Some(self.wire());
        let peers = init::peers(&args).map_err(text)?;
        let init = from.into_iter().fold(Init::nodes(args.nodes), Init::from);
        let env = self.site.outside().env();
        let created = initialize(&env, &peers, &args.connect.servers, &init, PATIENCE).await;
        created.map(drop).map_err(text)
    }

    async fn change(self, through: Vec<Host>, change: Change) -> Result<(), String> {
        let command = match change {
            Change::Add(..) => unreachable!("a node adds itself"),
            Change::Verify => unreachable!("the service has no such command"),
            Change::Remove(id) => format!("members remove {}", id.0),
            Change::Promote(id) => format!("members promote {}", id.0),
            Change::Demote(id) => format!("members demote {}", id.0),
            Change::Transfer(Some(id)) => format!("members transfer {}", id.0),
            Change::Transfer(None) => "members transfer".to_owned(),
            Change::ClearDiverged(id) => format!("members clear-diverged {}", id.0),
        };
        let changed = self.members(&line(&command, &through)).await;
        changed.map(drop).map_err(text)
    }

    async fn backup(self, at: Host) -> Result<Vec<u8>, String> {
        self.save("backup -", at).await
    }

    async fn stale_backup(self, at: Host) -> Result<Vec<u8>, String> {
        self.save("backup --allow-stale -", at).await
    }

    async fn plan_recovery(self, at: Host) -> Result<RecoveryPlan, String> {
        let args = self.members_args(&line("members recover", &[at]));
        plan_of_service(&args, None).await.map_err(text)
    }

    async fn recover(self, plan: RecoveryPlan) -> Result<Recovered, String> {
        let printed = next_command(&plan, "--server").ok_or("the plan prints no command")?;
        let members = self.members(&printed).await.map_err(text)?;
        let recovery = members.recovery.unwrap_or_default();
        Ok(Recovered {
            given_up: recovery.lost.into_iter().map(NodeId).collect(),
            dropped: recovery.dropped.into_keys().map(NodeId).collect(),
        })
    }
}

impl Service {
    async fn save(self, command: &str, at: Host) -> Result<Vec<u8>, String> {
        let mut args: BackupArgs = parse(&line(command, &[at]));
        args.client.env = Some(self.wire());
        let mut client = connect(&args.servers, args.timeout, &args.client).map_err(text)?;
        let source = backup::source::open(&mut client, &args).await;
        let body = source.map_err(text)?.body;
        let bytes = body.collect().await.map_err(text)?.to_bytes();
        backup_file::read(&bytes[..], |_| Ok(())).map_err(text)?;
        Ok(bytes.into())
    }

    /// The network of the operator.
    fn wire(&self) -> Arc<Wire> {
        Wire::new(self, self.site.outside(), self.site.outside().id())
    }

    fn members_args(&self, line: &str) -> MembersArgs {
        let mut args: MembersArgs = parse(line);
        args.client.env = Some(self.wire());
        args
    }

    async fn members(&self, line: &str) -> Result<Members, CommandError> {
        let args = self.members_args(line);
        let servers = members::servers(&args)?;
        let client = connect(&servers, args.timeout, &args.client)?;
        let command = args.command.clone().expect("each line has a subcommand");
        members::execute(&args, command, &client, &servers).await
    }

    async fn survey(&self, at: Host) -> Result<status::Survey, CommandError> {
        let mut args: StatusArgs = parse(&line("status", &[at]));
        args.connect.client.env = Some(self.wire());
        status::settled_survey(&args, |span| self.site.outside().sleep(span)).await
    }
}

fn line(command: &str, servers: &[Host]) -> String {
    let servers = Vec::from_iter(servers.iter().map(http_address)).join(",");
    let timeout = PATIENCE.as_secs();
    format!("quorate {command} --server {servers} --timeout {timeout}")
}

fn parse<A: Parser>(line: &str) -> A {
    A::try_parse_from(line.split(' ').skip(1)).unwrap_or_else(|error| panic!("{line}: {error}"))
}

fn text(error: impl Display) -> String {
    error.to_string()
}

fn listing_of(list: &List<KeyEntry>) -> Listing {
    assert_eq!(list.next, None, "the writes of a run must fit on one page");
    let mut commands = Vec::from_iter(list.entries.iter().filter_map(applied));
    commands.sort_unstable();
    let is_wrong = commands.len() < list.entries.len();
    Listing { commands, is_wrong }
}

fn seat_of(member: &Member) -> Seat {
    Seat {
        id: NodeId(member.id),
        role: match member.role {
            MemberRole::Voter => Role::Voter,
            _ if member.read_replica => Role::ReadReplica,
            _ => Role::Learner,
        },
        differs: member.progress.is_some_and(|it| it.diverged_at.is_some()),
    }
}
