//! The options and the help of the commands.

mod backup;
mod connect;
mod init;
mod kv;
mod lease;
mod members;
mod raft;
mod status;

pub use backup::{BackupArgs, RestoreArgs};
pub(crate) use connect::ClientArgs;
pub use connect::ConnectArgs;
#[doc(hidden)]
pub use init::InitArgs;
pub use kv::{KvArgs, KvCommand, LevelArgs, WriteArgs};
pub use lease::{AcquireArgs, LeaseArgs, LeaseCommand};
pub use members::{MembersArgs, MembersCommand};
pub(crate) use raft::RaftArgs;
pub use status::StatusArgs;
