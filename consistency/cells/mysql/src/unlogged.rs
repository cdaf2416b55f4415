//! Keeps the values of cells out of sqlx's log, which shows the text of each slow statement.
//!
//! sqlx's settings for its log belong to the user's connections, and cannot be changed for one
//! statement. So a write runs under a `tracing` subscriber that takes nothing.
//!
//! That does not work for a program that only has a logger of `log`: `tracing` stops forwarding all
//! events to `log` once any subscriber has been set. There, the value goes ahead as a bound
//! parameter, which costs a round trip.

use std::pin::Pin;
use std::sync::LazyLock;
use std::task::{Context, Poll};

use quorate_cells::BoxFuture;
use sqlx::{MySqlConnection, query};
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::NoSubscriber;
use tracing::{Dispatch, Event, Metadata, Subscriber, dispatcher};

use crate::connection::{fetch, literal, number};

/// How a value gets into the statement that writes it. Run that statement as [`Unlogged`].
pub(crate) struct Value {
    pub(crate) expression: String,
    /// Statements to append, which remove the value from the session.
    pub(crate) clean_up: &'static str,
}

impl Value {
    pub(crate) async fn prepare(
        connection: &mut MySqlConnection,
        value: &[u8],
    ) -> sqlx::Result<Self> {
        if has_subscriber() || !log::log_enabled!(target: "sqlx::query", log::Level::Error) {
            return Ok(Self {
                expression: literal(value),
                clean_up: "",
            });
        }
        let send = query("set @quorate_value = cast(? as binary)").bind(value);
        send.execute(connection).await?;
        Ok(Self {
            expression: "@quorate_value".into(),
            clean_up: "; set @quorate_value = null",
        })
    }

    /// Removes the value from the caller's session, if the server has skipped `clean_up`.
    pub(crate) async fn forget_after(&self, error: &sqlx::Error, connection: &mut MySqlConnection) {
        if let Some(clean_up) = self.clean_up.strip_prefix(';')
            && number(error).is_some()
        {
            let _ = fetch::<()>(connection, clean_up).await;
        }
    }
}

/// A future whose events reach no subscriber. sqlx also logs a statement when it is dropped.
pub(crate) struct Unlogged<'a, T>(Option<BoxFuture<'a, T>>);

impl<'a, T> Unlogged<'a, T> {
    pub(crate) fn new(future: impl Future<Output = T> + Send + 'a) -> Self {
        Self(Some(Box::pin(future)))
    }
}

impl<T> Future for Unlogged<'_, T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let future = self.0.as_mut().expect("only the drop takes the future");
        silently(|| future.as_mut().poll(context))
    }
}

impl<T> Drop for Unlogged<'_, T> {
    fn drop(&mut self) {
        silently(|| self.0 = None);
    }
}

fn has_subscriber() -> bool {
    dispatcher::get_default(|current| !current.is::<NoSubscriber>())
}

fn silently<T>(work: impl FnOnce() -> T) -> T {
    // `tracing` does not register `Dispatch::none`. If sqlx first logged under that one, `tracing`
    // would remember that nobody wants sqlx's events, also those of the user's statements.
    static SILENT: LazyLock<Dispatch> = LazyLock::new(|| Dispatch::new(Silent));
    if has_subscriber() {
        dispatcher::with_default(&SILENT, work)
    } else {
        work()
    }
}

/// Like [`NoSubscriber`], but does not raise the program's maximum level to `TRACE`.
struct Silent;

impl Subscriber for Silent {
    fn enabled(&self, _: &Metadata<'_>) -> bool {
        false
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::OFF)
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, _: &Event<'_>) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
