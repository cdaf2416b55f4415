//! The comparisons in the report, with what readers need to judge them.

use quorate_measure::Row;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Program {
    Compare,
    RaftCores,
    /// `quorate-compare` with the rivals that take long to build. Only [`Build::Untuned`] has them.
    LargeRivals,
    /// Starts the program `quorate` beside it. Only for [`Build::Untuned`].
    Clusters,
    /// Only for [`Build::Untuned`].
    Cells,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Build {
    /// As `cargo build --release` builds a new project.
    Untuned,
    /// With the profile `bench`.
    Tuned,
    /// Counts every allocation. Only its results about memory are used.
    Counting,
}

/// A comparison, which runs as a process of its own.
pub(crate) struct Section {
    /// For `--only`.
    pub(crate) name: &'static str,
    pub(crate) title: &'static str,
    /// How it is measured, and why each system is used as it is.
    pub(crate) about: &'static str,
    /// Why others are ahead. Shown only if they are.
    pub(crate) obstacle: &'static str,
    pub(crate) program: Program,
    /// Separated by spaces.
    pub(crate) arguments: &'static str,
    /// More arguments for `--quick`.
    pub(crate) quick: &'static str,
    pub(crate) builds: &'static [Build],
    /// `tables.md` shows the rows whose title contains one of these texts, except for those of
    /// `costs.md`.
    pub(crate) in_summary: &'static [&'static str],
    /// The rows of the quick command. A full run has them too.
    pub(crate) overview: &'static [Pick],
    /// The quick command passes these instead of `arguments`.
    pub(crate) overview_arguments: &'static [&'static str],
}

impl Section {
    /// Such a section needs Linux, and includes the systems that the user adds.
    pub(crate) fn has_clusters(&self) -> bool {
        self.program == Program::Clusters
    }

    /// Keeps only the rows of the overview, and fails if one is missing.
    pub(crate) fn keep_overview(&self, rows: &mut Vec<Row>) -> Result<(), String> {
        rows.retain(|row| self.overview.iter().any(|pick| pick.matches(row)));
        let is_missing = |pick: &&Pick| !rows.iter().any(|row| pick.matches(row));
        match self.overview.iter().find(is_missing) {
            Some(pick) => Err(format!("{} has no row {:?}", self.name, pick.title)),
            None => Ok(()),
        }
    }
}

/// A row of the overview.
pub(crate) struct Pick {
    pub(crate) group: &'static str,
    /// At most 22 characters, for the terminal.
    pub(crate) label: &'static str,
    /// The title that the program prints.
    title: &'static str,
    /// Whether the short table in `README.md` always has the row.
    pub(crate) is_headline: bool,
    /// A sentence that keeps readers from overrating the ratio.
    pub(crate) caveat: Option<&'static str>,
}

impl Pick {
    const fn new(group: &'static str, label: &'static str, title: &'static str) -> Self {
        Self {
            group,
            label,
            title,
            is_headline: false,
            caveat: None,
        }
    }

    const fn headline(mut self) -> Self {
        self.is_headline = true;
        self
    }

    const fn caveat(mut self, text: &'static str) -> Self {
        self.caveat = Some(text);
        self
    }

    /// A full run repeats titles for fat LTO, for SQLite and for the service.
    pub(crate) fn matches(&self, row: &Row) -> bool {
        let variant = row.variant().map(String::as_str);
        row.title == self.title
            && !row.is_tuned
            && matches!(variant, Some("quorate" | "quorate Member"))
    }
}

const fn member(label: &'static str, title: &'static str) -> Pick {
    Pick::new("Embedded Raft", label, title)
}

/// The values that most sections share.
const USUAL: Section = Section {
    name: "",
    title: "",
    about: "",
    obstacle: "",
    program: Program::Compare,
    arguments: "",
    quick: "--runs 3 --millis 20",
    builds: &[Build::Untuned],
    in_summary: &[""],
    overview: &[],
    overview_arguments: &[],
};

const BOTH_PROFILES: &[Build] = &[Build::Untuned, Build::Tuned];
const WITH_MEMORY: &[Build] = &[Build::Untuned, Build::Counting];

