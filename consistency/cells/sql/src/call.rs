//! The statements that create, read and write cells. `quorate-cells-sqlx` uses this module, which
//! is no part of the public API.
//!
//! PostgreSQL needs about 70 µs to plan a read or a write. So they are also in a PL/pgSQL function,
//! whose plans the server keeps. Prepared statements cannot do that job: a client of a pool does
//! not know whether its server connection has them, and the server logs each wrong guess as an
//! error, with the key and the value.
//!
//! sqlx logs the text of a slow statement, and the server logs that of one that fails or waits. So
//! `quorate-cells-sqlx` has three ways to keep a value out of both logs:
//! [`by_function`](Call::by_function), [`staged`](Call::staged) and [`bound`](Call::bound).
//!
//! In the texts, `$0` is the prefix that names the schema. `$1` to `$5` are the key, the id of the
//! write, the value, the seconds to keep the cell, and the expected version.

use std::time::Duration;

use quorate_cells::locks::SHORT_WAIT;
use quorate_cells::{Swap, Version};

use crate::{Schema, bytes, digits, uuid};

/// What the clock of the server shows while it runs the statement, in microseconds since 1970.
/// Unlike `now()`, it moves within a transaction.
macro_rules! clock {
    () => {
        "(date_part('epoch', clock_timestamp()) * 1000000)::bigint::text"
    };
}

/// When a cell expires that must be kept for `$4` seconds. It gets 2 % more, so that a write soon
/// after can leave this time as it is. Then no indexed column changes, and PostgreSQL needs no new
/// index entries.
macro_rules! expiry {
    () => {
        "clock_timestamp() + $4::float8 * interval '1.02 s'"
    };
}

/// Leaves the expiry as it is if that keeps the cell long enough, and at most 4 % longer.
macro_rules! assignments {
    () => {
        concat!(
            "write_id = $2, value = $3, keep_until = case when date_part('epoch', cell.keep_until \
             - clock_timestamp()) between $4 and $4::float8 * 1.04 then cell.keep_until else ",
            expiry!(),
            " end"
        )
    };
}

#[rustfmt::skip]
macro_rules! load {
    ($schema:literal) => {
        concat!(
            "concat_ws(' ', case when pg_is_in_recovery() then 'standby' else ", clock!(), " end, \
             (select write_id::text || ' ' || encode(value, 'hex') from ", $schema, "quorate_cell where key = $1))"
        )
    };
}

#[rustfmt::skip]
macro_rules! create {
    ($schema:literal) => {
        concat!(
            "insert into ", $schema, "quorate_cell (key, write_id, value, keep_until) \
             values ($1, $2, $3, ", expiry!(), ") on conflict (key) do nothing"
        )
    };
}

#[rustfmt::skip]
macro_rules! replace {
    ($schema:literal) => {
        concat!("update ", $schema, "quorate_cell as cell set ", assignments!(), " where key = $1 and write_id = $5")
    };
}

macro_rules! serializable {
    () => {
        "current_setting('transaction_isolation') = 'serializable'"
    };
}

/// Like `replace`, if `$condition` holds. At SERIALIZABLE an update takes a predicate lock on other
/// keys, too, and an insert takes none.
///
/// If the cell is missing, this inserts a placeholder that expires at `-infinity`. The caller must
/// delete it.
#[rustfmt::skip]
macro_rules! replace_by_insert {
    ($schema:literal, $condition:expr) => {
        concat!(
            "insert into ", $schema, "quorate_cell as cell (key, write_id, value, keep_until) \
             select $1, $2, '', '-infinity' where ", $condition, " \
             on conflict (key) do update set ", assignments!(), " where cell.write_id = $5"
        )
    };
}

/// Makes the commit of this transaction wait for the disk. Each level but `off` does that already.
macro_rules! durable {
    () => {
        "case current_setting('synchronous_commit') when 'off' then \
         set_config('synchronous_commit', 'on', true) end"
    };
}

