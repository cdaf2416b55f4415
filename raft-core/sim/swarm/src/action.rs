//! The one list of faults and actions.

macro_rules! actions {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        #[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
        pub enum Action {
            $($(#[$doc])* $name,)*
        }

        impl Action {
            pub const ALL: &[Self] = &[$(Self::$name,)*];
        }
    };
}

actions! {
    /// Runs `init`, whether a cluster exists or not.
    Init,
    /// Empties all machines, and restores the last backup.
    Restore,
    Grow,
    Shrink,
    AddReplica,
    Promote,
    Demote,
    Transfer,
    Backup,
    /// Asks for the plan of a recovery, and runs its command, even if machines are only stopped.
    Recover,
    /// Starts a new machine with the id of a lost one.
    ReuseId,
    /// Starts some machines on empty volumes.
    Wipe,
    Damage,
    /// A disk or a state machine hangs.
    Hang,
    Diverge,
    /// Stops or starts some machines.
    Stop,
    /// Some machines go away with their data, out of the operator's reach.
    Lose,
    BootLost,
    /// Copies a volume, or starts its machine on that copy.
    OlderCopy,
    ChangeAddress,
    /// Restarts a machine that advertises the address of a neighbour, or an unused one.
    WrongAddress,
    /// The same for the address that clients get.
    WrongClientAddress,
    /// Takes a voter out of the name that the seeds have.
    Unlist,
    /// Cuts some machines off from the others and from the operator, or ends that.
    Partition,
    /// Blocks the Raft messages to one machine. Calls still reach it.
    Firewall,
    /// Cuts the link between two machines that do not lead.
    CutFollowers,
    /// Gives the links of one machine little bandwidth.
    ThinLink,
    FullDisk,
    /// Other programs keep the free space below the reserve, or take all inodes.
    CrowdedDisk,
    /// One machine gets a [`Release`](crate::Release) that changes a type.
    Canary,
    /// Open connections go on, and new ones are refused.
    ExpireCertificate,
    /// Compares the whole states.
    Verify,
}
