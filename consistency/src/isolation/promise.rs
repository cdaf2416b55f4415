//! The promises that a database can make about transactions.

use alloc::string::String;
use core::fmt;
use core::str::FromStr;

use thiserror::Error;

/// How far transactions are kept apart, from the weakest to the strongest.
///
/// Each isolation implies all before it, except that [`ParallelSnapshot`](Self::ParallelSnapshot)
/// does not imply [`Prefix`](Self::Prefix).
///
/// ```
/// use quorate_consistency::isolation::Isolation;
///
/// assert!(Isolation::Snapshot.implies(Isolation::ReadCommitted));
/// assert!(!Isolation::Snapshot.implies(Isolation::Serializable));
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum Isolation {
    /// Writes of two transactions do not mix. Reads may return anything that was written.
    ReadUncommitted,
    /// Reads return committed values only.
    ReadCommitted,
    /// Once a transaction has read from another, that read and its later ones see all that the
    /// other one wrote.
    MonotonicView,
    /// A transaction sees either all or nothing of another one.
    ReadAtomic,
    /// Like [`ReadAtomic`](Self::ReadAtomic). With [`Order::Session`], a transaction also sees what
    /// the sessions that it read from had done before.
    Pram,
    /// A transaction that sees another one also sees everything that the other one saw.
    Causal,
    /// All transactions see a state that existed at some time. Updates may be lost.
    Prefix,
    /// No update is lost. Two readers may see two writes in different orders.
    ParallelSnapshot,
    /// Each transaction reads from a snapshot, and of two concurrent transactions only one may
    /// write a key.
    Snapshot,
    /// The transactions could have run one after the other.
    Serializable,
}

impl Isolation {
    /// All isolations, from the weakest to the strongest.
    pub const ALL: [Self; 10] = [
        Self::ReadUncommitted,
        Self::ReadCommitted,
        Self::MonotonicView,
        Self::ReadAtomic,
        Self::Pram,
        Self::Causal,
        Self::Prefix,
        Self::ParallelSnapshot,
        Self::Snapshot,
        Self::Serializable,
    ];

    /// Returns whether every history with this isolation has the other one, too.
    pub const fn implies(self, other: Self) -> bool {
        let is_exception = matches!((self, other), (Self::ParallelSnapshot, Self::Prefix));
        self as u8 >= other as u8 && !is_exception
    }

    const fn name(self) -> &'static str {
        match self {
            Self::ReadUncommitted => "read uncommitted",
            Self::ReadCommitted => "read committed",
            Self::MonotonicView => "monotonic view",
            Self::ReadAtomic => "read atomic",
            Self::Pram => "PRAM",
            Self::Causal => "causal",
            Self::Prefix => "prefix",
            Self::ParallelSnapshot => "parallel snapshot isolation",
            Self::Snapshot => "snapshot isolation",
            Self::Serializable => "serializable",
        }
    }
}

/// The order that transactions must respect. Each order includes the ones before it.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub enum Order {
    /// Transactions may take effect in any order, even in the past.
    Any,
    /// A transaction comes after the earlier ones of its own process.
    Session,
    /// A transaction comes after all that had returned before it was called.
    RealTime,
}

impl Order {
    /// All orders, from the weakest to the strongest.
    pub const ALL: [Self; 3] = [Self::Any, Self::Session, Self::RealTime];
}

/// An isolation, and the order that it respects. `Display` and `FromStr` use the names of the
/// field.
///
/// | `isolation` | [`Order::Any`] | [`Order::Session`] | [`Order::RealTime`] |
/// |---|---|---|---|
/// | [`Isolation::Serializable`] | serializable | sequential | strict serializable |
/// | [`Isolation::Causal`] | causal without sessions | causal | strong causal |
/// | [`Isolation::Pram`] | PRAM without sessions | PRAM | strong PRAM |
/// | others, such as [`Isolation::Snapshot`] | snapshot isolation | strong session snapshot isolation | strong snapshot isolation |
///
/// ```
/// use quorate_consistency::isolation::Promise;
///
/// let promise: Promise = "strict-serializable".parse()?;
/// assert_eq!(promise, Promise::STRICT_SERIALIZABLE);
/// assert!(promise.implies(Promise::CAUSAL));
/// // Without an order, a transaction may miss what its own process wrote.
/// assert!(!Promise::SERIALIZABLE.implies(Promise::CAUSAL));
/// # Ok::<(), quorate_consistency::isolation::UnknownPromise>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[allow(missing_docs)]
pub struct Promise {
    pub isolation: Isolation,
    pub order: Order,
}

#[allow(missing_docs)]
impl Promise {
    pub const READ_UNCOMMITTED: Self = Self::new(Isolation::ReadUncommitted, Order::Any);
    pub const READ_COMMITTED: Self = Self::new(Isolation::ReadCommitted, Order::Any);
    pub const SNAPSHOT_ISOLATION: Self = Self::new(Isolation::Snapshot, Order::Any);
    pub const SERIALIZABLE: Self = Self::new(Isolation::Serializable, Order::Any);
    pub const PRAM: Self = Self::new(Isolation::Pram, Order::Session);
    pub const CAUSAL: Self = Self::new(Isolation::Causal, Order::Session);
    pub const SEQUENTIAL: Self = Self::new(Isolation::Serializable, Order::Session);
    pub const STRICT_SERIALIZABLE: Self = Self::new(Isolation::Serializable, Order::RealTime);

    pub const fn new(isolation: Isolation, order: Order) -> Self {
        Self { isolation, order }
    }
}

