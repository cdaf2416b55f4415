//! Lists, which come in pages.

use serde::Serialize;

use super::connect::answer;
use super::{CommandError, line};
use crate::api::List;
use crate::client::{Client, Outcome, Page};
use crate::terminal::{Table, print};

/// Prints each page when it arrives: as JSON lines, or as a table. Returns the revision of the
/// first one.
pub(super) async fn print_pages<T: Serialize, const N: usize>(
    client: &mut Client,
    json: bool,
    mut page: Page,
    head: Option<[&str; N]>,
    row: impl Fn(&T) -> [String; N],
    mut ask: impl AsyncFnMut(&mut Client, &Page) -> Outcome<List<T>>,
) -> Result<u64, CommandError> {
    let mut first = None;
    let mut table = Table::new();
    let mut rows: Vec<_> = head.iter().map(|head| head.map(str::to_owned)).collect();
    loop {
        let list = answer(ask(client, &page).await)?;
        let first = *first.get_or_insert(list.revision);
        print(if json {
            list.entries.iter().map(line).collect()
        } else {
            rows.extend(list.entries.iter().map(&row));
            table.lines(&rows)
        })?;
        rows.clear();
        match list.next {
            Some(next) => page.after = next,
            None => return Ok(first),
        }
    }
}
