//! What the operator does to machines and volumes.

use std::collections::BTreeMap;

use quorate_clocks::Instant;
use quorate_raft::NodeId;
use quorate_raft_sim::real::Ailment;

use super::{Operator, Step};
use crate::causes::LACKS_SEEDS;
use crate::site::{Machine, Volume};
use crate::{Change, Host, NAME, Product, Setup};

impl<P: Product> Operator<'_, P> {
    pub(super) fn machines(&self, is_meant: impl Fn(&Machine) -> bool) -> Vec<NodeId> {
        let state = self.site.state();
        let meant = state.machines.iter().filter(|(_, it)| is_meant(it));
        meant.map(|(number, _)| *number).collect()
    }

    /// The machines that the operator has.
    pub(super) fn fleet(&self) -> Vec<NodeId> {
        self.machines(|it| !it.is_lost)
    }

    /// Those that should vote.
    pub(super) fn voters(&self) -> Vec<NodeId> {
        self.machines(|it| !it.is_lost && !it.setup.is_read_replica)
    }

    pub(super) fn hosts(&self) -> Vec<Host> {
        Vec::from_iter(self.fleet().iter().map(|it| self.site.setup(*it).host))
    }

    pub(super) fn tell_of(&self, what: &str, machine: NodeId) {
        let Setup { id, host, .. } = self.site.setup(machine);
        self.site
            .tell(format_args!("{what} m{} ({id} at {host})", machine.0));
    }

    pub(super) fn install(&mut self) -> Step {
        let has_lists = !self.is_manual && !P::IS_HOST;
        let mut state = self.site.state();
        state.history.bootstraps_itself = has_lists;
        state.history.bootstraps_by_majority = self.bootstraps_by_majority;
        state.injected.has_sole_initial_member = has_lists && self.size == 1;
        drop(state);
        if has_lists && !self.bootstraps_by_majority {
            self.site.outside().count("a list has the default rule");
        }
        for _ in 0..self.size {
            self.buy(None, false)?;
        }
        self.fleet().into_iter().for_each(|it| self.boot(it));
        Ok(())
    }

    pub(super) fn new_host(&mut self) -> Host {
        self.last_host += 1;
        Host(self.last_host)
    }

    /// Adds a machine that is off. Without `id`, it gets an unused one.
    pub(super) fn buy(&mut self, id: Option<NodeId>, is_read_replica: bool) -> Step<NodeId> {
        self.site.state().injected.replaced.extend(id);
        self.site.state().history.has_lost_volume |= id.is_some();
        self.last_machine += 1;
        self.last_id += u64::from(id.is_none());
        let number = NodeId(self.last_machine);
        let machine = Machine {
            setup: Setup {
                id: id.unwrap_or(NodeId(self.last_id)),
                host: self.new_host(),
                advertised: None,
                advertised_to_clients: None,
                release: self.release,
                is_read_replica,
                is_manual: self.is_manual,
                bootstraps_by_majority: self.bootstraps_by_majority,
                founders: BTreeMap::new(),
                seeds: Vec::new(),
            },
            volume: Volume::empty(self.random.next_u64()),
            is_on: false,
            is_lost: false,
            is_listed: true,
            has_only_seeds: false,
            is_firewalled: false,
            has_thin_link: false,
            has_expired_certificate: false,
            has_had_expired_certificate: false,
            hangs: None,
            process: None,
            exit: None,
            served_at: Instant::ORIGIN,
        };
        self.site.state().machines.insert(number, machine);
        self.site.outside().add(number);
        // The lab adds the computer after its next step.
        while !self.lab.ids().contains(&number) {
            self.pass(10)?;
        }
        Ok(number)
    }

    pub(super) fn add(&mut self, id: Option<NodeId>, is_read_replica: bool) -> Step {
        let machine = self.buy(id, is_read_replica)?;
        self.tell_of(
            if is_read_replica {
                "adds the read replica"
            } else {
                "adds"
            },
            machine,
        );
        // Without seeds, several initial members cannot know of a later member, so the guide
        // replaces their list. A sole one says so itself, when it refuses the new member.
        let is_outgrown = self.size > 1 && self.site.setup(machine).id.0 > self.size;
        if is_outgrown && !P::FOUNDERS_HAVE_SEEDS && !self.bootstraps_by_majority {
            self.replace_lists();
        }
        self.boot(machine);
        self.invite(self.hosts(), machine)
    }

    /// Gives all initial members seeds in place of their list.
    fn replace_lists(&mut self) {
        self.has_replaced_lists = true;
        for machine in self.machines(|it| !it.is_lost && it.is_on && !it.setup.founders.is_empty())
        {
            self.tell_of("replaces the list of", machine);
            self.boot(machine);
        }
    }

    /// Follows the advice with which the only initial member refuses a join.
    pub(super) fn heed_lack_of_seeds(&mut self) {
        let is_refused = |it: &Machine| {
            let mut exits = it.exit.iter();
            !it.is_lost && exits.any(|(_, exit)| exit.text.contains(LACKS_SEEDS))
        };
        if !self.has_replaced_lists && !self.machines(is_refused).is_empty() {
            self.site
                .outside()
                .count("a sole initial member gets seeds");
            self.replace_lists();
        }
    }

    /// A host of groups does not join by itself.
    pub(super) fn invite(&mut self, through: Vec<Host>, machine: NodeId) -> Step {
        if P::IS_HOST {
            let Setup { id, host, .. } = self.site.setup(machine);
            self.change(through, Change::Add(id, host))?;
        }
        Ok(())
    }

    pub(super) fn seeds(&self) -> Vec<String> {
        if self.has_name {
            vec![NAME.to_owned()]
        } else {
            self.hosts().iter().map(Host::to_string).collect()
        }
    }

    /// Starts or restarts a machine. Unless it is lost, its settings get the present addresses.
    pub(super) fn boot(&mut self, machine: NodeId) {
        let seeds = self.seeds();
        let mut state = self.site.state();
        // For an id that was used twice, the newer machine wins. A sold one has an unused address.
        let mut founders =
            BTreeMap::from_iter((1..=self.size).map(|id| (NodeId(id), Host(id as u8))));
        founders.extend(
            state
                .machines
                .values()
                .map(|it| (it.setup.id, it.setup.host)),
        );
        let fleet = state.machines.values().filter(|it| !it.is_lost);
        let table = fleet.map(|it| (it.setup.id, it.setup.host)).collect();
        let own = state.machine(machine);
        // A sole initial member whose seeds have let it grow must not lose them.
        own.has_only_seeds |= P::FOUNDERS_HAVE_SEEDS
            && own.setup.founders.len() == 1
            && own.setup.seeds.len() > seeds.len();
        let has_only_seeds = own.has_only_seeds || self.has_replaced_lists;
        let has_list = !self.is_manual && !own.setup.is_read_replica && !has_only_seeds;
        let is_founder = has_list && own.setup.id.0 <= self.size;
        founders.retain(|id, _| is_founder && id.0 <= self.size);
        if !own.is_lost {
            own.setup.seeds = seeds;
            own.setup.founders = if P::IS_HOST { table } else { founders };
        }
        own.is_on = true;
        drop(state);
        self.lab.switch_off(machine);
        self.lab.switch_on(machine);
    }

    pub(super) fn stop(&mut self, machine: NodeId) {
        self.observe();
        self.site.state().machine(machine).is_on = false;
        self.lab.switch_off(machine);
    }

    /// Stops a machine, and gives it another volume.
    pub(super) fn mount(&mut self, machine: NodeId, volume: Volume) {
        self.roll_back();
        self.stop(machine);
        self.note_lost_data(machine);
        let mut state = self.site.state();
        state.history.forget_calls_to(machine);
        state.machine(machine).volume = volume;
        state.machine(machine).exit = None;
        drop(state);
        self.observe();
    }

    pub(super) fn note_lost_data(&mut self, machine: NodeId) {
        self.has_loss |= !self.is_advised;
        let mut state = self.site.state();
        let id = state.machine(machine).setup.id;
        state.injected.replaced.insert(id);
        state.history.has_lost_volume = true;
    }

    /// Without a leader, nobody can record a new address.
    pub(super) fn move_away(&mut self, machine: NodeId) {
        self.has_loss = true;
        self.site.state().machine(machine).setup.host = self.new_host();
        self.tell_of("moves", machine);
    }

    /// The address of another machine, or an unused one.
    pub(super) fn wrong_host(&mut self, machine: NodeId) -> Host {
        let own = self.site.setup(machine).host;
        let mut hosts = self.hosts();
        hosts.retain(|it| *it != own);
        hosts.push(self.new_host());
        self.pick(&hosts)
    }

    /// Like a move, this can cost the cluster an address that only a leader could correct.
    pub(super) fn advertise(&mut self, machine: NodeId, host: Host, is_for_clients: bool) {
        let mut state = self.site.state();
        let setup = &mut state.machine(machine).setup;
        let whom = if is_for_clients {
            setup.advertised_to_clients = Some(host);
            "clients"
        } else {
            setup.advertised = Some(host);
            self.has_loss = true;
            "peers"
        };
        drop(state);
        self.tell_of(&format!("advertises {host} to the {whom} of"), machine);
        self.boot(machine);
    }

    pub(super) fn correct_addresses(&mut self) {
        for machine in self.machines(|_| true) {
            let mut state = self.site.state();
            let own = state.machine(machine);
            let wrong = (own.setup.advertised.take()).or(own.setup.advertised_to_clients);
            own.setup.advertised_to_clients = None;
            let restarts = wrong.is_some() && own.is_on;
            drop(state);
            if restarts {
                self.tell_of("corrects the addresses of", machine);
                self.boot(machine);
            }
        }
    }

    pub(super) fn empty(&mut self, machine: NodeId) {
        self.tell_of("empties", machine);
        let volume = Volume::empty(self.random.next_u64());
        self.mount(machine, volume);
    }

    pub(super) fn wipe(&mut self, machine: NodeId) {
        self.empty(machine);
        self.boot(machine);
    }

    pub(super) fn lose(&mut self, machine: NodeId) {
        self.tell_of("loses", machine);
        self.has_loss = true;
        self.stop(machine);
        self.site.state().machine(machine).is_lost = true;
        self.site.state().machine(machine).is_listed = false;
    }

    /// Removes a machine for good.
    pub(super) fn sell(&mut self, machine: NodeId) {
        self.tell_of("deletes", machine);
        self.stop(machine);
        self.site.outside().retire(machine);
        self.site.state().machines.remove(&machine);
    }

    pub(super) fn hang(&mut self, machine: NodeId, pools: Option<&'static str>) {
        self.site.state().machine(machine).hangs = pools;
        self.lab
            .afflict(machine, pools.map(|pools| Ailment { pools, hangs: true }));
    }
}
