//! The statements that create, read and write cells. `quorate-cells-sqlx` uses this module, which
//! is no part of the public API.
//!
//! PostgreSQL needs about 70 µs to plan a read or a write. So they are also in a PL/pgSQL function,
//! whose plans the server keeps. Prepared statements cannot do that job: a client of a pool does
//! not know whether its server connection has them, and the server logs each wrong guess as an
//! error, with the key and the value.
//!
//! In the texts, `$0` is the prefix that names the schema. `$1` to `$5` are the key, the id of the
//! write, the value, the seconds to keep the cell, and the expected version.

use std::time::Duration;

use quorate_cells::locks::SHORT_WAIT;
use quorate_cells::{Swap, Version};

use crate::{Schema, bytes, uuid};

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

/// The function is in the schema of `quorate_cell` and has the same owner. So the role that ran
/// this statement can be dropped.
///
/// The function writes if it gets the id of a write. It returns the time if the write is done, and
/// otherwise [`SEEN`] and the cell. Each PL/pgSQL expression costs about a microsecond, so the
/// frequent writes come first. `$6` says whether the pool's transactions are serializable, because
/// reading that setting would cost 6 µs. A wrong `$6` risks a conflict, never a wrong write.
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
                placeholder boolean;
            begin
                if $5 is not null and not $6 then
                    if $4 is null then
                        -- The server sets up the expression for the expiry in each call, which takes 7 microseconds.
                        update ", $schema, "quorate_cell set write_id = $2, value = $3, keep_until = null
                            where key = $1 and write_id = $5;
                    else
                        ", replace!($schema), ";
                    end if;
                elsif $5 is null and $2 is not null then
                    ", create!($schema), ";
                elsif $5 is not null then
                    ", replace_by_insert!($schema, "true"), "
                        returning keep_until = '-infinity' into placeholder;
                    if placeholder then
                        delete from ", $schema, "quorate_cell where key = $1;
                        found := false;
                    end if;
                end if;
                if found then
                    return ", clock!(), ";
                end if;
                return 'seen ' || ", load!($schema), ";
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

pub(crate) const CREATE_TABLES: &str = create_tables!("", "quorate_cell_1");
/// `$9` is the name of the function.
pub(crate) const CREATE_TABLES_IN_SCHEMA: &str = create_tables!("$0", "$9");
pub(crate) const FUNCTION: &str = "quorate_cell_1";
/// How an answer of the function begins that contains the cell.
pub const SEEN: &str = "seen ";
/// The answer of [`Call::in_transaction`] if it has found no cell to replace.
pub(crate) const MISSING: &str = "missing";
/// The time of the server as text, in microseconds since 1970.
pub const CLOCK: &str = clock!();

const LOAD: &str = concat!("select ", load!("$0"));
const CREATE: &str = concat!(create!("$0"), " returning ", clock!());
const REPLACE: &str = concat!(replace!("$0"), " returning ", clock!());
/// Like [`REPLACE`], for any isolation level. Only one of the two writes runs. The answer is
/// `missing` if there is a placeholder, and the setting skips the `delete` and its predicate lock
/// otherwise.
#[rustfmt::skip]
const REPLACE_IN_TRANSACTION: &str = concat!(
    replace!("$0"), " and not ", serializable!(), " returning ", clock!(), "; ",
    replace_by_insert!("$0", serializable!()), " returning case when keep_until = '-infinity' \
     then set_config('quorate.cell', 'missing', true) else ", clock!(), " end; \
     delete from $0quorate_cell where current_setting('quorate.cell', true) = 'missing' and key = $1 and keep_until = '-infinity'"
);

/// `keep` is limited to this time, which PostgreSQL can still add to a date.
const MAX_KEEP: Duration = Duration::from_secs(1_000 * 365 * 86_400);

/// A read or a write with its arguments.
pub struct Call {
    text: &'static str,
    /// Literals without a type, which the server reads faster than casts.
    arguments: [Option<String>; 5],
}

impl Call {
    pub fn load(key: &[u8]) -> Self {
        Self {
            text: LOAD,
            arguments: [Some(bytes(key)), None, None, None, None],
        }
    }

    pub fn swap(swap: &Swap) -> Self {
        let seconds = |keep: Duration| format!("'{}'", keep.min(MAX_KEEP).as_secs_f64());
        Self {
            text: swap.expected.map_or(CREATE, |_| REPLACE),
            arguments: [
                Some(bytes(&swap.key)),
                Some(uuid(swap.write.0)),
                Some(bytes(&swap.value)),
                swap.keep.map(seconds),
                swap.expected.map(|Version(expected)| uuid(expected)),
            ],
        }
    }

    /// The whole statement. It needs nothing but the table.
    pub fn statement(&self, schema: &Schema) -> String {
        self.fill(self.text, schema)
    }

    /// Like [`statement`](Self::statement), without conflicts between unrelated keys at
    /// SERIALIZABLE. After a conflict, the answer has no row or is [`MISSING`].
    pub(crate) fn in_transaction(&self, schema: &Schema) -> String {
        if self.text == REPLACE {
            self.fill(REPLACE_IN_TRANSACTION, schema)
        } else {
            self.statement(schema)
        }
    }

    fn fill(&self, text: &str, schema: &Schema) -> String {
        let mut parts = text.split('$');
        let mut statement = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            // There are fewer than ten arguments.
            let (number, rest) = part.split_at(1);
            statement.push_str(match number.parse().expect("a number follows `$`") {
                0 => schema.prefix(),
                number => self.argument(number),
            });
            statement.push_str(rest);
        }
        statement
    }

    /// The statement that calls the function. `found` is the answer to [`find_function`].
    pub fn by_function(&self, found: &str) -> String {
        let (function, serializable) = found.rsplit_once(' ').unwrap_or((found, "false"));
        let [key, write, value, keep, expected] = [1, 2, 3, 4, 5].map(|n| self.argument(n));
        format!("select {function}({key}, {write}, {value}, {keep}, {expected}, {serializable})")
    }

    fn argument(&self, number: usize) -> &str {
        self.arguments[number - 1].as_deref().unwrap_or("null")
    }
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
