//! The shipped `Groups` on four hosts. Groups are created, moved, split and deleted, while the
//! power fails, addresses change, and one host alternates between two volumes.
//!
//! No command may be lost or run twice. After the repair, exactly the voters of a group have a
//! copy. A run ends early if one of two voters loses its volume.

mod clocks;
mod program;
mod range;
mod repair;

use std::sync::Arc;

use quorate_raft::{GroupId, Groups, Member, NodeId};
use quorate_raft_sim::Plan;
use quorate_raft_sim::real::{Ailment, Report, lock};
use quorate_sim::Failure;

use self::program::Store;
use self::range::{Command, Range, Response};
use crate::site::Hands;

const HOSTS: [NodeId; 4] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4)];
const COPIES: usize = 3;
/// Key 0 stays in the root. Each other key can get a group of its own.
const KEYS: usize = 3;

pub(super) fn groups(
    seed: u64,
    plan: &Plan,
    trace: Option<&mut Vec<String>>,
) -> Result<Report, Failure> {
    operate(seed, plan, trace, |operator| operator.run())
}

pub(super) fn one_of_two_voters_is_lost(seed: u64, plan: &Plan) -> Result<Report, Failure> {
    operate(seed, plan, None, |operator| {
        operator.lose_one_of_two_voters()
    })
}

fn operate(
    seed: u64,
    plan: &Plan,
    trace: Option<&mut Vec<String>>,
    work: fn(&mut Operator<'_, '_>) -> Result<(), Failure>,
) -> Result<Report, Failure> {
    let store = Arc::new(Store {
        replaces_itself: seed % 5 < 2,
        ..Store::default()
    });
    let own = Arc::clone(&store);
    let nodes = HOSTS.len() as u64;
    store.site.run(
        (seed, &Plan { nodes, ..*plan }, trace),
        Box::new(move |computer, network| {
            lock(&own.hosts).remove(&computer.id());
            Box::pin(program::host(Arc::clone(&own), seed, computer, network))
        }),
        &|mut hands| {
            let mut operator = Operator {
                unlucky: hands.pick(&HOSTS),
                hands,
                store: &store,
                ranges: Vec::new(),
                child: None,
                last_id: 0,
            };
            for id in HOSTS {
                let volume = operator.hands.new_volume(id);
                operator.hands.boot(id, Some(volume));
            }
            work(&mut operator)
        },
    )
}

struct Operator<'a, 'b> {
    hands: Hands<'a>,
    store: &'b Arc<Store>,
    /// The host that gets a second volume.
    unlucky: NodeId,
    /// The groups in use, by their keys.
    ranges: Vec<GroupId>,
    /// The group that is being created for the next key.
    child: Option<Child>,
    last_id: u64,
}

#[derive(Clone)]
struct Child {
    id: GroupId,
    hosts: Vec<NodeId>,
    /// The volume of the first host. The guide says to cancel the split if it is lost.
    volume: Option<usize>,
}

impl Operator<'_, '_> {
    fn run(&mut self) -> Result<(), Failure> {
        let calm_at = self.hands.pick(&[0, 6, 12]);
        for round in 0..12 {
            if round == calm_at {
                self.hands.lab.calm();
            }
            self.hands.pass_up_to(1_000)?;
            let host = self.hands.pick(&HOSTS);
            match self.hands.random.below(12) {
                0 => self.cut_all_power(),
                1 | 2 => self.hands.relocate(&[host]),
                3 | 4 => self.exchange_volume(),
                _ if self.ranges.is_empty() => self.split()?,
                5 | 6 if self.ranges.len() < KEYS => self.split()?,
                7 => self.delete_unused(host)?,
                _ => self.begin_move(),
            }
        }
        self.hands.lab.calm();
        self.repair_and_go_on()
    }

    fn lose_one_of_two_voters(&mut self) -> Result<(), Failure> {
        self.hands.lab.calm();
        self.hands.lab.pass(1_000)?;
        let hosts = HOSTS[..2].to_vec();
        self.unlucky = hosts[1];
        self.last_id = 1;
        let id = GroupId(self.last_id);
        let volume = Some(0);
        assert!(self.create(Child { id, hosts, volume }, Range::default())?);
        self.ranges.push(id);
        self.exchange_volume();
        self.repair_and_go_on()
    }

    fn repair_and_go_on(&mut self) -> Result<(), Failure> {
        if let Err(failure) = self.repair() {
            return self.expect_lost_majority(failure);
        }
        self.move_after_relocations()?;
        self.cut_all_power();
        self.settle()?;
        self.endure_bad_host()
    }

    /// All keys are written while a disk hangs. Then that host's log is damaged, and it must get
    /// its copies again without an operator.
    fn endure_bad_host(&mut self) -> Result<(), Failure> {
        let bad = self.hands.pick(&HOSTS);
        let pools = "disk";
        let hangs = true;
        self.hands.lab.afflict(bad, Some(Ailment { pools, hangs }));
        self.await_writes()?;
        self.hands.lab.afflict(bad, None);
        if self.store.replaces_itself {
            self.hands.count("a host is damaged");
            *lock(&self.store.damaged) = Some(bad);
            self.hands.lab.damage(bad, &|_| true);
            self.hands.lab.cut_power(bad);
        }
        self.settle()
    }

    fn host(&self, id: NodeId) -> Option<Groups<Range>> {
        self.hands.process(id)?;
        lock(&self.store.hosts).get(&id).cloned()
    }

