//! What no design can prevent. `docs/evidence.md` has the same list.

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Limit {
    LostMachinesAlone,
    AllVolumesLost,
    AutomaticBootstrap,
    UnseenCopy,
    UnmarkedDivergence,
}

impl Limit {
    pub(crate) const fn text(self) -> &'static str {
        match self {
            Self::LostMachinesAlone => {
                "limit: old machines answer before they have reached their successor"
            }
            Self::AllVolumesLost => "limit: an init follows the loss of all volumes",
            Self::AutomaticBootstrap => "limit: empty initial members bootstrap a second cluster",
            Self::UnseenCopy => "limit: a node runs on an older copy that no peer can recognise",
            Self::UnmarkedDivergence => "limit: a wrong state answers while it has no mark",
        }
    }
}
