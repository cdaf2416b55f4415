//! The types of each [`Release`](quorate_swarm::Release).

use quorate_raft::Index;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The new name of the renamed field. A program that refuses a snapshot must say it.
pub(crate) const NEW_NAME: &str = "journal";

/// The index of a command, and that of its entry.
pub(crate) type Indexes = (Index, Index);

pub(crate) trait Data: DeserializeOwned + Send + Serialize + 'static {}

impl<T: DeserializeOwned + Send + Serialize + 'static> Data for T {}

pub(crate) trait Types: Send + 'static {
    const VERSION: u32;

    type Command: Data + From<Command> + Into<Command>;
    type Response: Data + From<Response> + Into<Response>;
    type Commands: Data + Default + AsRef<[(Indexes, u64)]> + AsMut<Vec<(Indexes, u64)>>;
}

pub(crate) struct First;

impl Types for First {
    const VERSION: u32 = 1;

    type Command = Command;
    type Response = Response;
    type Commands = Commands;
}

pub(crate) struct NewCommandField;

impl Types for NewCommandField {
    const VERSION: u32 = 2;

    type Command = TippedCommand;
    type Response = Response;
    type Commands = Commands;
}

pub(crate) struct NewResponseField;

impl Types for NewResponseField {
    const VERSION: u32 = 1;

    type Command = Command;
    type Response = Receipt;
    type Commands = Commands;
}

pub(crate) struct RenamedField;

impl Types for RenamedField {
    const VERSION: u32 = 2;

    type Command = Command;
    type Response = Response;
    type Commands = Journal;
}

#[derive(Deserialize, Serialize)]
pub(crate) struct Command {
    pub(crate) number: u64,
    pub(crate) padding: String,
}

#[derive(Deserialize, Serialize)]
pub(crate) struct TippedCommand {
    number: u64,
    padding: String,
    /// It lacks `skip_serializing_if`.
    #[serde(default)]
    tip: u64,
}

impl From<Command> for TippedCommand {
    fn from(Command { number, padding }: Command) -> Self {
        Self {
            number,
            padding,
            tip: 0,
        }
    }
}

impl From<TippedCommand> for Command {
    fn from(command: TippedCommand) -> Self {
        Self {
            number: command.number,
            padding: command.padding,
        }
    }
}

/// The members compare their responses, so a wrong state must show in them.
#[derive(Deserialize, Serialize)]
pub(crate) struct Response {
    pub(crate) at: Indexes,
    pub(crate) flaw: u64,
}

#[derive(Deserialize, Serialize)]
pub(crate) struct Receipt {
    at: Indexes,
    flaw: u64,
    #[serde(default)]
    fee: u64,
}

impl From<Response> for Receipt {
    fn from(Response { at, flaw }: Response) -> Self {
        Self { at, flaw, fee: 0 }
    }
}

impl From<Receipt> for Response {
    fn from(Receipt { at, flaw, .. }: Receipt) -> Self {
        Self { at, flaw }
    }
}

#[derive(Default, Deserialize, Serialize)]
pub(crate) struct Commands {
    #[serde(default)]
    applied: Vec<(Indexes, u64)>,
}

impl AsRef<[(Indexes, u64)]> for Commands {
    fn as_ref(&self) -> &[(Indexes, u64)] {
        &self.applied
    }
}

impl AsMut<Vec<(Indexes, u64)>> for Commands {
    fn as_mut(&mut self) -> &mut Vec<(Indexes, u64)> {
        &mut self.applied
    }
}

#[derive(Default, Deserialize, Serialize)]
pub(crate) struct Journal {
    #[serde(alias = "applied", default)]
    journal: Vec<(Indexes, u64)>,
}

impl AsRef<[(Indexes, u64)]> for Journal {
    fn as_ref(&self) -> &[(Indexes, u64)] {
        &self.journal
    }
}

impl AsMut<Vec<(Indexes, u64)>> for Journal {
    fn as_mut(&mut self) -> &mut Vec<(Indexes, u64)> {
        &mut self.journal
    }
}
