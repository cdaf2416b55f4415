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
    /// `tables.md` shows the rows whose title contains one of these texts.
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

pub(super) const SECTIONS: &[Section] = &[
    Section {
        name: "clusters",
        title: "Clusters of three processes",
        about: "Three processes on this machine talk over TCP, and a majority fsyncs each write \
                before its answer. The state has 100,000 values of 1,000 bytes. The systems of one \
                table take turns, and only they can be compared with each other. \
                The callers of a library are tasks in the leader's process. A latency \
                counts from when its call was due. The figures are over all runs together, \
                because a median would hide the runs with a snapshot. The clusters with a round \
                trip of 20 ms begin empty. `benches/DETAILS.md` has the settings of each system.",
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
        about: "The time of an entry, from its proposal until all members have applied it. The \
                cores share one thread, and messages and disks take no time. omnipaxos stores \
                commands in an `Arc<[u8]>`, which is faster than `Vec` or `Bytes`. raft-rs keeps \
                its log in memory without a lock. Each core has one driver in this program, as in \
                yours. An entry alone needs six messages and three writes. No single function \
                takes a large part of that time.",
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
        about: "The time of a command of 256 bytes, until all three cores of its group have \
                applied it. 1,024 commands at a time go to random groups. The cores share one \
                thread, messages and disks take no time, and there are no heartbeats. Among \
                10,000 groups, each command travels alone, and its group is in no cache of the \
                processor.",
        arguments: "busy-groups",
        ..USUAL
    },
    Section {
        name: "logs",
        title: "Raft log",
        about: "The time to append an entry of 256 bytes to a log in the temporary folder. Each \
                batch is synced, and every 8 MiB the old entries are dropped. raft-engine reuses \
                its files and does not compress, which is fastest for random bytes. redb has one \
                table, and one transaction for each batch.",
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
        about: "The time of a round, in which messages go to another thread and back over \
                loopback TCP. The rivals are echo programs on plain tokio. The floors echo raw \
                bytes and know no messages.",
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
        about: "The wall clock stands still, so that only the hybrid clock is measured. The \
                clocks of uhlc and hlc-gen can always be shared by threads. Quorate has \
                `HybridClock` for one owner, `AtomicHybridClock` to share, and a `HybridHandle` \
                for each thread. Only the rows that say shared compare like with like. The other \
                rows set `HybridClock` against clocks that pay for sharing.",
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
        about: "The time for each operation of a history of a register with four concurrent \
                clients. Quorate also returns a valid order or a minimal violation. stateright \
                needs exponential time, so it gets only the smallest histories. \
                These Rust crates are weak rivals. For Porcupine, which is written in Go, see \
                `benches/DETAILS.md`.",
        obstacle: "Quorate also shrinks a violation to the few operations that cause it.",
        arguments: "histories --runs 5 --millis 40",
        builds: BOTH_PROFILES,
        in_summary: &["16 operations", "1000 operations, 3 values", "Jepsen"],
        ..USUAL
    },
    Section {
        name: "isolation",
        title: "Isolation checkers",
        about: "The processor time and the peak memory for each of 100,000 transactions, which 16 \
                clients ran on lists. Quorate judges 30 promises. adya judges the one that it is \
                asked for, here strict serializability.",
        obstacle: "Half of Quorate's memory is the schedule of its search for an order. A quarter \
                   is the graph of dependencies.",
        arguments: "isolation --runs 3",
        quick: "--runs 1",
        builds: WITH_MEMORY,
        ..USUAL
    },
];
