//! The statements for the tables of one schema.

use std::sync::Arc;
use std::time::Duration;

use quorate_cells::rows::{FLOOR, age_micros};
use quorate_cells::{Page, Swap};
use thiserror::Error;

use crate::call::{self, Call};
use crate::{bytes, text, uuid};

/// The name of the function contains that of the schema, and PostgreSQL cuts names at 63 bytes.
const MAX_NAME_BYTES: usize = 48;

/// The schema of the tables. Each method is like the function or constant with the same name.
///
/// The default names no schema, so the `search_path` of each connection finds the tables.
#[derive(Clone, Debug)]
pub struct Schema {
    /// Empty, or the quoted name and a dot.
    prefix: Arc<str>,
    /// The name of the function, without schema or quotes.
    function: Arc<str>,
}

/// The name of a schema is not supported.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[error(
    "cannot use the schema {name:?}: a name has 1 to {MAX_NAME_BYTES} ASCII letters, digits, `_` \
     or `-`"
)]
#[non_exhaustive]
pub struct SchemaError {
    name: String,
}

impl Default for Schema {
    fn default() -> Self {
        Self {
            prefix: "".into(),
            function: call::FUNCTION.into(),
        }
    }
}

impl Schema {
    /// The schema with this name, which is case-sensitive. The schema must exist.
    ///
    /// # Errors
    ///
    /// Fails unless the name has 1 to 48 ASCII letters, digits, `_` or `-`.
    pub fn named(name: &str) -> Result<Self, SchemaError> {
        let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
        if !(1..=MAX_NAME_BYTES).contains(&name.len()) || !name.bytes().all(allowed) {
            return Err(SchemaError { name: name.into() });
        }
        Ok(Self {
            prefix: format!("\"{name}\".").into(),
            // The text of the function names the schema. After a schema was renamed, its old
            // function must not be found.
            function: format!("{}_{name}", call::FUNCTION).into(),
        })
    }

    /// See [`CREATE_TABLES`](crate::CREATE_TABLES).
    pub fn create_tables(&self) -> String {
        let statement = call::CREATE_TABLES_IN_SCHEMA.replace("$0", &self.prefix);
        statement.replace("$9", &self.function)
    }

    /// See [`ADD_GRANT_COLUMNS`](crate::ADD_GRANT_COLUMNS).
    pub fn add_grant_columns(&self) -> String {
        crate::ADD_GRANT_COLUMNS.replace("quorate_fence", &self.fences())
    }

    /// See [`DELETE_EXPIRED`](crate::DELETE_EXPIRED).
    pub fn delete_expired(&self) -> String {
        crate::DELETE_EXPIRED.replace("quorate_cell", &format!("{}quorate_cell", self.prefix))
    }

    /// See [`delete_fences`](crate::delete_fences).
    pub fn delete_fences(&self, prefix: &str, age: Duration) -> String {
        let table = self.fences();
        let floor = text(&format!("{FLOOR}{prefix}"));
        let any_floor = text(FLOOR);
        let prefix = text(prefix);
        let before = format!("({})::bigint - {}", call::CLOCK, age_micros(age));
        format!(
            "with deleted as (delete from {table} where resource in (select resource from {table} \
             where newest < (select {before}) and starts_with(resource, {prefix}) and not \
             starts_with(resource, {any_floor}) limit 1000 for update skip locked) returning \
             newest), raised as (insert into {table} as floor (resource, newest) select {floor}, \
             max(newest) from deleted having count(*) > 0 on conflict (resource) do update set \
             newest = greatest(floor.newest, excluded.newest)) select count(*)::text from deleted"
        )
    }

    /// See [`check_durability`](crate::check_durability).
    pub fn check_durability(&self) -> String {
        let prefix = &self.prefix;
        format!(
            "select 'the setting `fsync` is off' where current_setting('fsync', true) = 'off' \
             union all select format('the table %s is unlogged', oid::regclass) from pg_class \
             where relpersistence = 'u' and oid in (to_regclass('{prefix}quorate_cell'), \
             to_regclass('{prefix}quorate_fence'))"
        )
    }