    /// Any member of a group that knows a leader.
    fn member(&mut self, group: GroupId) -> Option<Member<Range>> {
        let mut hosts = HOSTS;
        hosts.rotate_left(self.hands.random.below(4) as usize);
        let mut members = hosts.iter().filter_map(|id| self.host(*id)?.get(group));
        members.find(|member| member.status().raft.leader.is_some())
    }

    fn cut_all_power(&mut self) {
        self.hands.count("the power fails everywhere");
        for id in HOSTS {
            self.hands.lab.cut_power(id);
        }
    }

    fn exchange_volume(&mut self) {
        let id = self.unlucky;
        let site = &self.store.site;
        if site.volumes(id) == 1 {
            self.hands.count("a volume is empty");
            self.hands.new_volume(id);
        } else {
            self.hands.count("an earlier volume returns");
        }
        self.hands
            .boot(id, site.mounted(id).map(|volume| 1 - volume));
    }

    /// Does not wait for the move, so the next slip can hit it. Some moves name a target that has
    /// the group.
    fn begin_move(&mut self) {
        let group = self.hands.pick(&self.ranges);
        let Some(member) = self.member(group) else {
            return;
        };
        let members = member.status().raft.membership;
        let free = HOSTS.into_iter().find(|id| !members.is_voter(*id));
        let from = self.hands.pick(&HOSTS);
        let any = self.hands.pick(&HOSTS);
        let to = self.hands.pick(&[free, free, free, None]).unwrap_or(any);
        let address = self.store.site.addresses.of(to);
        let process = self.hands.process(member.id()).expect("its member runs");
        process.note(|| format!("moves {group} from {from} to {to}"));
        process.clone().spawn(async move {
            if member
                .change(Some((to, &address)), Some(from))
                .await
                .is_ok()
            {
                process.count("a group moves");
            }
        });
    }

    fn write_to_root(&mut self, command: Command) -> Result<Option<Response>, Failure> {
        let Some(root) = self.member(self.ranges[0]) else {
            return Ok(None);
        };
        let answer = self
            .hands
            .call(root.id(), async move { root.write(command).await })?;
        Ok(answer.and_then(Result::ok))
    }

    /// Continues with the unfinished child, or gives it up for a new one.
    fn choose_child(&mut self) -> Child {
        let site = &self.store.site;
        if let Some(child) = self.child.clone() {
            if child.volume == site.mounted(child.hosts[0]) && self.hands.random.below(2) == 0 {
                return child;
            }
            self.hands.count("a split is cancelled");
        }
        let mut hosts = HOSTS.to_vec();
        hosts.rotate_left(self.hands.random.below(4) as usize);
        hosts.truncate(COPIES);
        self.last_id += 1;
        let id = GroupId(self.last_id);
        let volume = site.mounted(hosts[0]);
        self.child.insert(Child { id, hosts, volume }).clone()
    }

    fn create(&mut self, child: Child, first: Range) -> Result<bool, Failure> {
        let any = self.hands.pick(&child.hosts);
        let with_copy = self.host(any).filter(|host| host.get(child.id).is_some());
        let Some(host) = with_copy.or_else(|| self.host(child.hosts[0])) else {
            return Ok(false);
        };
        let id = host.id();
        let create = async move { host.create(child.id, &child.hosts, first).await.map(drop) };
        let answer = self.hands.call(id, create)?;
        // The other hosts must be in this one's settings, which may have old addresses.
        if matches!(&answer, Some(Err(error)) if error.to_string().contains("cannot connect")) {
            self.hands.lab.cut_power(id);
        }
        Ok(matches!(answer, Some(Ok(()))))
    }

    /// Tries once to give the next key a group. The first such group is the root.
    fn split(&mut self) -> Result<(), Failure> {
        let key = self.ranges.len() as u64;
        let planned = self.choose_child();
        let child = planned.id;
        if key == 0 {
            if self.create(planned, Range::default())? {
                let outside = &self.hands.outside;
                for key in 0..KEYS as u64 {
                    outside.spawn(program::client(
                        Arc::clone(self.store),
                        outside.clone(),
                        child,
                        key,
                    ));
                }
                self.ranges.push(child);
                self.child = None;
            }
            return Ok(());
        }
        let mut answer = self.write_to_root(Command::Freeze { key, child })?;
        // Sometimes the operator is interrupted before the last step.
        if let Some(Response::Value(value)) = &answer
            && self.create(planned, Range::of(key, value.clone()))?
            && self.hands.random.below(4) > 0
        {
            answer = self.write_to_root(Command::Drop { key, child })?;
        }
        if let Some(Response::Moved(child)) = answer {
            self.hands.count("a range is split");
            self.ranges.push(child);
            self.child = None;
        }
        Ok(())
    }

    /// Deletes the children that were given up. During a split, it is not known which these are.
    fn delete_unused(&mut self, id: NodeId) -> Result<(), Failure> {
        let mut unused = self.host(id).map(|host| host.ids()).unwrap_or_default();
        unused.retain(|group| self.child.is_none() && !self.ranges.contains(group));
        for group in unused {
            if let Some(host) = self.host(id)
                && matches!(
                    self.hands
                        .call(id, async move { host.delete(group).await })?,
                    Some(Ok(()))
                )
            {
                self.hands.count("a copy is deleted");
            }
        }
        Ok(())
    }
}
