//! Runs `quorate demo`, from the options to the exit code.

use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Duration;

use quorate_clocks::SystemClock;
use tokio::task::JoinSet;

use super::args::DemoArgs;
use super::history::{self, Record};
use super::nemesis::{Nemesis, mend};
use super::observe::{ObserveError, Observer};
use super::outputs::{OutputError, Outputs};
use super::plan::Plan;
use super::processes::{Cluster, ProcessError};
use super::progress::Progress;
use super::random;
use super::record::{Recorded, Recorder};
use super::report::{Report, table};
use super::settle::{Settled, settle};
use super::timeline::Timeline;
use super::verdict;
use super::workload::{self, Context, End, LAST_ANSWERS};
use crate::interrupts::{Interrupts, die_if_interrupted, set_interrupted};

/// Exit code: a promise was broken or not tested.
const BROKEN: u8 = 1;
/// Exit code: the demo could not run.
const COULD_NOT_RUN: u8 = 2;
/// Exit code: interrupted by a signal, as in shells.
const INTERRUPTED: u8 = 130;
/// The exit code of `quorate serve` if its address is in use.
const ADDRESS_IN_USE: i32 = 5;
/// Maximum number of starts, if another program takes one of the ports.
const MAX_STARTS: usize = 5;
/// Time between two updates of the progress bar.
const TICK: Duration = Duration::from_millis(200);

