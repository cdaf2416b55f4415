//! Scripts for races of `Member` and `Client` that few seeds reach by chance.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_raft::seam::start::{Peers, Phase};
use quorate_raft::seam::{self, Boxed, CallError, Calls, Link};
use quorate_raft::{App, Member, Settings, StoreError};
use quorate_raft_node::{DiskState, Message};
use quorate_raft_sim::Plan;
use quorate_raft_sim::real::{Ailment, Computer, Network, Ports, Report, lock};
use quorate_sim::Failure;
use serde::{Deserialize, Serialize};

use crate::site::{HANGING_DISK, Hands, Site, TIMEOUT, crash, tune};

const N1: NodeId = NodeId(1);
const N2: NodeId = NodeId(2);
const MAX_SESSIONS: u64 = 2;
/// The only command in the first state.
const FIRST: u64 = 100;

/// Other writers evict the session of a client. The client must use its next session without a
/// pause, in which they could evict that one too.
pub(super) fn evicted_session(seed: u64, plan: &Plan) -> Result<Report, Failure> {
    run(seed, plan, |hands, _| {
        hands.boot(N1, Some(0));
        hands.boot(N2, Some(0));
        hands.lab.pass(5_000)?;
        let computer = hands.process(N1).expect("n1 runs");
        let ports = hands.site.ports.clone();
        let link = ports.link(&computer, TIMEOUT);
        let timed = Arc::new(Timed {
            computer,
            ports,
            calls: Mutex::default(),
        });
        let calls = hands.call(N1, async move {
            let new_client = |link| seam::client::<History>(vec![Ports::address(N1)], link);
            let client = new_client(Link {
                calls: timed.clone(),
                ..link.clone()
            });
            client.write(1).await.unwrap();
            for _ in 0..MAX_SESSIONS {
                new_client(link.clone()).write(2).await.unwrap();
            }
            lock(&timed.calls).clear();
            assert_eq!(client.write(3).await.unwrap(), [FIRST, 1, 2, 2, 3]);
            lock(&timed.calls).clone()
        })?;
        let Some([_refused, open, write]) = calls.as_deref() else {
            panic!("expected a refused write, a new session and a write: {calls:?}");
        };
        hands.count("a session is evicted");
        assert_eq!(write.sent, open.answered, "the new session lay idle");
        Ok(())
    })
}

/// n2 asks n1 for its cluster while the bootstrap is only in the memory of n1. Then n1 loses its
/// power. If n2 had seen a cluster, it would give up its first state, and its start would fail.
pub(super) fn undone_bootstrap(seed: u64, plan: &Plan) -> Result<Report, Failure> {
    run(seed, plan, |hands, cluster| {
        let is_new = || matches!(cluster.member(N1).status().disk, Some((_, DiskState::New)));
        hands.boot(N1, Some(0));
        hands.lab.pass(500)?;
        hands.boot(N2, Some(0));
        for _ in (0..5).take_while(|_| is_new()) {
            hang_after_next_write(hands, N1)?;
            hands.lab.pass(100)?;
        }
        assert!(!is_new(), "n1 has not begun the bootstrap");

        hands.boot(N2, Some(0));
        hands.lab.pass(500)?;
        assert_eq!(cluster.member(N1).status().raft.cluster, None);
        let link = hands.site.ports.link(&hands.outside, TIMEOUT);
        let card = hands.call(N2, async move { link.card(&Ports::address(N1)).await })?;
        let phase = card.expect("n1 answers").unwrap().phase;

        hands.boot(N1, Some(0));
        hands.site.addresses.set_blocked(N1, true);
        hands.lab.pass(100)?;
        if is_new() {
            hands.count("a bootstrap is undone");
        }
        hands.site.addresses.set_blocked(N1, false);
        hands.lab.afflict(N1, None);
        hands.lab.pass(5_000)?;
        let member = cluster.member(N2);
        let written = hands.call(N2, async move { member.write(1).await })?;
        assert_eq!(written.expect("n2 answers").unwrap(), [FIRST, 1]);
        assert!(matches!(phase, Phase::Empty { .. }), "{phase:?}");
        Ok(())
    })
}

