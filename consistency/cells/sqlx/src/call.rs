//! The statements that read and write cells, as text of their own or as calls of prepared statements.
//!
//! PostgreSQL needs about 70 µs to plan one of them. So the server keeps the plans, under names that all clients share.
//! Everything is sent by the simple query protocol, also `prepare` and `execute`. Behind a pooler, a client may meet a
//! server connection without the statement, which refuses the call. [`Call::statement`] works on any connection.

use std::time::Duration;

use quorate_cells::{Swap, Version};

use crate::sql::bytes;

/// A statement with its arguments.
pub(crate) struct Call {
    template: &'static Template,
    /// Literals without a type, which the server reads faster than casts.
    arguments: Vec<String>,
}

/// A statement in which `$1` and so on stand for the arguments.
struct Template {
    /// Programs with other versions of this crate may share the connection. Change the name when the text changes.
    name: &'static str,
    types: &'static str,
    text: &'static str,
}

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

const LOAD: Template = Template {
    name: "quorate_load_2",
    types: "bytea",
    text: concat!(
        "select concat_ws(' ', case when pg_is_in_recovery() then 'standby' else ",
        clock!(),
        " end, (select write_id::text || ' ' || encode(value, 'hex') from quorate_cell where key = $1))"
    ),
};

const CREATE: Template = Template {
    name: "quorate_create_2",
    types: "bytea, uuid, bytea, float8",
    text: concat!(
        "insert into quorate_cell (key, write_id, value, keep_until) values ($1, $2, $3, ",
        expiry!(),
        ") on conflict (key) do nothing returning ",
        clock!()
    ),
};

/// Leaves the expiry as it is if that keeps the cell long enough, and at most 4 % longer.
const REPLACE: Template = Template {
    name: "quorate_replace_2",
    types: "bytea, uuid, bytea, float8, uuid",
    text: concat!(
        "update quorate_cell set write_id = $2, value = $3, keep_until = case \
         when date_part('epoch', keep_until - clock_timestamp()) between $4 and $4::float8 * 1.04 then keep_until else ",
        expiry!(),
        " end where key = $1 and write_id = $5 returning ",
        clock!()
    ),
};

/// `keep` is limited to this time, which PostgreSQL can still add to a date.
const LONGEST_KEEP: Duration = Duration::from_secs(1_000 * 365 * 86_400);

impl Call {
    pub(crate) fn load(key: &[u8]) -> Self {
        Self {
            template: &LOAD,
            arguments: vec![bytes(key)],
        }
    }

    pub(crate) fn swap(swap: &Swap) -> Self {
        let seconds = swap.keep.map_or_else(
            || "null".to_owned(),
            |keep| format!("'{}'", keep.min(LONGEST_KEEP).as_secs_f64()),
        );
        let mut arguments = vec![
            bytes(&swap.key),
            uuid(swap.write.0),
            bytes(&swap.value),
            seconds,
        ];
        let template = match swap.expected {
            None => &CREATE,
            Some(Version(expected)) => {
                arguments.push(uuid(expected));
                &REPLACE
            }
        };
        Self {
            template,
            arguments,
        }
    }

    /// The whole statement. It needs nothing but the table.
    pub(crate) fn statement(&self) -> String {
        let mut parts = self.template.text.split('$');
        let mut statement = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            // There are fewer than ten arguments.
            let (number, rest) = part.split_at(1);
            let number: usize = number.parse().expect("a number follows `$`");
            statement.push_str(&self.arguments[number - 1]);
            statement.push_str(rest);
        }
        statement
    }

    /// Runs the statement that was prepared on this server connection.
    pub(crate) fn execute(&self) -> String {
        format!(
            "execute {}({})",
            self.template.name,
            self.arguments.join(", ")
        )
    }

    pub(crate) fn prepare_and_execute(&self) -> String {
        let Template { name, types, text } = self.template;
        format!("prepare {name}({types}) as {text}; {}", self.execute())
    }
}

fn uuid(number: u128) -> String {
    format!("'{number:032x}'")
}
