//! The table from which the types and the data of the models are generated.

/// Passes the table to another macro.
///
/// `above` lists the directly implied models, and `so` those that follow from them. Both are
/// written out because each needs a trait impl. Tests check that they are complete.
///
/// The implications are those of Elle's `consistency_model.clj`, and these:
///
/// - Each strong model implies the plain one.
/// - Strong session serializability implies sequential consistency: take transactions of one
///   operation.
/// - Linearizability implies real-time causal (Mahajan et al., 2011) and bounded staleness.
/// - Forward consistent view implies cursor stability: it prevents every cycle with a single
///   anti-dependency (Adya, 1999).
///
/// Availability is that of Bailis et al. (2013, "Highly Available Transactions", figure 2). For
/// models without an entry there:
///
/// - A model that prevents lost updates is unavailable (their section 5.2).
/// - Prefix is unavailable: each side of a partition would see its own write and not the other's,
///   which no single order allows.
/// - Monotonic snapshot read counts as unavailable, because no store is known that provides it in a
///   partition.
macro_rules! for_each_model {
    ($callback:ident) => {
        $callback! {
            StrictSerializable {
                name "strict-serializable"
                available Unavailable
                buys "Transactions happen one at a time, in an order that agrees with real time"
                costs "a round to a majority per transaction, and waiting or aborting on conflict"
                forbids "every anomaly"
                allows "only what a single machine can do"
                source "Papadimitriou 1979; Herlihy and Wing 1990"
                above [StrongSnapshotIsolation StrongSessionSerializable Linearizable]
                so [
                    Serializable ViewSerializable RepeatableRead CursorStability SnapshotIsolation
                    ForwardConsistentView MonotonicSnapshotRead ParallelSnapshotIsolation Prefix
                    TransactionalCausal UpdateAtomic ReadAtomic MonotonicAtomicView ReadCommitted
                    ReadUncommitted Sequential RealTimeCausal BoundedStaleness Causal Pram
                    WritesFollowReads MonotonicReads MonotonicWrites ReadYourWrites Eventual
                ]
            }
            StrongSnapshotIsolation {
                name "strong-snapshot-isolation"
                available Unavailable
                buys "A transaction reads the newest snapshot at its start"
                costs "a timestamp that all sites agree on, and an abort if two transactions write the same key"
                forbids "stale snapshots, lost updates"
                allows "write skew"
                source "Daudjee and Salem 2006"
                above [SnapshotIsolation]
                so [
                    CursorStability ForwardConsistentView MonotonicSnapshotRead
                    ParallelSnapshotIsolation Prefix TransactionalCausal UpdateAtomic ReadAtomic
                    MonotonicAtomicView ReadCommitted ReadUncommitted Eventual
                ]
            }
            StrongSessionSerializable {
                name "strong-session-serializable"
                available Unavailable
                buys "Transactions happen one at a time, and those of a session in its order"
                costs "a token per session, and the costs of serializability"
                forbids "going back in time within a session"
                allows "reads that miss other sessions' newest transactions"
                source "Daudjee and Salem 2004"
                above [Serializable Sequential]
                so [
                    ViewSerializable RepeatableRead CursorStability SnapshotIsolation
                    ForwardConsistentView MonotonicSnapshotRead ParallelSnapshotIsolation Prefix
                    TransactionalCausal UpdateAtomic ReadAtomic MonotonicAtomicView ReadCommitted
                    ReadUncommitted Causal Pram WritesFollowReads MonotonicReads MonotonicWrites
                    ReadYourWrites Eventual
                ]
            }
            Serializable {
                name "serializable"
                available Unavailable
                buys "Transactions happen one at a time, in some order"
                costs "locks or validation across all keys of a transaction"
                forbids "write skew, lost updates, phantoms"
                allows "an order that contradicts real time, so reads of old data"
                source "Papadimitriou 1979; Adya 1999 (PL-3)"
                above [RepeatableRead SnapshotIsolation ViewSerializable]
                so [
                    CursorStability ForwardConsistentView MonotonicSnapshotRead
                    ParallelSnapshotIsolation Prefix TransactionalCausal UpdateAtomic ReadAtomic
                    MonotonicAtomicView ReadCommitted ReadUncommitted Eventual
                ]
            }
            ViewSerializable {
                name "view-serializable"
                available Unavailable
                buys "Transactions read the same as if they had happened one at a time, in some order"
                costs "as much as serializability; checking it is NP-complete"
                forbids "reads that no order explains"
                allows "blind writes that conflict in cycles"
                source "Papadimitriou 1979; Yannakakis 1984"
                above [Eventual]
                so []
            }
            RepeatableRead {
                name "repeatable-read"
                available Unavailable
                buys "Rows that a transaction has read do not change until it ends"
                costs "long read locks on rows, or validation of them"
                forbids "lost updates, fuzzy reads, write skew on rows"
                allows "phantoms"
                source "Adya 1999 (PL-2.99)"
                above [CursorStability MonotonicAtomicView]
                so [ReadCommitted ReadUncommitted Eventual]
            }
            CursorStability {
                name "cursor-stability"
                available Unavailable
                buys "A row does not change between a cursor's read and its write"
                costs "a lock on the row under the cursor"
                forbids "lost updates through a cursor"
                allows "fuzzy reads, write skew"
                source "Berenson et al. 1995; Adya 1999 (PL-CS)"
                above [ReadCommitted]
                so [ReadUncommitted Eventual]
            }
            SnapshotIsolation {
                name "snapshot-isolation"
                available Unavailable
                buys "A transaction reads one snapshot, and aborts if a concurrent one has written the same key"
                costs "versions, a timestamp that orders commits, aborts"
                forbids "lost updates, fractured reads, long forks"
                allows "write skew; a snapshot that is old"
                source "Berenson et al. 1995; Cerone et al. 2015"
                above [ForwardConsistentView MonotonicSnapshotRead ParallelSnapshotIsolation Prefix]
                so [
                    MonotonicAtomicView CursorStability TransactionalCausal UpdateAtomic ReadAtomic ReadCommitted
                    ReadUncommitted Eventual
                ]
            }
            ForwardConsistentView {
                name "forward-consistent-view"
                available Unavailable
                buys "A transaction reads a consistent state, which can include commits after its start"
                costs "checks that no dependency is missed"
                forbids "missed effects, lost updates"
                allows "write skew, reads of data that was committed after the start"
                source "Adya 1999 (PL-FCV)"
                above [CursorStability]
                so [ReadCommitted ReadUncommitted Eventual]
            }
            MonotonicSnapshotRead {
                name "monotonic-snapshot-read"
                available Unavailable
                buys "Each statement reads a snapshot that is at least as new as the previous one"
                costs "versions, and an order of commits"
                forbids "statements that see half a transaction"
                allows "two statements that see different snapshots"
                source "Adya 1999 (PL-MSR)"
                above [ReadCommitted]
                so [ReadUncommitted Eventual]
            }
            ParallelSnapshotIsolation {
                name "parallel-snapshot-isolation"
                available Unavailable
                buys "Snapshot isolation in each site, causal order between sites"
                costs "a preferred site or a vote for each written key"
                forbids "lost updates, fractured reads"
                allows "long forks: two sites that see two writes in opposite orders"
                source "Sovran et al. 2011"
                above [TransactionalCausal UpdateAtomic]
                so [ReadAtomic MonotonicAtomicView ReadCommitted ReadUncommitted Eventual]
            }
            Prefix {
                name "prefix"
                available Unavailable
                buys "Every transaction reads a prefix of one order of all transactions"
                costs "one order of all commits"
                forbids "long forks, fractured reads"
                allows "lost updates"
                source "Burckhardt et al. 2015; Cerone et al. 2015"
                above [TransactionalCausal]
                so [ReadAtomic MonotonicAtomicView ReadCommitted ReadUncommitted Eventual]
            }
            TransactionalCausal {
                name "transactional-causal"
                available Sticky
                buys "A transaction sees all writes of another or none, and with them everything that they depend on"
                costs "dependencies sent with the data, and a client that stays with its replica"
                forbids "effects without their causes, fractured reads"
                allows "lost updates, long forks"
                source "Cerone et al. 2015"
                above [ReadAtomic]
                so [MonotonicAtomicView ReadCommitted ReadUncommitted Eventual]
            }
            UpdateAtomic {
                name "update-atomic"
                available Unavailable
                buys "Like read atomic, and a transaction aborts if a concurrent one has written the same key"
                costs "a vote for each written key"
                forbids "lost updates, fractured reads"
                allows "effects without their causes"
                source "Cerone et al. 2015"
                above [ReadAtomic]
                so [MonotonicAtomicView ReadCommitted ReadUncommitted Eventual]
            }
            ReadAtomic {
                name "read-atomic"
                available Total
                buys "A transaction sees all writes of another or none"
                costs "a list of the other keys with each write"
                forbids "fractured reads"
                allows "lost updates, effects without their causes"
                source "Bailis et al. 2014 (RAMP)"
                above [MonotonicAtomicView]
                so [ReadCommitted ReadUncommitted Eventual]
            }
            MonotonicAtomicView {
                name "monotonic-atomic-view"
                available Total
                buys "After one write of a transaction was seen, its other writes are seen too"
                costs "a list of the other keys with each write"
                forbids "reads that miss writes of a transaction that was seen before"
                allows "fuzzy reads, lost updates"
                source "Bailis et al. 2013 (HAT)"
                above [ReadCommitted]
                so [ReadUncommitted Eventual]
            }
            ReadCommitted {
                name "read-committed"
                available Total
                buys "Transactions read only committed data"
                costs "writes kept aside until commit"
                forbids "dirty reads"
                allows "fuzzy reads, fractured reads, lost updates"
                source "Berenson et al. 1995; Adya 1999 (PL-2)"
                above [ReadUncommitted]
                so [Eventual]
            }
            ReadUncommitted {
                name "read-uncommitted"
                available Total
                buys "The writes of two transactions do not mix"
                costs "timestamps that order the writes"
                forbids "dirty writes"
                allows "dirty reads"
                source "Berenson et al. 1995; Adya 1999 (PL-1)"
                above [Eventual]
                so []
            }
            Linearizable {
                name "linearizable"
                available Unavailable
                buys "Each operation takes effect at one moment between its call and its answer"
                costs "a round to a majority, or a lease and trust in clocks"
                forbids "stale reads, new values that turn old again"
                allows "other orders of concurrent operations"
                source "Herlihy and Wing 1990"
                above [Sequential RealTimeCausal BoundedStaleness]
                so [
                    Causal Pram WritesFollowReads MonotonicReads MonotonicWrites ReadYourWrites
                    Eventual
                ]
            }
            Sequential {
                name "sequential"
                available Unavailable
                buys "All operations are in one order, which keeps the order of each client"
                costs "one order of all writes; a read waits for its own client's writes"
                forbids "clients that disagree on the order of writes"
                allows "reads as old as the client's last operation"
                source "Lamport 1979"
                above [Causal]
                so [Pram WritesFollowReads MonotonicReads MonotonicWrites ReadYourWrites Eventual]
            }
            RealTimeCausal {
                name "real-time-causal"
                available Sticky
                buys "Causal, and an operation is never ordered before one that had ended when it began"
                costs "dependencies sent with the data, and a client that stays with its replica"
                forbids "an order that contradicts real time"
                allows "concurrent writes seen in different orders"
                source "Mahajan et al. 2011"
                above [Causal]
                so [Pram WritesFollowReads MonotonicReads MonotonicWrites ReadYourWrites Eventual]
            }
            BoundedStaleness {
                name "bounded-staleness"
                available Unavailable
                buys "A read shows every write that was acknowledged longer ago than the bound"
                costs "messages from the leader, at shorter intervals than the bound"
                forbids "answers older than the bound"
                allows "going back in time, within the bound"
                source "Terry et al. 2013; Golab et al. 2011"
                above [Eventual]
                so []
            }
            Causal {
                name "causal"
                available Sticky
                buys "Everybody sees an operation only after the operations that it depends on"
                costs "dependencies sent with the data, and a client that stays with its replica"
                forbids "an answer seen before its question"
                allows "concurrent writes seen in different orders, unbounded lag"
                source "Ahamad et al. 1995"
                above [WritesFollowReads Pram]
                so [MonotonicReads MonotonicWrites ReadYourWrites Eventual]
            }
            Pram {
                name "pram"
                available Sticky
                buys "Everybody sees the writes of a client in the order in which it made them"
                costs "links between replicas that keep the order, and a client that stays with its replica"
                forbids "one client's writes out of order"
                allows "writes of two clients out of their causal order"
                source "Lipton and Sandberg 1988"
                above [MonotonicReads MonotonicWrites ReadYourWrites]
                so [Eventual]
            }
            WritesFollowReads {
                name "writes-follow-reads"
                available Total
                buys "Everybody sees a write only after the writes that its session had read before"
                costs "dependencies sent with each write"
                forbids "an answer seen before its question"
                allows "reads that miss the session's own writes"
                source "Terry et al. 1994"
                above [Eventual]
                so []
            }
            MonotonicReads {
                name "monotonic-reads"
                available Total
                buys "A session never reads an older state than before"
                costs "a token, or reads from a state that every replica has"
                forbids "a value that turns old again"
                allows "reads that miss the session's own writes"
                source "Terry et al. 1994"
                above [Eventual]
                so []
            }
            MonotonicWrites {
                name "monotonic-writes"
                available Total
                buys "The writes of a session take effect in their order"
                costs "dependencies sent with each write"
                forbids "a second write without the first"
                allows "reads that miss the session's own writes"
                source "Terry et al. 1994"
                above [Eventual]
                so []
            }
            ReadYourWrites {
                name "read-your-writes"
                available Sticky
                buys "A session sees its own writes"
                costs "a token, and a replica that has the write"
                forbids "reads that miss the session's own writes"
                allows "reads that go back to older writes of others"
                source "Terry et al. 1994"
                above [Eventual]
                so []
            }
            Eventual {
                name "eventual"
                available Total
                buys "Reads show only values that were written, and every write becomes visible in the end"
                costs "nothing"
                forbids "values that nobody wrote"
                allows "old values, for any time, in any order"
                source "Terry et al. 1995; Vogels 2009"
                above []
                so []
            }
        }
    };
}

pub(super) use for_each_model;