#[derive(Debug, thiserror::Error)]
enum DemoError {
    #[error(transparent)]
    Observe(#[from] ObserveError),
    #[error(transparent)]
    Output(#[from] OutputError),
    #[error("cannot listen for signals: {0}")]
    Signals(#[source] io::Error),
    #[error("interrupted")]
    Interrupted,
}

impl From<ProcessError> for DemoError {
    fn from(error: ProcessError) -> Self {
        Self::Observe(error.into())
    }
}

/// Runs the demo. Returns exit code 0 if every promise was kept, 1 if one was broken or not tested,
/// 2 if the demo could not run, 130 if it was interrupted and nothing was broken.
pub(crate) async fn run(args: DemoArgs) -> ExitCode {
    let progress = Progress::new(args.seconds);
    let ended = run_to_report(&args, &progress).await;
    progress.clear();
    let report = match ended {
        Ok(report) => report,
        Err(error) => {
            eprintln!("quorate demo: {error}");
            return ExitCode::from(match error {
                DemoError::Interrupted => INTERRUPTED,
                _ => COULD_NOT_RUN,
            });
        }
    };
    // Ignore a closed pipe: the exit code still tells the result.
    let _ = write!(io::stdout().lock(), "{report}");
    if report.is_bad() {
        set_interrupted(false);
        ExitCode::from(BROKEN)
    } else if report.interrupted {
        ExitCode::from(INTERRUPTED)
    } else {
        ExitCode::SUCCESS
    }
}

async fn run_to_report(args: &DemoArgs, progress: &Progress) -> Result<Report, DemoError> {
    let mut interrupts = Interrupts::new().map_err(DemoError::Signals)?;
    let outputs = Outputs::create(args)?;
    let seed = args.seed.unwrap_or_else(arbitrary);

    progress.phase("starting nodes");
    let (mut cluster, mut observer) = tokio::select! {
        started = start(args.nodes) => started?,
        _ = interrupts.next() => return Err(DemoError::Interrupted),
    };
    let attacked = attack(
        args,
        seed,
        &mut cluster,
        &mut observer,
        progress,
        &mut interrupts,
    )
    .await;
    cluster.stop().await;
    let attacked = attacked?;

    progress.phase("checking");
    let judging = tokio::task::spawn_blocking(move || attacked.judge());
    let (mut report, records, timeline) = tokio::select! {
        judged = judging => match judged {
            Ok(judged) => judged,
            Err(panic) => std::panic::resume_unwind(panic.into_panic()),
        },
        // The thread of the check cannot be cancelled, so end the process.
        _ = interrupts.next() => {
            progress.clear();
            drop(cluster);
            die_if_interrupted();
            std::process::exit(i32::from(INTERRUPTED))
        }
    };
    report.shows_table = args.latencies;
    outputs.write(&mut report, &records, &timeline, &mut cluster)?;
    Ok(report)
}

/// Starts the nodes, and waits until they all follow one leader.
async fn start(nodes: u64) -> Result<(Cluster, Observer), DemoError> {
    // The ports do not depend on the seed, so that two runs with the same seed can run at the same
    // time.
    let mut random = random::stream(arbitrary(), 0);
    let mut starts = 0;
    loop {
        starts += 1;
        let mut cluster = Cluster::start(nodes, &mut random)?;
        let mut observer = Observer::new(cluster.http_addresses());
        let Err(error) = observer.wait_agreed(&mut cluster).await else {
            return Ok((cluster, observer));
        };
        cluster.stop().await;
        let is_port_taken = matches!(&error, ObserveError::Process(ProcessError::Ended { status, .. })
            if status.code() == Some(ADDRESS_IN_USE));
        if !is_port_taken || starts == MAX_STARTS {
            return Err(error.into());
        }
    }
}

/// The records after all attacks.
struct Attacked {
    report: Report,
    recorded: Recorded,
    settled: Settled,
}

async fn attack(
    args: &DemoArgs,
    seed: u64,
    cluster: &mut Cluster,
    observer: &mut Observer,
    progress: &Progress,
    interrupts: &mut Interrupts,
) -> Result<Attacked, DemoError> {
    let clock = SystemClock::new();
    let context = Context {
        addresses: cluster.http_addresses(),
        recorder: Recorder::new(clock),
        seed,
        pause: workload::pause(args.seconds, args.nodes),
        end: End::default(),
    };
    let recorder = context.recorder.clone();
    let clients = workload::start(&context);
    let ticker = tokio::spawn(show_progress(progress.clone(), recorder.clone()));

    let mut attacks = Vec::new();
    let mut nemesis = Nemesis {
        cluster,
        observer,
        recorder: &recorder,
        plan: Plan::of(seed, args.nodes as usize),
        progress,
        seconds: args.seconds,
        attacks: &mut attacks,
    };
    let (outage, interrupted) = tokio::select! {
        ended = nemesis.run() => (ended.err().map(|error| error.to_string()), false),
        _ = interrupts.next() => (None, true),
    };
    context.end.now(clock);
    let seconds = clock.now().as_nanos() as f64 / 1e9;
    progress.phase("waiting for last answers");

    let unplanned = interrupted || outage.is_some();
    let closing = async {
        if unplanned && let Err(error) = mend(cluster, observer).await {
            tracing::warn!(%error, "cannot end all attacks");
        }
        join(clients).await;
        settle(context.addresses.clone(), &recorder).await
    };
    let settled = tokio::select! {
        settled = closing => settled,
        _ = interrupts.next() => return Err(DemoError::Interrupted),
    };
    ticker.abort();
    let requests = recorder.attempts();
    let recorded = recorder.take();
    Ok(Attacked {
        report: Report {
            version: env!("CARGO_PKG_VERSION"),
            nodes: args.nodes,
            seconds,
            seed,
            interrupted,
            requests,
            dropped: recorded.dropped,
            attacks,
            outage,
            ..Report::default()
        },
        recorded,
        settled,
    })
}

impl Attacked {
    fn judge(mut self) -> (Report, Vec<Record>, Timeline) {
        let records = history::records(&self.recorded.ops, &self.recorded.additions);
        self.report.verdicts = verdict::judge(&mut self.recorded, &records, &self.settled);
        self.report.table = table(&self.recorded.tally);
        (self.report, records, self.recorded.timeline)
    }
}

/// Waits until all clients have ended.
async fn join(mut clients: JoinSet<()>) {
    let all = async {
        while let Some(ended) = clients.join_next().await {
            if let Err(error) = ended
                && let Ok(panic) = error.try_into_panic()
            {
                std::panic::resume_unwind(panic);
            }
        }
    };
    // Clients end by themselves. The timeout is for a client that hangs.
    if tokio::time::timeout(LAST_ANSWERS * 2, all).await.is_err() {
        tracing::error!("a client did not end in time; its records are incomplete");
    }
}

async fn show_progress(progress: Progress, recorder: Recorder) {
    let mut interval = tokio::time::interval(TICK);
    loop {
        interval.tick().await;
        progress.tick(Duration::from_nanos(recorder.now()), recorder.attempts());
    }
}

/// A number that differs between runs.
fn arbitrary() -> u64 {
    let wall = SystemClock::wall().as_nanos();
    // Short, because people type the seed to repeat a run.
    (wall ^ (u64::from(std::process::id()) << 20)) % 1_000_000_000
}
