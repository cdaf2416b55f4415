//! Why a fence has refused a holder.

use crate::sql::Schema;
use crate::sql::call::CLOCK;

/// The call that the fence has refused.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Step {
    Raise,
    Begin,
}

/// A statement that reads the time of the server, the token of the fence, and the token that its
/// grant is for. `to_jsonb` lets it work on a table without the columns for grants.
pub(crate) fn read_fence(schema: &Schema, resource: &str) -> String {
    let columns = "concat_ws(' ', newest, to_jsonb(fence) ->> 'grant_token')";
    let fence = schema.select_fence(columns, resource);
    format!("select concat_ws(' ', {CLOCK}, ({fence}))")
}

/// The cause of a refusal. `fence` is the answer to [`read_fence`].
pub(crate) fn explain(token: u64, step: Step, fence: &str) -> String {
    let mut numbers = fence.split(' ').map(|number| number.parse::<u64>().ok());
    let [micros, newest, granted] = [(); 3].map(|()| numbers.next().flatten());
    match newest {
        // The fence accepted this token before, so the larger one came later.
        Some(newest) if newest > token && step == Step::Begin => {
            format!("a newer lease holder has raised it to {newest}")
        }
        // A token is at least the time of its grant in microseconds.
        Some(newest) if newest > token && Some(newest) > micros => format!(
            "it is at {newest}, which is ahead of the database's clock. If the store of the \
             leases has lost writes, its tokens are behind until its clock has passed that number \
             of microseconds since 1970; check the clocks"
        ),
        Some(newest) if newest > token => format!(
            "a newer lease holder has raised it to {newest}. If new holders are refused too, the \
             store of the leases has lost writes and its clock is behind"
        ),
        Some(newest) if newest == token && granted == Some(token) => {
            "another grant has raised it with the same token, because the store of the leases has \
             lost writes"
                .into()
        }
        _ => "the fence went back, because its database has lost writes or its row was changed or \
              deleted"
            .into(),
    }
}
