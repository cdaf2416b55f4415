//! A seed gives the same run whichever features a build has.
//!
//! `--workspace` enables the features `metrics` and `tls`, and `-p quorate-raft-sim` does not.

use std::future::pending;
use std::io;
use std::path::Path;
use std::sync::Arc;

use quorate_clocks::{Instant, NodeId, SystemClock, WallTime};
use quorate_raft::Settings;
use quorate_raft::seam::World;
use quorate_raft_log::files::FileSystem;
use quorate_raft_node::env::{Env, Limits, Schedule, Stop, Task, Timer};
use quorate_raft_node::{Config, GroupId, Host, HostOptions, Log, Node, NodeOptions};
use quorate_raft_sim::real::Computer;
use quorate_test_kit::seeds;

use crate::dialer::Dialer;
use crate::site::{Sent, Site};
use crate::slips::History;
use crate::{RUNS, calm_plan, plan_of};

const ID: NodeId = NodeId(1);
const SPAWNS: &str = "a driver spawns a task";

/// The seed chooses among the ready tasks, so each further task changes the run. Change a number
/// here only for a task that every build has.
#[test]
fn no_feature_adds_a_task() {
    let node = count_tasks(|world, transport| async move {
        let files = Arc::clone(world.env.files());
        let (log, opened) = Log::open_in(files, Path::new("/data"), world.log).unwrap();
        let options = NodeOptions::new(Config::new(ID, [ID]));
        let state = History::default();
        let _node = Node::start_in(world.env, options, log, opened, transport, state).unwrap();
        pending().await
    });
    let host = count_tasks(|world, transport| async move {
        let options = HostOptions::new(ID);
        let host = Host::open_in(world.env, Path::new("/data"), options, transport).unwrap();
        let _group = host.group(GroupId(0), [ID], History::default()).unwrap();
        pending().await
    });
    let member = count_tasks(|world, transport| async move {
        let mut settings = Settings::new(ID, "/data", "n1:7000");
        settings.founders = [(ID, "n1:7000".to_owned())].into();
        let started = world.start::<History>(settings, transport, None);
        let _member = started.await.unwrap();
        pending().await
    });
    assert_eq!([node, host, member], [1, 1, 4]);
}

#[test]
#[ignore = "prints a hash of all events of each run, to compare two builds"]
fn print_fingerprints() {
    for (name, run) in RUNS {
        for seed in seeds(2..3) {
            let hash = run(seed, &plan_of(seed), None).unwrap().outcome.trace_hash;
            println!("\nfingerprint {name} {seed} {hash:016x}");
        }
    }
}

/// The number of tasks that the drivers of a program spawn in five seconds.
fn count_tasks<M: Sent, F: Future<Output = ()> + Send + 'static>(
    main: fn(World, Dialer<M>) -> F,
) -> u64 {
    let site = Site::default();
    let own = site.clone();
    let start = move |computer: Computer, network| -> Task {
        let mut world = own.world(&computer);
        let transport = own.addresses.listen(&computer, &network, [].into());
        world.env = Arc::new(Counting(computer));
        Box::pin(main(world, transport))
    };
    let report = site.run((0, &calm_plan(1), None), Box::new(start), &|mut hands| {
        let volume = hands.new_volume(ID);
        hands.boot(ID, Some(volume));
        hands.lab.pass(5_000)
    });
    report.unwrap().paths[SPAWNS]
}

#[derive(Debug)]
struct Counting(Computer);

impl Env for Counting {
    fn spawn(&self, task: Task) {
        self.0.count(SPAWNS);
        Env::spawn(&self.0, task);
    }

    fn wall(&self) -> WallTime {
        self.0.wall()
    }

    fn now(&self) -> Instant {
        self.0.now()
    }

    fn clock(&self) -> SystemClock {
        self.0.clock()
    }

    fn timer(&self) -> Box<dyn Timer> {
        self.0.timer()
    }

    fn pool(&self, name: String, threads: usize) -> io::Result<Arc<dyn Schedule>> {
        self.0.pool(name, threads)
    }

    fn wait(&self, until: Instant, stop: &Stop) {
        self.0.wait(until, stop);
    }

    fn files(&self) -> &Arc<dyn FileSystem> {
        self.0.files()
    }

    fn limits(&self) -> &Limits {
        self.0.limits()
    }
}
