//! The statements that create, read and write cells.
//!
//! PostgreSQL needs about 70 µs to plan a read or a write. So they are also in a PL/pgSQL function, whose plans the server keeps.
//! Prepared statements cannot do that job: a client of a pool does not know whether its server connection has them, and the server
//! logs each wrong guess as an error, with the key and the value.
//!
//! In the texts, `$0` is the prefix that names the schema. `$1` to `$5` are the key, the id of the write, the value, the seconds to
//! keep the cell, and the expected version.

use std::time::Duration;

use quorate_cells::{Swap, Version};

use crate::sql::{Schema, bytes, uuid};

/// What the clock of the server shows while it runs the statement, in microseconds since 1970. Unlike `now()`, it moves
/// within a transaction.
macro_rules! clock {
    () => {
        "(date_part('epoch', clock_timestamp()) * 1000000)::bigint::text"
    };
}

/// When a cell expires that must be kept for `$4` seconds. It gets 2 % more, so that a write soon after can leave this time as it is.
/// Then no indexed column changes, and PostgreSQL needs no new index entries.
macro_rules! expiry {
    () => {
        "clock_timestamp() + $4::float8 * interval '1.02 s'"
    };
}

/// Leaves the expiry as it is if that keeps the cell long enough, and at most 4 % longer.
macro_rules! assignments {
    () => {
        concat!(
            "write_id = $2, value = $3, keep_until = case \
             when date_part('epoch', cell.keep_until - clock_timestamp()) between $4 and $4::float8 * 1.04 \
             then cell.keep_until else ",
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

/// The function writes if it gets the id of a write. It returns the time if the write is done, and otherwise [`SEEN`] and the cell.
///
/// Programs with other versions of this crate share the function. Change its name when its text changes.
#[rustfmt::skip]
macro_rules! create_tables {
    ($schema:literal, $function:literal) => {
        concat!("\
do $create$
declare
    earlier_timeout text := current_setting('lock_timeout');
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
    if to_regprocedure('", $function, "(bytea, uuid, bytea, float8, uuid)') is null then
        begin
            create function ", $function, "(bytea, uuid, bytea, float8, uuid) returns text
            language plpgsql as $function$
            declare
                done boolean;
            begin
                if $2 is null then
                    done := false;
                elsif $5 is null then
                    ", create!($schema), ";
                    done := found;
                elsif current_setting('transaction_isolation') <> 'serializable' then
                    ", replace!($schema), ";
                    done := found;
                else
                    -- An update would take a predicate lock on other keys, too. An insert takes none.
                    insert into ", $schema, "quorate_cell as cell (key, write_id, value, keep_until)
                        values ($1, $2, '', '-infinity')
                        on conflict (key) do update set ", assignments!(), " where cell.write_id = $5
                        returning keep_until is distinct from '-infinity' into done;
                    if not done then
                        delete from ", $schema, "quorate_cell where key = $1;
                    end if;
                end if;
                if done then
                    return ", clock!(), ";
                end if;
                return 'seen ' || ", load!($schema), ";
            end $function$;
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
pub(crate) const SEEN: &str = "seen ";
pub(crate) const CLOCK: &str = clock!();

const LOAD: &str = concat!("select ", load!("$0"));
const CREATE: &str = concat!(create!("$0"), " returning ", clock!());
const REPLACE: &str = concat!(replace!("$0"), " returning ", clock!());

/// `keep` is limited to this time, which PostgreSQL can still add to a date.
const LONGEST_KEEP: Duration = Duration::from_secs(1_000 * 365 * 86_400);

/// A read or a write with its arguments.
pub(crate) struct Call {
    text: &'static str,
    /// Literals without a type, which the server reads faster than casts.
    arguments: [Option<String>; 5],
}

impl Call {
    pub(crate) fn load(key: &[u8]) -> Self {
        Self {
            text: LOAD,
            arguments: [Some(bytes(key)), None, None, None, None],
        }
    }

    pub(crate) fn swap(swap: &Swap) -> Self {
        let seconds = |keep: Duration| format!("'{}'", keep.min(LONGEST_KEEP).as_secs_f64());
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
    pub(crate) fn statement(&self, schema: &Schema) -> String {
        let mut parts = self.text.split('$');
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

    /// The statement that calls the function.
    pub(crate) fn by_function(&self, schema: &Schema) -> String {
        let [key, write, value, keep, expected] = [1, 2, 3, 4, 5].map(|n| self.argument(n));
        let function = schema.function();
        format!("select {function}({key}, {write}, {value}, {keep}, {expected})")
    }

    fn argument(&self, number: usize) -> &str {
        self.arguments[number - 1].as_deref().unwrap_or("null")
    }
}

/// A statement whose answer is `true` if the function exists and the role may call it.
pub(crate) fn find_function(schema: &Schema) -> String {
    format!(
        "select (has_function_privilege(to_regprocedure('{}(bytea, uuid, bytea, float8, uuid)'), 'execute') is true)::text",
        schema.function()
    )
}
