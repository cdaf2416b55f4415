//! The options and the help of the commands.

mod backup;
mod certs;
mod connect;
mod init;
mod kv;
mod lease;
mod members;
mod raft;
mod status;

pub(crate) use backup::{BackupArgs, RestoreArgs};
pub(crate) use certs::CertsArgs;
pub(crate) use connect::ClientArgs;
pub(crate) use connect::ConnectArgs;
pub(crate) use init::InitArgs;
pub(crate) use kv::{ImportArgs, KvArgs, KvCommand, LevelArgs, WriteArgs};
pub(crate) use lease::{AcquireArgs, LeaseArgs, LeaseCommand};
pub(crate) use members::{MembersArgs, MembersCommand};
pub(crate) use raft::RaftArgs;
pub(crate) use status::StatusArgs;
