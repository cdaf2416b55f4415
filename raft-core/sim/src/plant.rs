//! Bugs to plant, to test the invariants.

use core::fmt;
use core::str::FromStr;

macro_rules! plants {
    ($($(#[doc = $doc:expr])* $plant:ident $name:literal,)*) => {
        /// A bug in the driver, the application or the network of the simulation. The Raft core
        /// itself is never changed.
        ///
        /// Each bug shows that an invariant can fail, and what its failure looks like.
        ///
        /// ```
        /// use quorate_raft_sim::Plant;
        ///
        /// assert_eq!("reads-at-once".parse(), Ok(Plant::ReadsAtOnce));
        /// assert_eq!(Plant::ReadsAtOnce.to_string(), "reads-at-once");
        /// assert!("no-such-bug".parse::<Plant>().unwrap_err().contains("forgets-vote"));
        /// ```
        #[derive(Clone, Copy, Debug, Eq, PartialEq)]
        pub enum Plant {
            $($(#[doc = $doc])* $plant,)*
        }

        impl Plant {
            /// All bugs, and [`Nothing`](Self::Nothing).
            pub const ALL: [Self; 13] = [$(Self::$plant),*];

            /// The name, such as `reads-at-once`.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$plant => $name,)*
                }
            }
        }
    };
}

plants! {
    /// No bug.
    Nothing "nothing",
    /// A node forgets its vote when it restarts.
    ForgetsVote "forgets-vote",
    /// Every vote request is granted.
    GrantsEveryVote "grants-every-vote",
    /// A node returns to an earlier state without a restart.
    GoesBack "goes-back",
    /// A command is acknowledged as soon as it is proposed.
    AcknowledgesEarly "acknowledges-early",
    /// The application skips some commands.
    SkipsCommand "skips-command",
    /// A read returns the current state at once, without asking the other members.
    ReadsAtOnce "reads-at-once",
    /// The network changes some commands.
    AltersCommand "alters-command",
    /// When a leader steps down, its clients are told that their commands will never be applied.
    RefutesEarly "refutes-early",
    /// A new leader applies entries before they are committed.
    AppliesUncommitted "applies-uncommitted",
    /// An operator writes a new membership into a log, although the other members are alive.
    ForcesMembers "forces-members",
    /// A follower that lags behind is told that it is current.
    CountsLaggardsAsCurrent "counts-laggards-as-current",
    /// Nobody sends snapshots to members that need one.
    WithholdsSnapshots "withholds-snapshots",
}

impl fmt::Display for Plant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Plant {
    /// A message that lists the known names.
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let known = Self::ALL.into_iter().find(|plant| plant.name() == name);
        known.ok_or_else(|| {
            let names: Vec<&str> = Self::ALL.into_iter().map(Self::name).collect();
            format!("unknown bug {name:?}; there are {}", names.join(", "))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_is_one_bug() {
        for plant in Plant::ALL {
            assert_eq!(plant.name().parse(), Ok(plant));
        }
    }
}