/// Lets a disk complete and report one write. The disk hangs before the write after that.
fn hang_after_next_write(hands: &mut Hands<'_>, id: NodeId) -> Result<(), Failure> {
    let computer = hands.process(id).expect("the member runs");
    let content = || {
        let mut files = computer.disk().sizes();
        files.retain(|_, bytes| bytes.is_some());
        Vec::from_iter(files.keys().map(|path| computer.disk().bytes(path)))
    };
    // A slow disk waits for milliseconds before a write, and for a hundred sync delays after it.
    let slow = Ailment {
        hangs: false,
        ..HANGING_DISK
    };
    hands.lab.afflict(id, Some(slow));
    let before = content();
    for _ in (0..50_000).take_while(|_| content() == before) {
        hands.lab.pass_micros(20)?;
    }
    let delay = 100 * computer.faults().sync_delay.max;
    hands.lab.pass_micros(delay.as_micros() as u64)?;
    hands.lab.afflict(id, Some(HANGING_DISK));
    Ok(())
}

/// Two initial members with a first state.
#[derive(Default)]
struct Cluster {
    site: Site,
    /// The newest `Member` of each computer.
    members: Mutex<BTreeMap<NodeId, Member<History>>>,
}

impl Cluster {
    fn member(&self, id: NodeId) -> Member<History> {
        lock(&self.members)[&id].clone()
    }

    async fn main(self: Arc<Self>, computer: Computer, network: Network<Message>) {
        let id = computer.id();
        let site = &self.site;
        let mut settings = Settings::new(id, "/data", Ports::address(id));
        settings.founders = site.addresses.table([N1, N2]);
        settings.timeout = TIMEOUT;
        settings.tune(|options| tune(options, 0));
        let mut world = site.world(&computer);
        world.sessions.sessions = MAX_SESSIONS;
        let transport = site
            .addresses
            .listen(&computer, &network, settings.founders.clone());
        let first = History(vec![FIRST]);
        match world.start(settings, transport, Some(first)).await {
            Ok(member) => {
                site.ports.serve(&computer, seam::answerer(&member));
                lock(&self.members).insert(id, member);
            }
            Err(error) => crash(&computer, &error),
        }
    }
}

/// At the start of the script, both computers are off and have an empty volume.
fn run(
    seed: u64,
    plan: &Plan,
    script: fn(&mut Hands<'_>, &Cluster) -> Result<(), Failure>,
) -> Result<Report, Failure> {
    let cluster = Arc::<Cluster>::default();
    let shared = Arc::clone(&cluster);
    cluster.site.run(
        (seed, plan, None),
        Box::new(move |on, net| Box::pin(Arc::clone(&shared).main(on, net))),
        &|mut hands| {
            hands.new_volume(N1);
            hands.new_volume(N2);
            script(&mut hands, &cluster)
        },
    )
}

/// Records the times of a client's calls.
struct Timed {
    computer: Computer,
    ports: Ports,
    calls: Mutex<Vec<Call>>,
}

#[derive(Clone, Debug)]
struct Call {
    sent: Instant,
    answered: Instant,
}

impl Calls for Timed {
    fn call<'a>(&'a self, address: &'a str, request: Bytes) -> Boxed<'a, Result<Bytes, CallError>> {
        Box::pin(async move {
            let sent = self.computer.true_now();
            let answer = self.ports.call(address, request).await;
            let answered = self.computer.true_now();
            lock(&self.calls).push(Call { sent, answered });
            answer
        })
    }
}

/// The response to a command is the whole list.
#[derive(Default, Deserialize, Serialize)]
struct History(Vec<u64>);

impl App for History {
    type Command = u64;
    type Response = Vec<u64>;

    fn apply(&mut self, command: u64) -> Result<Vec<u64>, StoreError> {
        self.0.push(command);
        Ok(self.0.clone())
    }
}
