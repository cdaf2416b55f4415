//! How fast clients write to three nodes of `quorate serve`, and to three of etcd.
//!
//! All nodes run on this machine and sync every write. Clients talk to the leader, and each has one
//! write at a time. They use the fastest protocol of each service: HTTP/1.1 for Quorate, gRPC for
//! etcd.

mod client;
mod cluster;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use hdrhistogram::Histogram;
use quorate_clocks::SplitMix64;
use tokio::runtime::Builder;

use crate::exit_with;
use crate::measure::Summary;
use crate::output::{Output, Row};
use client::Client;
use cluster::Cluster;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Clients that write at the same time; one table for each value
    #[arg(long, value_delimiter = ',', default_values_t = [1, 64, 256])]
    clients: Vec<u64>,
    /// Keys that are written first, and then again at random; new clusters for each value
    #[arg(long, value_delimiter = ',', default_values_t = [1_000, 1_000_000])]
    keys: Vec<u64>,
    /// Size of each value
    #[arg(long, default_value_t = 256)]
    bytes: usize,
    /// Runs of each system
    #[arg(long, default_value_t = 7)]
    runs: usize,
    /// Duration of each run
    #[arg(long, default_value_t = 2)]
    seconds: u64,
    /// The program `quorate`. Default: beside this one, after
    /// `cargo build --profile bench -p quorate`
    #[arg(long, value_name = "FILE")]
    quorate: Option<PathBuf>,
    /// The program `etcd`, from Debian's package etcd-server
    #[arg(long, value_name = "FILE", default_value = "etcd")]
    etcd: PathBuf,
    /// Measure only Quorate, for a profiler
    #[arg(long)]
    alone: bool,
    #[command(flatten)]
    output: Output,
}

/// A service to measure.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Service {
    Quorate,
    Etcd,
}

/// The writes of one system.
struct Writes {
    per_second: Vec<f64>,
    micros: Histogram<u64>,
    /// What the nodes have used for them.
    processor_time: Duration,
}

pub(crate) fn report(arguments: &Arguments) {
    arguments.output.explain(&format!(
        "Clients write values of {} bytes to three nodes on this machine, which sync every write.\n\
         Each system has {} runs of {} s, in turn. The rate is the median of the runs, the latencies are those of all writes,\n\
         and their range is p50 to p99.\n\
         The processor time is what all nodes need for a write. The memory is the sum of their resident peaks since the start.",
        arguments.bytes, arguments.runs, arguments.seconds
    ));
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.unwrap_or_else(|error| exit_with(&error.to_string()));
    for &keys in &arguments.keys {
        if let Err(error) = runtime.block_on(compare(arguments, keys)) {
            exit_with(&error);
        }
    }
}

async fn compare(arguments: &Arguments, keys: u64) -> Result<(), String> {
    let beside = || std::env::current_exe().map(|this| this.with_file_name("quorate"));
    let quorate = match &arguments.quorate {
        Some(program) => program.clone(),
        None => beside().map_err(|error| error.to_string())?,
    };
    let mut clusters = vec![Cluster::start(Service::Quorate, &quorate).await?];
    if !arguments.alone {
        clusters.push(Cluster::start(Service::Etcd, &arguments.etcd).await?);
    }
    let value = vec![b'x'; arguments.bytes];
    for cluster in &clusters {
        fill(cluster, keys, &value).await?;
    }
    for &clients in &arguments.clients {
        let mut measured = Vec::new();
        for _ in &clusters {
            measured.push(Writes::none()?);
        }
        for run in 0..arguments.runs {
            for (cluster, writes) in clusters.iter().zip(&mut measured) {
                let mut clients = connect(cluster, clients).await?;
                let span = Duration::from_secs(arguments.seconds);
                let seed = run as u64 + 1;
                let before = cluster.processor_time()?;
                writes
                    .measure(&mut clients, keys, &value, span, seed)
                    .await?;
                writes.processor_time += cluster.processor_time()? - before;
            }
        }
        show(arguments.output, keys, clients, &clusters, measured)?;
    }
    Ok(())
}

async fn connect(cluster: &Cluster, clients: u64) -> Result<Vec<Client>, String> {
    let address = cluster.leader().await?;
    let clients = (0..clients).map(|_| Client::connect(cluster.service(), address));
    join_all(clients).await.into_iter().collect()
}

/// Writes every key once.
async fn fill(cluster: &Cluster, keys: u64, value: &[u8]) -> Result<(), String> {
    const CLIENTS: u64 = 256;
    let writers = connect(cluster, CLIENTS).await?;
    let writers = (0..).zip(writers).map(async |(first, mut client)| {
        for key in (first..keys).step_by(CLIENTS as usize) {
            client.put(key, value).await?;
        }
        Ok(())
    });
    join_all(writers).await.into_iter().collect()
}

impl Writes {
    fn none() -> Result<Self, String> {
        Ok(Self {
            per_second: Vec::new(),
            processor_time: Duration::ZERO,
            // Up to a minute.
            micros: Histogram::new_with_max(60_000_000, 3).map_err(|error| error.to_string())?,
        })
    }

    async fn measure(
        &mut self,
        clients: &mut [Client],
        keys: u64,
        value: &[u8],
        span: Duration,
        seed: u64,
    ) -> Result<(), String> {
        let started = Instant::now();
        let writers = (1..).zip(clients).map(async |(number, client)| {
            let mut random = SplitMix64::new(seed << 32 | number);
            let mut micros = Vec::new();
            while started.elapsed() < span {
                let sent = Instant::now();
                client.put(random.below(keys), value).await?;
                micros.push(sent.elapsed().as_micros() as u64);
            }
            Ok(micros)
        });
        let micros: Result<Vec<_>, String> = join_all(writers).await.into_iter().collect();
        let elapsed = started.elapsed().as_secs_f64();
        let micros = micros?.concat();
        self.per_second.push(micros.len() as f64 / elapsed);
        for micros in micros {
            self.micros.saturating_record(micros);
        }
        Ok(())
    }
}

fn show(
    output: Output,
    keys: u64,
    clients: u64,
    clusters: &[Cluster],
    measured: Vec<Writes>,
) -> Result<(), String> {
    let plural = if clients == 1 { "" } else { "s" };
    let what = format!("{clients} client{plural}, {keys} keys");
    let mut rates = Vec::new();
    let mut latencies = Vec::new();
    let mut processor = Vec::new();
    let mut memory = Vec::new();
    for (cluster, writes) in clusters.iter().zip(measured) {
        let name = format!("{:?}", cluster.service()).to_lowercase();
        let millis = |quantile| writes.micros.value_at_quantile(quantile) as f64 / 1e3;
        latencies.push(Summary {
            name: name.clone(),
            median: millis(0.9),
            min: millis(0.5),
            max: millis(0.99),
        });
        let micros = writes.processor_time.as_secs_f64() * 1e6 / writes.micros.len() as f64;
        processor.push(Summary::exact(&name, micros));
        memory.push(Summary::exact(&name, (cluster.peak_memory()? >> 20) as f64));
        rates.push(Summary::of(&name, writes.per_second));
    }
    output.show(&Row {
        is_rate: true,
        ..Row::new(format!("{what}: writes"), "per second", rates)
    });
    let latency = format!("{what}: p90 of the latency");
    output.show(&Row::new(latency, "ms", latencies));
    let processor_time = format!("{what}: processor time of a write");
    output.show(&Row::new(processor_time, "µs", processor));
    output.show(&Row::new(format!("{what}: peak memory"), "MB", memory));
    Ok(())
}
