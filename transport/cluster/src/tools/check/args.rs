use std::path::PathBuf;

use clap::{Args, ValueEnum};
use quorate_consistency::isolation::Promise;

/// The options of `quorate check`.
#[derive(Args, Clone, Debug)]
pub(crate) struct CheckArgs {
    /// The kind of the recorded object, to check whether it is linearizable. Without it, the files
    /// hold transactions, and the command says which isolation the database kept. Jepsen's events
    /// with a :key, or with the :value [key value], have an independent object for each key.
    /// Each request must name its key: a read has [key nil].
    #[arg(long, value_enum)]
    pub(crate) model: Option<Model>,
    /// What the transactions must keep, such as snapshot-isolation, serializable, causal or
    /// strict-serializable. The names of Elle work, too. Put strong-session- before a level to
    /// demand the order of each process, or strong- to demand the order in real time. REPEATABLE
    /// READ is snapshot-isolation in PostgreSQL, and read-committed in MySQL. A failure names the
    /// strongest level that holds.
    #[arg(
        long,
        value_name = "LEVEL",
        default_value = "serializable",
        conflicts_with = "model"
    )]
    pub(crate) expect: Promise,
    /// Check eventual consistency in place of linearizability, with --model set or counter. Let the
    /// replicas converge, read each once more, and mark these reads with "final":true, or in EDN
    /// with :final? true. In a file without marks, the last read of each client is final, if it
    /// began after the last update of any key. The final reads must all be answered, agree, and
    /// contain every acknowledged update and nothing else. An update without an answer may or may
    /// not count. An element that was both added and removed may be present or absent.
    #[arg(long, requires = "model", conflicts_with_all = ["expect", "html"])]
    pub(crate) eventual: bool,
    /// The format of the files. Detected for each file by default.
    #[arg(long, value_enum)]
    pub(crate) format: Option<HistoryFormat>,
    /// The initial value of each register, counter or key, as the file writes it. By default there
    /// is none. A read of nil found no value. In transactions, only registers have this value:
    /// lists, sets and counters begin empty. If a transaction writes it again, some levels may stay
    /// undecided.
    #[arg(long, value_name = "VALUE")]
    pub(crate) initial: Option<String>,
    /// What revision 0 means in the store, with --model kv. By default, the history must show the
    /// meaning. If it does not, and the verdict depends on the meaning, it stays undecided.
    #[arg(long, value_enum, value_name = "MEANING", requires = "model")]
    pub(super) revision_zero: Option<RevisionZero>,
    /// The time limit for each history, in seconds, from opening its file to the report.
    #[arg(long, value_name = "S", default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub(crate) seconds: u64,
    /// The memory limit of the process for each history, in MiB. The process may always grow by 32
    /// MiB, so a lower limit stops the search earlier than the process. By default, a history takes
    /// the memory that it needs, and a search at most 1024 MiB more.
    #[arg(long = "memory", value_name = "MIB", value_parser = clap::value_parser!(u64).range(1..=1 << 20))]
    pub(crate) memory_mib: Option<u64>,
    /// Print a JSON object for each history, with the evidence: a valid order of the operations, or
    /// the whole proof of the violation. Operations are numbered from 0 in the order of the file.
    /// A drain appears once for each value that it took, and once for its end.
    #[arg(long)]
    pub(crate) json: bool,
    /// Draw the history and the evidence on an HTML page. Takes one history.
    #[arg(long, value_name = "FILE")]
    pub(crate) html: Option<PathBuf>,
    /// The histories. Each is checked separately. - is standard input.
    #[arg(required = true, value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,
}

impl CheckArgs {
    /// The value of `--initial`. Files write "no value" as nil or null.
    pub(super) fn initial_value(&self) -> Option<&str> {
        let initial = self.initial.as_deref();
        initial.filter(|value| !["nil", "null"].contains(value))
    }
}

/// What revision 0 means in a key-value store.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub(super) enum RevisionZero {
    /// A condition on revision 0 holds if the key has no value, as in etcd and Consul.
    Absent,
    /// The first value of a key has revision 0, as in ZooKeeper.
    First,
    /// A condition on revision 0 never holds, as in Quorate's service.
    Never,
}

/// The format of a recorded history.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub(crate) enum HistoryFormat {
    /// JSON lines, as `quorate demo --history FILE` writes them.
    Json,
    /// The log of a Jepsen test, or its history.txt.
    JepsenLog,
    /// EDN of Jepsen, Knossos and Elle, the logs of Porcupine's key-value tests, or the same events
    /// in JSON.
    Edn,
    /// Transactions of AWDIT.
    Awdit,
    /// Transactions of Plume, PolySI and Cobra.
    Plume,
}

/// The kind of a recorded object.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub(crate) enum Model {
    /// One register: read, write, compare-and-set.
    Register,
    /// A map of keys to values: get, put, delete, compare-and-set.
    Kv,
    /// Registers that transactions read and write together.
    MultiRegister,
    /// A map of keys to strings: get, put, append.
    Strings,
    /// A number: read, add.
    Counter,
    /// A set: add, remove, contains, read all.
    Set,
    /// A queue, first in first out: enqueue, dequeue, peek, length, and Jepsen's drain.
    Queue,
    /// A stack, last in first out: push, pop, peek, length.
    Stack,
    /// A queue of numbers, smallest first: insert, delete the smallest, peek, length.
    PriorityQueue,
    /// A lock: acquire, release.
    Mutex,
    /// A lease with fencing tokens, and the resource that it protects: acquire, renew, release,
    /// write, read.
    Lease,
}