    /// See [`load`](crate::load).
    pub fn load(&self, key: &[u8]) -> String {
        call::load(self, key)
    }

    /// See [`swap`](crate::swap).
    pub fn swap(&self, swap: &Swap) -> String {
        Call::new(self, swap).statement()
    }

    /// See [`swap_unless_locked`](crate::swap_unless_locked).
    pub fn swap_unless_locked(&self, swap: &Swap) -> String {
        call::unless_locked(self.swap(swap))
    }

    /// See [`swap_in`](crate::swap_in).
    pub fn swap_in(&self, swap: &Swap) -> String {
        self.swap_in_within(swap, None)
    }

    #[doc(hidden)]
    pub fn swap_in_within(&self, swap: &Swap, wait: Option<Duration>) -> String {
        let mut write = Call::new(self, swap).in_transaction();
        if let Some(wait) = wait {
            write = [&call::limit_wait(wait), &write, call::RESTORE_WAIT].join("; ");
        }
        format!("{}; {write}", call::REQUIRE_TRANSACTION)
    }

    /// See [`list`](crate::list).
    pub fn list(&self, prefix: &[u8], cursor: Option<&[u8]>) -> String {
        let (from, below) = Page::range(prefix, cursor);
        let from = bytes(&from);
        let below = bytes(&below);
        let most = Page::MAX_CELLS;
        let largest = Page::MAX_VALUE_BYTES;
        format!(
            "select concat_ws(' ', encode(key, 'hex'), case when length(value) <= {largest} then \
             encode(value, 'hex') end) from {}quorate_cell where key >= {from} and key < {below} \
             order by key limit {most}",
            self.prefix
        )
    }

    /// See [`raise_fence_for`](crate::raise_fence_for).
    pub fn raise_fence_for(&self, resource: &str, token: u64, grant: u128) -> String {
        // A larger token wins. An equal token wins only if no grant has raised it yet, so of two
        // holders with one token only the first passes. A raise without a grant leaves the id of an
        // earlier holder in the row, so the id only counts for `grant_token`.
        let changes = format!(
            "fence.newest < {token} or fence.newest = {token} and fence.grant_token is distinct \
             from {token}"
        );
        let values = format!("{token}, {token}, {}::uuid", uuid(grant));
        let raise = self.raise(resource, &values, &changes);
        // The token is read in a second statement. Its new snapshot shows a raise that the first
        // statement waited for.
        let select = self.select_fence("newest::text", resource);
        format!("{raise}; {select} and {}", is_grant(token, grant))
    }

    /// See [`end_older_holders`](crate::end_older_holders).
    pub fn end_older_holders(&self, resource: &str, token: u64) -> String {
        let table = self.fences();
        let name = text(resource);
        let locks = "pg_locks where granted and pid is not null and database = (select oid from \
                     pg_database where datname = current_database())";
        // The transactions that have the advisory lock of a check.
        let find = format!(
            "select '' where set_config('quorate.holders', (select concat(string_agg(\
             virtualtransaction, ' ')) from {locks} and locktype = 'advisory' and mode = \
             'ShareLock' and classid = '{table}'::regclass and objid = hashtext({name})::oid and \
             objsubid = 2), true) is null"
        );
        // The fence is read after the locks, with a new snapshot. A fence only grows, so if it is
        // still older than `token`, each of those transactions has an older token.
        let overtaken = format!("{} and newest >= {token}", self.select_fence("", resource));
        // Two names can have the same hash. While the other one is in use, the locks do not tell
        // whose holder a transaction is.
        let ambiguous = format!(
            "select from {table} as twin where current_setting('quorate.holders') <> '' and \
             hashtext(resource) = hashtext({name}) and resource <> {name} and not exists (select \
             from {table} where resource = twin.resource for update skip locked)"
        );
        format!(
            "set transaction isolation level read committed; {find}; select pid::text, \
             pg_terminate_backend(pid) from {locks} and relation = '{table}'::regclass and mode = \
             'RowShareLock' and virtualtransaction = \
             any(string_to_array(current_setting('quorate.holders'), ' ')) and not exists \
             ({overtaken}) and not exists ({ambiguous})"
        )
    }