impl Promise {
    /// Returns every promise.
    pub fn all() -> impl Iterator<Item = Self> {
        let with = |order| move |isolation| Self::new(isolation, order);
        Order::ALL
            .into_iter()
            .flat_map(move |order| Isolation::ALL.into_iter().map(with(order)))
    }

    /// Returns whether every history that keeps this promise keeps the other one, too.
    pub fn implies(self, other: Self) -> bool {
        self.order >= other.order && self.isolation.implies(other.isolation)
    }
}

impl fmt::Display for Promise {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use {Isolation as I, Order as O};
        let name = self.isolation.name();
        match (self.isolation, self.order) {
            (I::Serializable, O::Session) => f.write_str("sequential"),
            (I::Serializable, O::RealTime) => f.write_str("strict serializable"),
            (I::Causal | I::Pram, O::Any) => write!(f, "{name} without sessions"),
            (I::Causal | I::Pram, O::Session) | (_, O::Any) => f.write_str(name),
            (_, O::Session) => write!(f, "strong session {name}"),
            (_, O::RealTime) => write!(f, "strong {name}"),
        }
    }
}

/// No promise has this name. The message says which name to use.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[error("{:?} {}", .0, instead_of(.0))]
pub struct UnknownPromise(pub String);

/// Says what to use instead of an unknown name.
fn instead_of(name: &str) -> &'static str {
    match split(&plain(name)).1 {
        "repeatable read" | "pl 2.99" => {
            "means different things in different databases. Use snapshot-isolation for PostgreSQL. \
             Use read-committed for MySQL, which allows lost updates and read skew at this level. \
             Use serializable for the level of Elle and SQL Server, which differs from it only in \
             phantoms"
        }
        "linearizable" | "linearizability" => {
            "is a promise about single operations. Use strict-serializable for transactions"
        }
        "read your writes" | "monotonic reads" | "monotonic writes" => {
            "is not checked alone. Use pram, which includes it"
        }
        "writes follow reads" => "is not checked alone. Use causal, which includes it",
        "cursor stability" | "pl cs" | "rola" => {
            "is not checked alone. Use parallel-snapshot-isolation, which includes it"
        }
        "forward consistent view" | "pl fcv" | "monotonic snapshot read" | "pl msr" => {
            "is not checked alone. Use snapshot-isolation, which includes it"
        }
        "update serializable" | "pl 3u" | "view serializable" => {
            "is not checked alone. Use serializable, which includes it"
        }
        _ => {
            "is no promise about transactions. Use read uncommitted, read committed, monotonic \
             view, read atomic, PRAM, causal, prefix, parallel snapshot isolation, snapshot \
             isolation, serializable, sequential or strict serializable. Put \"strong session\" \
             before a level to demand the order of each process, or \"strong\" to demand the order \
             in real time"
        }
    }
}

/// Returns a name in lower case, with spaces between its words, and without the colon of a keyword.
fn plain(name: &str) -> String {
    let name = name.trim().trim_start_matches(':');
    name.replace(['-', '_'], " ").to_lowercase()
}

/// Splits a plain name into the order that it demands, if any, and the isolation.
fn split(name: &str) -> (Option<Order>, &str) {
    let prefixes = [
        ("strong session ", Order::Session),
        ("session ", Order::Session),
        ("strong ", Order::RealTime),
        ("strict ", Order::RealTime),
    ];
    let without = |(prefix, order)| Some((Some(order), name.strip_prefix(prefix)?));
    prefixes
        .into_iter()
        .find_map(without)
        .unwrap_or((None, name))
}

impl FromStr for Promise {
    type Err = UnknownPromise;

    /// Accepts the names of `Display`, SQL, Elle and Adya in any case, with spaces, `-` or `_`
    /// between the words. Refuses `repeatable read`, whose meaning depends on the database.
    fn from_str(text: &str) -> Result<Self, UnknownPromise> {
        let asked = plain(text);
        if let Some(named) = Self::all().find(|one| plain(&alloc::format!("{one}")) == asked) {
            return Ok(named);
        }
        let (order, name) = split(&asked);
        let isolation = match name {
            "pl ss" => return Ok(Self::STRICT_SERIALIZABLE),
            "pl 1" => Some(Isolation::ReadUncommitted),
            "pl 2" => Some(Isolation::ReadCommitted),
            "monotonic atomic view" | "pl 2l" => Some(Isolation::MonotonicView),
            "causal cerone" => Some(Isolation::Causal),
            // Both forbid the cycles with one missed write.
            "consistent view" | "pl 2+" => Some(Isolation::ParallelSnapshot),
            "snapshot" | "pl si" => Some(Isolation::Snapshot),
            "serializability" | "conflict serializable" | "1sr" | "pl 3" => {
                Some(Isolation::Serializable)
            }
            _ => Isolation::ALL
                .into_iter()
                .find(|one| plain(one.name()) == name),
        };
        let isolation = isolation.ok_or_else(|| UnknownPromise(text.into()))?;
        Ok(Self::new(isolation, order.unwrap_or(Order::Any)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    #[test]
    fn every_promise_has_a_name_of_its_own() {
        for promise in Promise::all() {
            assert_eq!(promise.to_string().parse(), Ok(promise));
            let typed = promise.to_string().replace(' ', "-").to_uppercase();
            assert_eq!(typed.parse(), Ok(promise));
        }
        assert_eq!(Promise::all().count(), 30);
        assert!("repeatable read".parse::<Promise>().is_err());
    }
}