pub(crate) const CLUSTERS: &str = "clusters";
pub(crate) const FAILOVER: &str = "failover";

pub(crate) const SECTIONS: &[Section] = &[
    Section {
        name: CLUSTERS,
        title: "Clusters of three processes",
        about: "Three processes talk over TCP, and a majority fsyncs each write. Only the systems \
                of one table are comparable. Writes of 16 bytes go to 1,000 keys. Unless a row \
                names another size, values have 1,000 bytes, and go to 100,000 keys. The state is \
                in memory, except with SQLite, hiqlite and etcd. hiqlite never fsyncs its \
                database, and rebuilds it after a crash. That shortens its tails, and lengthens \
                its restart. `Node` in memory is one process without TCP or disk. The rows of \
                `Client`s have no rival. Separate `Client`s share no requests, so each write costs \
                system calls and a task; share one `Client` in a process. The processor time of a \
                call is that of all three nodes, and the flushes are those of the whole disk.",
        obstacle: "Quorate has threads of its own for Raft and for the state, and each call \
                   crosses them. `Member` also runs each write exactly once, and by default reads \
                   each snapshot back into a second state.",
        program: Program::Clusters,
        arguments: "--skip failover",
        quick: "--runs 1",
        overview: &[
            member("writes, 1 caller", "writes of 16 bytes, 1 caller").headline(),
            member("writes, 64 callers", "writes of 16 bytes, 64 callers").headline(),
            member("writes, 4,096 callers", "writes of 16 bytes, 4,096 callers"),
            member(
                "writes, batches of 256",
                "writes of 16 bytes, 16 batches of 256",
            )
            .headline(),
            member(
                "reads, 64 callers",
                "linearizable reads of 16 bytes, 64 callers",
            ),
            member("p50 at 1,000 writes/s", "p50 at 1,000 writes a second"),
            member("p99 at 1,000 writes/s", "p99 at 1,000 writes a second").headline(),
        ],
        overview_arguments: &["--overview", "--skip=failover"],
        ..USUAL
    },
    Section {
        name: FAILOVER,
        title: "Failover",
        about: "The time from the failure of a leader until another node has answered a write, \
                among three processes with TCP and fsync. A crash is `SIGKILL`, which closes the \
                leader's port. A freeze is `SIGSTOP`, which leaves the others without a sign, as a \
                dead machine does. The crashes favour Quorate, which notices the closed port while \
                the rivals wait for their timeouts. Only the freezes compare the same mechanism. \
                Quorate has its default settings, and `quorate serve` has a lock in use. The \
                rivals have their default timeouts, unless the row says otherwise. With `Groups`, \
                the gap lasts until each group that the host led has answered a write.",
        obstacle: "Only a timeout detects a frozen leader, so the system with the shorter timeouts \
                   replaces it sooner.",
        program: Program::Clusters,
        arguments: "--rows failover",
        quick: "--runs 1",
        overview: &[
            member(
                "leader process crashes",
                "gap after the leader's process crashes",
            )
            .caveat(
                "A crash favours Quorate, which notices the closed port while openraft waits for \
                 its timeouts.",
            )
            .headline(),
            member(
                "leader process freezes",
                "gap after the leader's process freezes",
            )
            .headline(),
        ],
        overview_arguments: &["--overview", "--rows=failover"],
        ..USUAL
    },
    Section {
        name: "raft-batches",
        title: "Raft core",
        about: "The time from an entry's proposal until all members have applied it. Alone, it \
                needs six messages and three writes. The cores share one thread, each has one \
                driver, and messages and disks take no time. omnipaxos stores commands in an \
                `Arc<[u8]>`, which is faster than `Vec` or `Bytes`. raft-rs keeps its log in \
                memory without a lock.",
        program: Program::RaftCores,
        arguments: "--payload 256 --batch 1,4,16,64,256 --millis 80",
        builds: BOTH_PROFILES,
        in_summary: &["of 1,", "of 64,"],
        overview: &[
            Pick::new(
                "Raft core",
                "entry, alone",
                "3 members, batches of 1, 256 bytes",
            )
            .headline(),
            Pick::new(
                "Raft core",
                "entry, batches of 64",
                "3 members, batches of 64, 256 bytes",
            )
            .headline(),
        ],
        overview_arguments: &["--payload=256", "--batch=1,64", "--runs=12", "--millis=30"],
        ..USUAL
    },
    Section {
        name: "raft-members",
        title: "Raft core with more members",
        about: "The same work in larger clusters.",
        program: Program::RaftCores,
        arguments: "--payload 256 --batch 64 --members 3,5,7 --millis 80",
        in_summary: &["5 members", "7 members"],
        ..USUAL
    },
    Section {
        name: "reads",
        title: "Linearizable reads",
        about: "The time of a read on the leader of three cores in one thread. raft-rs sees reads \
                that share a round as one read.",
        obstacle: "Quorate answers each read, also if many share a round.",
        arguments: "reads",
        builds: BOTH_PROFILES,
        ..USUAL
    },
    Section {
        name: "groups",
        title: "Idle Raft groups",
        about: "10,000 groups of three cores in one thread. Quorate's groups share their \
                heartbeats, and can sleep.",
        arguments: "groups --rounds 50",
        quick: "--rounds 10",
        builds: WITH_MEMORY,
        ..USUAL
    },
    Section {
        name: "busy-groups",
        title: "Busy Raft groups",
        about: "The time until three cores in one thread have applied a command of 256 bytes, \
                without I/O or heartbeats. 1,024 commands at a time go to random groups. Among \
                10,000 groups, each command travels alone, and misses the processor's caches. One \
                group takes all 1,024 as one batch, so compare only within a row.",
        arguments: "busy-groups",
        ..USUAL
    },
    Section {
        name: "logs",
        title: "Raft log",
        about: "The time to append an entry of 256 bytes in the temporary folder. Each batch is \
                synced, and old entries are dropped every 8 MiB. raft-engine reuses files and does \
                not compress, which is fastest for random bytes. redb has one table, and one \
                transaction per batch.",
        obstacle: "Quorate and raft-engine each make one sync for a batch, and the sync takes \
                   most of the time. Quorate also syncs a snapshot before it drops entries.",
        program: Program::LargeRivals,
        arguments: "logs --millis 300",
        ..USUAL
    },
    Section {
        name: "registers",
        title: "Paxos registers",
        about: "The time of an operation on one of 1,000 values of 256 bytes, among three members \
                in one thread. The logs are floors, and not rivals: they append one entry at a \
                fixed leader, and have no keys. Registers have no leader, so every member looks \
                the key up, and a new writer needs a second round. On a real disk, one fsync takes \
                far longer than any of these operations.",
        arguments: "registers",
        ..USUAL
    },
    Section {
        name: "transport",
        title: "Transport",
        about: "In a round, messages go to another thread and back over loopback TCP. There is no \
                rival. The floors are programs on tokio that echo on one socket, in one task, \
                without peers, lanes or bounded queues. Quorate has a connection for each \
                direction, and a round passes through six tasks. These fixed costs decide the \
                short rounds, but are a small part of a replicated write. In long rounds, the \
                CRC-32 costs most, then the lock of the queue and the ownership of each message.",
        arguments: "transport",
        quick: "--runs 5",
        ..USUAL
    },
    Section {
        name: "hybrid-clocks",
        title: "Hybrid clocks",
        about: "The wall clock stands still. Threads can always share the clocks of uhlc and \
                hlc-gen, so only the shared rows (`AtomicHybridClock`) compare like with like. The \
                others use `HybridClock`, which has one owner. With a handle each, every thread \
                has a `HybridHandle`.",
        obstacle: "A shared clock needs one atomic instruction for each stamp, in every crate.",
        arguments: "clocks --only hybrid --millis 60",
        overview: &[Pick::new(
            "Clocks",
            "shared hybrid clock",
            "hybrid clock: shared, next stamp on one thread",
        )],
        overview_arguments: &["clocks", "--only=on one thread", "--runs=12", "--millis=20"],
        builds: BOTH_PROFILES,
        ..USUAL
    },
    Section {
        name: "version-vectors",
        title: "Version vectors",
        about: "The vectors have the same actors and counters in each crate.",
        arguments: "clocks --only vector --millis 20",
        in_summary: &["16 actors: compare", "16 actors: merge"],
        overview: &[Pick::new(
            "Clocks",
            "compare vectors of 16",
            "version vectors of 16 actors: compare (Concurrent)",
        )],
        overview_arguments: &[
            "clocks",
            "--only=16 actors: compare (Concurrent)",
            "--runs=12",
            "--millis=20",
        ],
        ..USUAL
    },
    Section {
        name: "keys",
        title: "Idempotency keys in memory",
        about: "Each store holds a million keys, and none has its capacity reserved. Each request \
                begins with the bytes of a header with a UUID: Quorate parses a `Key`, and the \
                rivals build a `String`. dashmap and idempotent find their oldest keys in a queue. \
                dashmap and moka only store entries: they neither fence off slow attempts nor \
                refuse keys when memory is full. idempotent's store is a task, which runs on the \
                caller's thread here. Threads can share the rivals and Quorate's `SharedStore`. \
                Its `KeyStore` has one owner.",
        obstacle: "Cache misses take most of the time. dashmap has its entries in its table. \
                   Quorate has them behind an index, in pages that a snapshot can share, and also \
                   keeps deadlines, quotas and attempt tokens.",
        program: Program::LargeRivals,
        arguments: "keys",
        overview: &[
            Pick::new(
                "Idempotency keys",
                "run a new key",
                "run a new key from a header, and expire one",
            ),
            Pick::new(
                "Idempotency keys",
                "replay a known key",
                "replay a known key from a header",
            ),
        ],
        overview_arguments: &["keys", "--runs=12", "--millis=30"],
        quick: "--runs 1 --millis 20",
        ..USUAL
    },
    Section {
        name: "databases",
        title: "Idempotency keys and locks in databases",
        about: "One client uses private servers on this machine. PostgreSQL and etcd sync every \
                write, Redis none. Quorate and idempotent both run an HTTP request through their \
                tower layer. By hand, a key on PostgreSQL is an `insert … on conflict` and then \
                an `update` or a `select`, and a renewal is one `update` or one script. On etcd, \
                a new key is compared with its own lock, and a renewal with a transaction. A \
                keep-alive writes nothing, so it is a floor.",
        obstacle: "Quorate's stores only compare and swap, so each call sends the whole record \
                   and reads the server's clock. On PostgreSQL, it also keeps an index of expiry \
                   times, and sends SQL as text, which works behind PgBouncer. The statements by \
                   hand have no fencing and no HTTP.",
        program: Program::Cells,
        arguments: "--runs 41 --millis 30",
        quick: "--runs 3",
        ..USUAL
    },
    Section {
        name: "checkers",
        title: "Linearizability checkers",
        about: "The time per operation, for a register with four concurrent clients. Quorate also \
                returns a valid order or a minimal violation. stateright needs exponential time, \
                so it gets only the smallest histories. Porcupine is a stronger rival, but is \
                written in Go, and is measured separately.",
        obstacle: "Quorate also shrinks a violation to the few operations that cause it.",
        arguments: "histories --runs 6 --millis 40",
        builds: BOTH_PROFILES,
        in_summary: &["16 operations", "1000 operations, 3 values", "Jepsen"],
        ..USUAL
    },
    Section {
        name: "isolation",
        title: "Isolation checkers",
        about: "Processor time and peak memory for each of 100,000 transactions, which 16 clients \
                ran on lists. Quorate judges 30 promises, and adya only strict serializability.",
        obstacle: "Half of Quorate's memory is the schedule of its search for an order. A quarter \
                   is the graph of dependencies.",
        arguments: "isolation --runs 6",
        quick: "--runs 1",
        builds: WITH_MEMORY,
        ..USUAL
    },
];
