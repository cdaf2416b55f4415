//! What no design can prevent. Each limit excuses one kind of anomaly, and the run goes on.
//! `docs/evidence.md` has the same list.

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Limit {
    LostMachinesAlone,
    AllVolumesLost,
    BootstrapByMajority,
    UnseenCopy,
    UnmarkedDivergence,
    WrongQuorum,
    SecondFailure,
    Backlog,
    RevivedEntry,
}

impl Limit {
    pub(crate) const fn text(self) -> &'static str {
        match self {
            Self::LostMachinesAlone => {
                "limit: old machines answer before they have reached their successor"
            }
            Self::AllVolumesLost => "limit: a new cluster follows the loss of all volumes",
            Self::BootstrapByMajority => "limit: an empty majority bootstraps with the rule auto",
            Self::UnseenCopy => "limit: an older copy that a peer cannot recognise loses writes",
            Self::UnmarkedDivergence => "limit: a wrong state answers until it has a finding",
            Self::WrongQuorum => "limit: a quorum with one wrong state outvotes a sound one",
            Self::SecondFailure => {
                "limit: a full disk or a refused snapshot ends a voter while another one is stopped"
            }
            Self::Backlog => "limit: a thin link commits writes later than their callers wait",
            Self::RevivedEntry => {
                "limit: a recovery commits a write that a newer leader had dropped"
            }
        }
    }
}
