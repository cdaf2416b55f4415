//! The gRPC API.

use quorate_raft::{Error, Member, ReadLevel, StoreError};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use crate::store::{Change, Command, Store, View};

tonic::include_proto!("metadata");

type Answer<T> = Result<Response<T>, Status>;

pub struct Api(pub Member<Store>);

#[tonic::async_trait]
impl metadata_server::Metadata for Api {
    type WatchStream = ReceiverStream<Result<Entries, Status>>;

    async fn put(&self, request: Request<PutRequest>) -> Answer<Empty> {
        let PutRequest { entry, ttl_ms } = request.into_inner();
        let entry = entry.ok_or_else(|| Status::invalid_argument("the entry is missing"))?;
        let change = (entry.key, entry.value);
        let written = self.0.write(Command::Put { change, ttl_ms }).await;
        written.map(|_| Response::new(Empty {})).map_err(status)
    }

    async fn list(&self, request: Request<Prefix>) -> Answer<Entries> {
        let view = self
            .0
            .read(ReadLevel::Linearizable, |store, _| store.view());
        let view = view.await.map_err(status)?;
        let listed = list(view, request.into_inner().prefix).await;
        listed.map(Response::new)
    }

    async fn watch(&self, request: Request<Prefix>) -> Answer<Self::WatchStream> {
        let prefix = request.into_inner().prefix;
        // The changes begin exactly after the view.
        let (view, mut changes) = self.0.changes(Store::view).await.map_err(status)?;
        let first = list(view, prefix.clone()).await?;
        let (sender, stream) = mpsc::channel(16);
        tokio::spawn(async move {
            let follow = async {
                let _ = sender.send(Ok(first)).await;
                while let Some(mut changed) = changes.next().await.map(|it| it.response) {
                    changed.retain(|(key, _)| key.starts_with(&prefix));
                    if !changed.is_empty() {
                        let _ = sender.send(Ok(entries(changed))).await;
                    }
                }
            };
            tokio::select! {
                () = follow => {}
                () = sender.closed() => {}
            }
        });
        Ok(Response::new(stream.into()))
    }
}

/// The scan runs on a thread of the caller, so it delays no write.
async fn list(view: Result<View, StoreError>, prefix: String) -> Result<Entries, Status> {
    let scan = tokio::task::spawn_blocking(move || view?.list(&prefix)).await;
    let found = scan.unwrap_or_else(|panic| Err(panic.into()));
    let failed = |error: StoreError| Status::unavailable(error.to_string());
    found.map(entries).map_err(failed)
}

fn entries(changes: Vec<Change>) -> Entries {
    let entries = changes.into_iter().map(|(key, value)| Entry { key, value });
    Entries {
        entries: entries.collect(),
    }
}

fn status(error: Error) -> Status {
    match error {
        Error::NotDone(why) => Status::unavailable(why),
        Error::Refused(why) => Status::invalid_argument(why),
        error => Status::unknown(error.to_string()),
    }
}
