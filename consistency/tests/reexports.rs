//! Names each path under which this crate offers an item of `quorate-session`.
//! cargo-semver-checks cannot follow them.
#![allow(unused_imports, reason = "the test is that the imports compile")]

use quorate_consistency::choose::{
    Availability, AvailableInPartition, Candidate, Choice, Consistency, ConsistencyModel, Decision,
    Ending, Latencies, Ledger, LedgerRow, ModelParseError, Models, Pacelc, Percentiles, Policy,
    QuorumError, Quorums, Refusal, Registers, Rules, RulesError, Shares, Sla, SlaError,
    StrongerThan, SubSla, View, types,
};
use quorate_consistency::session::{
    Admit, Age, Certainty, Coarsened, Guarantees, Indexes, Lineage, LineageBytesError,
    LineageError, MergeError, NeedsStore, Newest, Op, OpenError, Placed, Position, Requirement,
    Seal, SealedToken, Session, TagError, Token, TokenError, VectorAdmit, VectorSession,
    VectorToken, VectorTokenError, WriteOrder,
};
use quorate_consistency::{Guarantee, Level, LevelParseError, audit};

const _: audit::Guarantee = quorate_session::Guarantee::ReadYourWrites;

#[cfg(feature = "serde")]
const _: () = {
    const fn has_serde<T: serde::Serialize + serde::de::DeserializeOwned>() {}
    has_serde::<(Level, ConsistencyModel, Token)>();
};