/// Whether the transaction began with this message of the simple query protocol.
macro_rules! own_transaction {
    () => {
        "now() = statement_timestamp()"
    };
}

/// Deletes expired cells if `$condition` holds, and waits for no row. The order and the array keep
/// the planner on the indexes, whatever its statistics say.
#[rustfmt::skip]
macro_rules! delete_expired {
    ($schema:literal, $condition:expr, $limit:literal) => {
        concat!(
            "delete from ", $schema, "quorate_cell where key = any(array(select key from ", $schema, "quorate_cell \
             where keep_until < statement_timestamp() and ", $condition, " order by keep_until limit ", $limit, " for update skip locked))"
        )
    };
}

/// The function is in the schema of `quorate_cell` and has the same owner. So the role that ran
/// this statement can be dropped.
///
/// The function reads the cell `$1`. Without `$1` it writes, and takes `$1` to `$5` from a comment
/// after the statement. It answers with:
///
/// - the time, if the write is done;
/// - [`SEEN`] and the cell, after a read or a conflict;
/// - [`FAILED`] and the error of a write, which the server then does not log;
/// - [`DECLINED`], in a transaction that was open before, or if a proxy has removed the comment.
///
/// A write waits only briefly for a lock, because `log_lock_waits` logs longer waits.
///
/// Each PL/pgSQL expression costs about a microsecond, so the frequent writes come first. `$6` says
/// whether the pool's transactions are serializable, because reading that setting would cost 6 µs.
/// A wrong `$6` risks a conflict, never a wrong write.
///
/// Programs with other versions of this crate share the function. Change its name when its text
/// changes.
#[rustfmt::skip]
macro_rules! create_tables {
    ($schema:literal, $function:literal) => {
        concat!("\
do $create$
declare
    earlier_timeout text := current_setting('lock_timeout');
    cells_schema oid;
    cells_owner oid;
    signature text;
begin
    if earlier_timeout = '0' then
        set local lock_timeout = '5s';
    end if;
    if to_regclass('", $schema, "quorate_cell') is null then
        perform pg_advisory_xact_lock(8100250170115);
        create table if not exists ", $schema, "quorate_cell (
            key bytea primary key,
            write_id uuid not null,
            value bytea not null,
            keep_until timestamptz
        );
        -- 'if not exists' would lock a table that another client has just created.
        if to_regclass('", $schema, "quorate_cell_keep_until') is null then
            create index quorate_cell_keep_until on ", $schema, "quorate_cell (keep_until)
                where keep_until is not null;
        end if;
    end if;
    if to_regclass('", $schema, "quorate_fence') is null then
        perform pg_advisory_xact_lock(8100250170115);
        create table if not exists ", $schema, "quorate_fence (
            resource text primary key,
            newest bigint not null check (newest > 0),
            grant_id uuid,
            grant_token bigint
        );
    end if;
    select relnamespace, relowner into cells_schema, cells_owner from pg_class where oid = to_regclass('", $schema, "quorate_cell');
    -- Null if the snapshot is older than the table.
    signature := cells_schema::regnamespace || format('.%I(bytea, uuid, bytea, float8, uuid, boolean)', '", $function, "');
    if to_regprocedure(signature) is null and pg_has_role(cells_owner, 'member') then
        begin
            execute 'create function ' || signature || $definition$ returns text language plpgsql as $function$
            declare
                given text[];
                placeholder boolean;
                ignored text;
            begin
                if not ", own_transaction!(), " then
                    return 'declined';
                elsif $1 is not null then
                    return 'seen ' || ", load!($schema), ";
                end if;
                given := string_to_array(split_part(current_query(), '; -- ', 2), ' ', 'null');
                if cardinality(given) <> 5 then
                    return 'declined';
                end if;
                $1 := decode(given[1], 'hex');
                $2 := given[2]::uuid;
                $3 := decode(given[3], 'hex');
                $4 := given[4]::float8;
                $5 := given[5]::uuid;
                ignored := set_config('lock_timeout', '25', true);
                begin
                    if $5 is not null and not $6 then
                        if $4 is null then
                            -- The server sets up the expression for the expiry in each call, which takes 7 microseconds.
                            update ", $schema, "quorate_cell set write_id = $2, value = $3, keep_until = null
                                where key = $1 and write_id = $5;
                        else
                            ", replace!($schema), ";
                        end if;
                    elsif $5 is null then
                        ", create!($schema), ";
                    else
                        ", replace_by_insert!($schema, "true"), "
                            returning keep_until = '-infinity' into placeholder;
                        if placeholder then
                            delete from ", $schema, "quorate_cell where key = $1;
                            found := false;
                        end if;
                    end if;
                    if found then
                        ignored := ", durable!(), ";
                        return ", clock!(), ";
                    end if;
                    return 'seen ' || ", load!($schema), ";
                exception when others or query_canceled then
                    return 'failed ' || sqlstate || ' ' || sqlerrm;
                end;
            end $function$ $definition$;
            execute format('alter function %s owner to %s', signature, cells_owner::regrole);
        exception
            -- Cells also work without the function. The role may lack the right, or another client may be creating it.
            when others then null;
        end;
    end if;
    perform set_config('lock_timeout', earlier_timeout, true);
end $create$;")
    };
}

pub(crate) const CREATE_TABLES: &str = create_tables!("", "quorate_cell_2");
/// `$9` is the name of the function.
pub(crate) const CREATE_TABLES_IN_SCHEMA: &str = create_tables!("$0", "$9");
pub(crate) const FUNCTION: &str = "quorate_cell_2";
/// How an answer of the function begins that contains the cell.
pub const SEEN: &str = "seen ";
/// How an answer of the function begins that has the SQLSTATE and the message of an error.
pub const FAILED: &str = "failed ";
/// The answer of the function if it has done nothing, and the call needs a plain statement.
pub const DECLINED: &str = "declined";
/// The answer of a write in the caller's transaction that has found no cell to replace, and has
/// left a placeholder.
pub const MISSING: &str = "missing";
/// The time of the server as text, in microseconds since 1970.
pub const CLOCK: &str = clock!();
/// A statement without rows, after which the commit waits for the disk.
pub(crate) const BE_DURABLE: &str = concat!("select '' where ", durable!(), " = ''");
/// The server refuses a savepoint outside of a transaction, and then skips the rest of the text.
pub const REQUIRE_TRANSACTION: &str = "savepoint quorate; release quorate";
/// Undoes [`limit_wait`]. It has no rows.
pub const RESTORE_WAIT: &str = "select '' where set_config('lock_timeout', \
                                current_setting('quorate.lock_timeout'), true) is null";

pub(crate) const DELETE_EXPIRED: &str = delete_expired!("", "true", 1000);
/// There is one sweep for this many new cells. It deletes up to four times as many expired ones.
const CELLS_PER_SWEEP: u32 = 32;
const SWEEP: &str = delete_expired!("$0", own_transaction!(), "$1");

const LOAD: &str = concat!("select ", load!("$0"));
const CREATE: &str = create!("$0");
const REPLACE: &str = replace!("$0");
/// The end of a write that commits by itself.
const RETURNING: &str = concat!(
    " returning concat(left(",
    durable!(),
    ", 0), ",
    clock!(),
    ")"
);

/// Both writes for a transaction of the caller put their answer into `written`.
#[rustfmt::skip]
const CREATE_IN_TRANSACTION: &str = concat!("with written (answer) as (", create!("$0"), " returning ", clock!(), ")");
/// Like [`REPLACE`], for any isolation level. Only one of the two writes runs.
#[rustfmt::skip]
const REPLACE_IN_TRANSACTION: &str = concat!(
    "with updated as (", replace!("$0"), " and not ", serializable!(), " returning ", clock!(), "), \
     inserted as (", replace_by_insert!("$0", serializable!()), " returning case when keep_until = '-infinity' \
     then set_config('quorate.cell', 'missing', true) else ", clock!(), " end), \
     written (answer) as (table updated union all table inserted)"
);
/// Without a placeholder, the setting skips the `delete` and its predicate lock.
const DELETE_PLACEHOLDER: &str = "delete from $0quorate_cell where current_setting('quorate.cell', \
                                  true) = 'missing' and key = $1 and keep_until = '-infinity'";

const _: () = assert!(SHORT_WAIT.as_millis() == 25, "the function has this number");

/// `keep` is limited to this time, which PostgreSQL can still add to a date.
const MAX_KEEP: Duration = Duration::from_secs(1_000 * 365 * 86_400);

/// The statement that reads a cell.
pub(crate) fn load(schema: &Schema, key: &[u8]) -> String {
    fill(LOAD, schema, &[&bytes(key)])
}

/// The statement that reads a cell by the function. `found` is the answer to [`find_function`].
pub fn load_by_function(found: &str, key: &[u8]) -> String {
    let (function, _) = name_and_isolation(found);
    let key = bytes(key);
    format!("select {function}({key}, null, null, null, null, false)")
}

/// The statements for one write.
pub struct Call<'a> {
    schema: &'a Schema,
    swap: &'a Swap,
}

