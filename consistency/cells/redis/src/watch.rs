//! Finds the primaries of a cluster that may lose writes.
//!
//! A check waits for every primary, also a silent one. So a task asks, and no call waits for it.

use std::io;
use std::sync::{Arc, Mutex};

use quorate_cells::CellError;
use redis::RedisResult;
use redis::aio::ConnectionLike;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use crate::SetupError;
use crate::check::{INTERVAL, Judge};
use crate::connection::{RESPONSE_TIMEOUT, lock};
use crate::settings::{self, Shown};

/// Repeats the check while calls are made.
#[derive(Clone)]
pub(crate) struct Watch {
    refusal: Arc<Mutex<Option<SetupError>>>,
    /// Asks the task for a check. The task ends with the last clone.
    check: mpsc::Sender<()>,
}

impl Watch {
    /// Waits for the first check, unless the program accepts lost writes.
    pub(crate) async fn start(
        connection: Arc<Mutex<impl ConnectionLike + Clone + Send + 'static>>,
        accepts_loss: bool,
    ) -> Result<Self, SetupError> {
        let judge = Judge::new(accepts_loss);
        if !accepts_loss {
            let shown = read(&judge, &connection).await?;
            judge.refusal(&shown)?.map_or(Ok(()), Err)?;
        }
        let (check, mut requests) = mpsc::channel(1);
        let refusal = Arc::default();
        let shared = Arc::clone(&refusal);
        tokio::spawn(async move {
            if !accepts_loss {
                sleep(INTERVAL).await;
            }
            while requests.recv().await.is_some() {
                // A node that is down changes nothing about the last result.
                if let Ok(shown) = read(&judge, &connection).await {
                    if judge.is_blind(&shown) {
                        return;
                    }
                    if let Ok(found) = judge.refusal(&shown) {
                        *lock(&shared) = found;
                    }
                }
                sleep(INTERVAL).await;
            }
        });
        Ok(Self { refusal, check })
    }

    /// Decides whether a call may be sent.
    pub(crate) fn admit(&self) -> Result<(), CellError> {
        // A full channel already has a request.
        let _ = self.check.try_send(());
        match lock(&self.refusal).clone() {
            Some(refusal) => Err(CellError::NotDone(refusal.into())),
            None => Ok(()),
        }
    }
}

async fn read(
    judge: &Judge,
    connection: &Mutex<impl ConnectionLike + Clone>,
) -> RedisResult<Shown> {
    let connection = lock(connection).clone();
    let config = settings::config_of_primaries(connection.clone());
    let shown = judge.read(Shown::info(connection), config);
    let shown = timeout(RESPONSE_TIMEOUT, shown).await;
    shown.map_err(io::Error::from)?
}
