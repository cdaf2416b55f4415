//! The comparisons in the report, with what readers need to judge them.

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Program {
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
pub(super) enum Build {
    /// As `cargo build --release` builds a new project.
    Untuned,
    /// With the profile `bench`.
    Tuned,
    /// Counts every allocation. Only its results about memory are used.
    Counting,
}

/// A comparison, which runs as a process of its own.
pub(super) struct Section {
    /// For `--only`.
    pub(super) name: &'static str,
    pub(super) title: &'static str,
    /// How it is measured, and why each system is used as it is.
    pub(super) about: &'static str,
    /// Why others are ahead. Shown only if they are.
    pub(super) obstacle: &'static str,
    pub(super) program: Program,
    /// Separated by spaces.
    pub(super) arguments: &'static str,
    /// More arguments for `--quick`.
    pub(super) quick: &'static str,
    pub(super) builds: &'static [Build],
    /// `tables.md` shows the rows whose title contains one of these texts, except for those of
    /// `costs.md`.
    pub(super) in_summary: &'static [&'static str],
    pub(super) drawing: Option<Drawing>,
}

/// The curves of a section.
pub(super) struct Drawing {
    pub(super) file: &'static str,
    /// What changes along the curves.
    pub(super) axis: &'static str,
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
    drawing: None,
};

const BOTH_PROFILES: &[Build] = &[Build::Untuned, Build::Tuned];
const WITH_MEMORY: &[Build] = &[Build::Untuned, Build::Counting];

pub(super) const CLUSTERS: &str = "clusters";

pub(super) const SECTIONS: &[Section] = &[
    Section {
        name: CLUSTERS,
        title: "Clusters of three processes",
        about: "Three processes talk over TCP, and a majority fsyncs each write. Only the systems \
                of one table are comparable. The state has 100,000 values of 1,000 bytes, in \
                memory except with SQLite, hiqlite and etcd. Writes of 16 bytes go to 1,000 keys. \
                `Node` in memory is one process without TCP or disk. A leader with its state on \
                disk waits for that disk, so a hang pauses it longer. Our SQLite has smaller \
                checkpoints than hiqlite's. `benches/DETAILS.md` has the settings, processor times \
                and flushes.",
        obstacle: "Quorate has threads of its own for Raft and for the state, and each call \
                   crosses them. `Member` also runs each write exactly once, and by default reads \
                   each snapshot back into a second state.",
        program: Program::Clusters,
        quick: "--runs 1",
        in_summary: &["writes", "reads", "memory", "gap"],
        drawing: Some(Drawing {
            file: "latency.svg",
            axis: "p99 of the latency against the writes per second",
        }),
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
                10,000 groups, each command travels alone, and misses the processor's caches.",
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
                in one thread. The logs append one entry at their leader.",
        obstacle: "A log appends once. Registers have no leader, so every member looks the key \
                   up, and a new writer needs a second round.",
        arguments: "registers",
        ..USUAL
    },
    Section {
        name: "transport",
        title: "Transport",
        about: "In a round, messages go to another thread and back over loopback TCP. The rivals \
                are echo programs on tokio. The floors echo raw bytes.",
        obstacle: "The echo programs answer on the same socket and in the same task. Quorate has \
                   a connection for each direction, and a round passes through six tasks. These \
                   fixed costs decide the short rounds. In long rounds, the CRC-32 costs most, \
                   then the lock of the queue and the ownership of each message.",
        arguments: "transport",
        quick: "--runs 5",
        ..USUAL
    },
    Section {
        name: "hybrid-clocks",
        title: "Hybrid clocks",
        about: "The wall clock stands still. Threads can always share the clocks of uhlc and \
                hlc-gen, so only the shared rows (`AtomicHybridClock`) compare like with like. The \
                others use `HybridClock`, which has one owner. The last column gives each thread a \
                `HybridHandle`.",
        obstacle: "A shared clock needs one atomic instruction for each stamp, in every crate.",
        arguments: "clocks --only hybrid --millis 60",
        builds: BOTH_PROFILES,
        ..USUAL
    },
    Section {
        name: "version-vectors",
        title: "Version vectors",
        about: "The vectors have the same actors and counters in each crate.",
        arguments: "clocks --only vector --millis 20",
        in_summary: &["16 actors: compare", "16 actors: merge"],
        ..USUAL
    },
    Section {
        name: "keys",
        title: "Idempotency keys in memory",
        about: "Each store holds a million keys. dashmap and moka only store entries: they \
                neither fence off slow attempts nor refuse keys when memory is full. idempotent's \
                store is a task, which runs on the caller's thread here.",
        obstacle: "Cache misses take most of the time. dashmap has its entries in its table. \
                   Quorate has them behind an index, in pages that a snapshot can share, and also \
                   keeps deadlines, quotas and attempt tokens.",
        program: Program::LargeRivals,
        arguments: "keys --runs 3",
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
                the rival is its own lock or keep-alive.",
        obstacle: "Quorate's stores only compare and swap, so each call sends the whole record \
                   and reads the server's clock. On PostgreSQL, it also keeps an index of expiry \
                   times, and sends SQL as text, which works behind PgBouncer. The statements by \
                   hand have no fencing and no HTTP, and etcd's keep-alive writes nothing to the \
                   disk.",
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
                so it gets only the smallest histories. `benches/DETAILS.md` has a stronger rival, \
                Porcupine.",
        obstacle: "Quorate also shrinks a violation to the few operations that cause it.",
        arguments: "histories --runs 5 --millis 40",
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
        arguments: "isolation --runs 3",
        quick: "--runs 1",
        builds: WITH_MEMORY,
        ..USUAL
    },
];