impl<'a> Call<'a> {
    pub fn new(schema: &'a Schema, swap: &'a Swap) -> Self {
        Self { schema, swap }
    }

    /// The write with its value in the text. It needs nothing but the table.
    pub(crate) fn statement(&self) -> String {
        let write = self.write(&bytes(&self.swap.value));
        // The id is random, so no client needs to count its writes.
        let sweeps = self.swap.write.0.is_multiple_of(CELLS_PER_SWEEP.into());
        if sweeps && self.swap.expected.is_none() {
            let most = (4 * CELLS_PER_SWEEP).to_string();
            let sweep = fill(SWEEP, self.schema, &[&most]);
            format!("with swept as ({sweep}) {write}")
        } else {
            write
        }
    }

    /// The write by the function, in one round trip. `found` is the answer to [`find_function`].
    ///
    /// It is a `copy`, because sqlx does not log those. The arguments are in a comment, because
    /// `pg_stat_statements` would keep an entry for each `copy` with other literals.
    pub fn by_function(&self, found: &str) -> String {
        let (function, serializable) = name_and_isolation(found);
        let key = digits(&self.swap.key);
        let write = self.swap.write.0;
        let value = digits(&self.swap.value);
        let keep = or_null(self.seconds());
        let expected = or_null(self.swap.expected.map(|it| format!("{:032x}", it.0)));
        format!(
            "copy (select {function}(null, null, null, null, null, {serializable})) to stdout; -- \
             {key} {write:032x} {value} {keep} {expected}"
        )
    }