    /// See [`check_fence_for`](crate::check_fence_for).
    pub fn check_fence_for(&self, resource: &str, token: u64, grant: u128) -> String {
        self.check(resource, &is_grant(token, grant))
    }

    /// Sets the row to `values` if the fence is missing or `changes` is true. Only then does it
    /// wait for transactions.
    fn raise(&self, resource: &str, values: &str, changes: &str) -> String {
        // `changes` is tested twice. The first test, on the snapshot, skips the locks for a raise
        // that would change nothing. The second one, on the locked row, keeps the fence from going
        // back if another raise came first.
        let table = self.fences();
        let columns = "newest, grant_token, grant_id";
        let lock = self.lock_key(resource);
        let select = self.select_fence("", resource);
        let be_durable = call::BE_DURABLE;
        format!(
            "set transaction isolation level read committed; {be_durable}; insert into {table} as \
             fence (resource, {columns}) select {}, {values} from (select \
             pg_advisory_xact_lock({lock}) where not exists ({select} and not ({changes}))) as \
             turn on conflict (resource) do update set ({columns}) = row({values}) where \
             {changes}; {}",
            text(resource),
            self.lift_above_floors(resource)
        )
    }

    /// Moves a fence past the tokens of deleted fences, in the transaction of its raise. It comes
    /// after the insert, so at READ COMMITTED it sees the floor of each deletion that made room for
    /// that insert.
    fn lift_above_floors(&self, resource: &str) -> String {
        let table = self.fences();
        let floor = text(FLOOR);
        let length = resource.chars().count();
        let resource = text(resource);
        format!(
            "update {table} as fence set newest = floor.newest + 1 from (select max(newest) as \
             newest from {table} where resource = any(array(select {floor} || left({resource}, n) \
             from generate_series(0, {length}) as n))) as floor where resource = {resource} and \
             fence.newest <= floor.newest"
        )
    }

    /// Returns the fence's row if `passes` is true, and locks it until the transaction ends.
    ///
    /// The shared lock on the row keeps a raise out. But new transactions can join that lock while
    /// a raise waits for it, and could starve the raise. So both first take an advisory lock, whose
    /// queue is fair.
    fn check(&self, resource: &str, passes: &str) -> String {
        let select = self.select_fence("newest::text", resource);
        let lock = self.lock_key(resource);
        format!(
            "{select} and {passes} and (select pg_advisory_xact_lock_shared({lock})) is not null \
             for share"
        )
    }

    /// The same for all clients of a table, whether they name its schema or not.
    fn lock_key(&self, resource: &str) -> String {
        let table = self.fences();
        let resource = text(resource);
        format!("'{table}'::regclass::oid::int, hashtext({resource})")
    }

    #[doc(hidden)]
    pub fn select_fence(&self, columns: &str, resource: &str) -> String {
        let table = self.fences();
        let resource = text(resource);
        format!("select {columns} from {table} as fence where resource = {resource}")
    }

    fn fences(&self) -> String {
        format!("{}quorate_fence", self.prefix)
    }

    pub(crate) fn prefix(&self) -> &str {
        &self.prefix
    }

    #[doc(hidden)]
    pub fn function(&self) -> &str {
        &self.function
    }
}

fn is_grant(token: u64, grant: u128) -> String {
    let grant = uuid(grant);
    format!("newest = {token} and grant_token = {token} and grant_id = {grant}")
}
