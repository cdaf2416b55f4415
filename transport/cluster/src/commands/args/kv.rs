use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Parser, Subcommand};
use quorate_consistency::Level;

use super::ConnectArgs;
use crate::service::Guard;
use crate::terminal::unescaped_name;

/// Read, write and watch keys.
#[derive(Clone, Debug, Parser)]
#[command(
    name = "kv",
    arg_required_else_help = true,
    after_help = "EXAMPLES:\n  quorate kv put colour red          write a key\n  quorate kv get \
                  colour              read it\n  quorate kv list                    list all \
                  keys\n  quorate kv watch                   show each change\n  quorate kv put \
                  --help              explain how to write only if a condition holds\n\nEXIT \
                  CODES: 0 done; 1 refused: there is no such key, or a condition does not hold; 2 \
                  invalid\noption, or the token was not accepted; 3 the cluster did not answer, \
                  and nothing was written; 4 the\nwrite may have happened, or may happen later."
)]
pub(crate) struct KvArgs {
    #[command(subcommand)]
    pub(crate) command: KvCommand,
    #[command(flatten)]
    pub(crate) connect: ConnectArgs,
}

/// The subcommands of `quorate kv`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum KvCommand {
    /// Print the value of a key.
    ///
    /// A file or a pipe gets exactly the bytes of the value. On a terminal, control characters are
    /// escaped.
    #[command(
        after_help = "EXAMPLE: copy a file out of the cluster\n  quorate kv get backup.tar > \
                      backup.tar"
    )]
    Get {
        /// The key to read.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        key: String,
        #[command(flatten)]
        level: LevelArgs,
    },
    /// Write a key, and print its new revision.
    #[command(
        after_help = "EXAMPLES:\n  quorate kv put colour red                    write a text\n  \
                      quorate kv put backup.tar --file backup.tar  write a file\n  date | quorate \
                      kv put now                    write what another program prints\n  quorate \
                      kv put colour blue --if-revision 17  write only if nobody has changed the \
                      key since"
    )]
    Put {
        /// The key to write.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        key: String,
        /// The value. Without it, the value is read from standard input. A dash is a value like any
        /// other.
        #[arg(allow_negative_numbers = true)]
        value: Option<String>,
        /// Read the value from this file.
        #[arg(long, value_name = "FILE", conflicts_with = "value")]
        file: Option<PathBuf>,
        /// Write only if the key does not exist.
        #[arg(long, conflicts_with = "if_revision")]
        if_absent: bool,
        #[command(flatten)]
        write: WriteArgs,
    },
    /// Delete a key.
    #[command(after_help = "EXAMPLE:\n  quorate kv delete colour")]
    Delete {
        /// The key to delete.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        key: String,
        #[command(flatten)]
        write: WriteArgs,
    },
    /// List keys with their values.
    ///
    /// On a terminal, long values are cut. With --json, each line is an object.
    #[command(after_help = "EXAMPLES:\n  \
        quorate kv list users/                       list the keys that begin with users/\n  \
        quorate kv list --keys | wc -l               count the keys")]
    List {
        /// Only keys that begin with this text.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
        /// Print only the keys.
        #[arg(long)]
        keys: bool,
        #[command(flatten)]
        level: LevelArgs,
    },
    /// Print each change of the keys when it happens, until Ctrl-C.
    ///
    /// If the node stops or has no leader, the command goes on at the next one in --server. It ends
    /// if no node accepts it for --timeout. It also ends if it has missed changes: list the keys
    /// again, and watch since then.
    #[command(after_help = "EXAMPLES:\n  \
        quorate kv watch users/                      show who changes the keys that begin with users/\n  \
        quorate kv watch --since 17 --json           begin with the changes after revision 17")]
    Watch {
        /// Only keys that begin with this text.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
        /// Begin after this revision. Default: now.
        #[arg(long, value_name = "REVISION")]
        since: Option<u64>,
    },
    /// Put keys back from a backup.
    ///
    /// The command checks the whole file, and then writes the keys that are missing. They get new
    /// revisions. It deletes nothing, and leaves counters and leases alone. It prints each key that
    /// it has written or skipped. After an interruption, repeat it.
    ///
    /// A key that has another value is skipped without --overwrite. A key that was written or
    /// deleted under a lease is skipped without --lease, because the holder relies on being its
    /// only writer.
    #[command(after_help = "EXAMPLES:\n  \
        quorate kv import monday.jsonl --prefix users/\n  \
        quorate lease run nightly -- quorate kv import monday.jsonl --prefix reports/\n\n\
        EXIT CODES: 0 all these keys have the values of the backup; 1 keys were skipped, or the \
        backup has\nnone with this prefix; 2 invalid option, file or token; 3 the cluster did not \
        answer, and nothing\nwas written; 4 the import has stopped, and may have written keys.")]
    Import(ImportArgs),
}

/// Which keys to put back.
#[derive(Args, Clone, Debug)]
pub(crate) struct ImportArgs {
    /// A file of `quorate backup`. It is read twice, so it cannot be a pipe.
    pub(crate) file: PathBuf,
    /// Only keys that begin with this text. An empty text means all keys.
    #[arg(long, value_name = "TEXT")]
    pub(crate) prefix: String,
    /// Also replace keys that have another value. That value is lost.
    #[arg(long)]
    pub(crate) overwrite: bool,
    /// Use this lease for the keys that were written under a lease. It should be the same one.
    #[arg(long, value_name = "NAME:TOKEN", env = "QUORATE_LEASE", hide_env_values = true, value_parser = lease)]
    pub(crate) lease: Option<Guard>,
}

/// How fresh a read must be.
#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct LevelArgs {
    /// How fresh the answer must be: linearizable, lease, bounded-MILLISECONDS or eventual. Without
    /// a majority of the nodes, only eventual works.
    #[arg(long, value_name = "LEVEL", default_value = "linearizable")]
    pub(crate) consistency: Level,
}

/// Conditions for a write.
#[derive(Args, Clone, Debug)]
pub(crate) struct WriteArgs {
    /// Write only if the key is at this revision.
    #[arg(long, value_name = "N")]
    pub(crate) if_revision: Option<u64>,
    /// Write only if nobody else got this lease since. Use what `quorate lease acquire` has
    /// printed.
    #[arg(long, value_name = "NAME:TOKEN", env = "QUORATE_LEASE", hide_env_values = true, value_parser = lease)]
    pub(crate) lease: Option<Guard>,
    /// Write at most once for this key, also if the command is repeated within 10 minutes.
    /// Default: a new key.
    #[arg(long, value_name = "KEY")]
    pub(crate) idempotency_key: Option<String>,
}

/// A lease with its fencing token, such as `disk:7`. The name may contain colons.
pub(super) fn lease(text: &str) -> Result<Guard, String> {
    let (lease, token) = text.rsplit_once(':').unwrap_or_default();
    match token.parse() {
        Ok(token) if !lease.is_empty() => Ok(Guard {
            lease: unescaped_name(lease),
            token,
        }),
        _ => Err("it must be NAME:TOKEN, such as disk:7".to_owned()),
    }
}