    /// The write without the function, in two texts. The first one has the value, and begins a
    /// transaction without waiting for anything. The second one writes and commits, so a client
    /// that freezes holds no lock. It leaves an empty transaction open.
    pub fn staged(&self) -> (String, String) {
        let value = digits(&self.swap.value);
        let begin = format!(
            "begin isolation level read committed; select set_config('quorate.value', '{value}', \
             true) is null"
        );
        let write = self.write("decode(current_setting('quorate.value'), 'hex')");
        (begin, format!("{write}; commit and chain"))
    }

    /// The write for a transaction of the caller, without conflicts between unrelated keys at
    /// SERIALIZABLE. After a conflict, the answer has no row or is [`MISSING`].
    pub(crate) fn in_transaction(&self) -> String {
        let write = self.written(&bytes(&self.swap.value));
        if self.swap.expected.is_some() {
            format!("{write} table written; {}", self.delete_placeholder())
        } else {
            format!("{write} table written")
        }
    }

    /// Like `in_transaction`, as one statement whose parameter is the value. Its row has the answer
    /// or null, and then the `further` columns. After [`MISSING`], send
    /// [`delete_placeholder`](Self::delete_placeholder).
    ///
    /// The server reads `'now'` when it prepares the statement. Without an open transaction that is
    /// another time than `now()`, and the write fails with SQLSTATE 23502.
    pub fn bound(&self, further: &str) -> String {
        let write = self.written("case when now() = 'now' then $1::bytea end");
        format!("{write} select max(answer){further} from written")
    }

    pub fn delete_placeholder(&self) -> String {
        fill(DELETE_PLACEHOLDER, self.schema, &[&bytes(&self.swap.key)])
    }

    fn write(&self, value: &str) -> String {
        self.fill(CREATE, REPLACE, value) + RETURNING
    }

    fn written(&self, value: &str) -> String {
        self.fill(CREATE_IN_TRANSACTION, REPLACE_IN_TRANSACTION, value)
    }

    /// The literals have no type, which the server reads faster than casts.
    fn fill(&self, create: &str, replace: &str, value: &str) -> String {
        let text = self.swap.expected.map_or(create, |_| replace);
        let key = bytes(&self.swap.key);
        let write = uuid(self.swap.write.0);
        let keep = or_null(self.seconds().map(|seconds| format!("'{seconds}'")));
        let expected = or_null(self.swap.expected.map(|Version(expected)| uuid(expected)));
        fill(text, self.schema, &[&key, &write, value, &keep, &expected])
    }

    fn seconds(&self) -> Option<String> {
        Some(self.swap.keep?.min(MAX_KEEP).as_secs_f64().to_string())
    }
}

fn fill(text: &str, schema: &Schema, arguments: &[&str]) -> String {
    let mut parts = text.split('$');
    let mut statement = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        // There are fewer than ten arguments.
        let (number, rest) = part.split_at(1);
        statement.push_str(
            match number.parse::<usize>().expect("a number follows `$`") {
                0 => schema.prefix(),
                number => arguments[number - 1],
            },
        );
        statement.push_str(rest);
    }
    statement
}

fn or_null(argument: Option<String>) -> String {
    argument.unwrap_or_else(|| "null".into())
}

fn name_and_isolation(found: &str) -> (&str, &str) {
    found.rsplit_once(' ').unwrap_or((found, "false"))
}

/// Deletes up to `most` expired cells in a transaction of its own, without predicate locks.
pub fn sweep(schema: &Schema, most: u64) -> String {
    let sweep = unless_locked(fill(SWEEP, schema, &[&most.to_string()]));
    format!("set transaction isolation level read committed; {sweep}")
}

/// Limits the wait for locks in the caller's transaction, unless that has a limit. It has no rows.
pub fn limit_wait(wait: Duration) -> String {
    let millis = wait.as_millis();
    format!(
        "select '' where case set_config('quorate.lock_timeout', current_setting('lock_timeout'), \
         true) when '0' then set_config('lock_timeout', '{millis}', true) is null end"
    )
}

/// Limits the wait of `statement` for locks. The statements of one text are one transaction, so the
/// setting ends with them, also behind a pooler.
pub fn unless_locked(statement: String) -> String {
    let millis = SHORT_WAIT.as_millis();
    format!("set local lock_timeout = {millis}; {statement}")
}

/// A statement that answers with the qualified name of the function and its `$6`, if the role may
/// call it and can trust it.
///
/// The function runs with its caller's permissions. So its owner must be a superuser or own the
/// table, who could also run code in a trigger. That holds for every function with this name,
/// because a call has no types and may choose any of them.
pub fn find_function(schema: &Schema) -> String {
    let prefix = schema.prefix();
    let function = schema.function();
    let serializable = serializable!();
    format!(
        "select format('%s.%I %s', pronamespace::regnamespace, proname, ({serializable})::text) \
         from pg_class join pg_proc on pronamespace = relnamespace join pg_roles on pg_roles.oid \
         = proowner where pg_class.oid = to_regclass('{prefix}quorate_cell') and proname = \
         '{function}' group by pronamespace, proname having bool_and((proowner = relowner or \
         rolsuper) and has_function_privilege(pg_proc.oid, 'execute'))"
    )
}
