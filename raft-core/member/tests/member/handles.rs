//! Values of the program in the state, async engines, and the time of a query.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::SystemTime;

use quorate_raft::{Context, GroupId, Groups, Handles, Note, Rest};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};

use super::*;

#[derive(Default, Deserialize, Serialize)]
struct Shown {
    sum: u64,
    #[serde(skip)]
    gauge: Arc<AtomicU64>,
}

impl App for Shown {
    type Command = u64;
    type Response = ();

    fn attach(&mut self, handles: &Handles) -> Result<(), StoreError> {
        self.gauge = Arc::clone(handles.get()?);
        Ok(())
    }

    fn apply(&mut self, more: u64) -> Result<(), StoreError> {
        self.sum += more;
        self.gauge.store(self.sum, SeqCst);
        Ok(())
    }
}

impl Cluster {
    fn with_gauge(&self, id: u64) -> (Settings, Arc<AtomicU64>) {
        let gauge = Arc::<AtomicU64>::default();
        let mut settings = self.settings(id);
        settings.handles = Handles::default().with(7_u8).with(Arc::clone(&gauge));
        (settings, gauge)
    }
}

#[tokio::test]
async fn each_member_keeps_its_own_handles_through_snapshots_and_restarts() {
    let cluster = Cluster::of(1);
    let error = Member::<Shown>::start(cluster.settings(1)).await;
    let error = error.unwrap_err().to_string();
    assert!(
        error.contains("the handles have no `alloc::sync::Arc<"),
        "{error}"
    );

    // The first state reaches both members as a snapshot.
    let (settings, first_gauge) = cluster.with_gauge(1);
    let sum = 10;
    let first = Member::found(
        settings.clone(),
        Shown {
            sum,
            ..Shown::default()
        },
    );
    let first = let_grow(first.await.unwrap(), settings).await;
    for round in 1..=2 {
        let (mut settings, gauge) = cluster.with_gauge(2);
        settings.join = vec![cluster.address(1)];
        settings.read_replica = true;
        let second = Member::<Shown>::start(settings).await.unwrap();
        second.write(1).await.unwrap();
        first.ready().await.unwrap();
        assert_eq!(
            [&gauge, &first_gauge].map(|it| it.load(SeqCst)),
            [10 + round; 2]
        );
        stop(&second).await;
    }
}

#[tokio::test]
async fn each_group_gets_the_handles_of_its_host() {
    let cluster = Cluster::of(2);
    let (first, _) = cluster.with_gauge(1);
    let (second, gauge) = cluster.with_gauge(2);
    let first = Groups::<Shown>::open(first).await.unwrap();
    let _second = Groups::<Shown>::open(second).await.unwrap();
    let ids = [1, 2].map(NodeId);
    let member = first.create(GroupId(1), &ids, Shown::default()).await;
    member.unwrap().write(3).await.unwrap();
    until("the gauge of the second host", || gauge.load(SeqCst) == 3).await;
}

/// A sum in a file, behind a task on the program's runtime.
struct AsyncSum {
    runtime: Handle,
    engine: mpsc::Sender<(u64, oneshot::Sender<u64>)>,
    sum: u64,
    notes: Vec<Vec<u8>>,
    file: PathBuf,
}

impl App for AsyncSum {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, more: u64) -> Result<u64, StoreError> {
        self.sum = self.runtime.block_on(async {
            let (answer, answered) = oneshot::channel();
            self.engine.send((more, answer)).await?;
            Ok::<_, StoreError>(answered.await?)
        })?;
        Ok(self.sum)
    }
}

impl AsyncSum {
    fn save(&self, file: &Path) -> Result<(), StoreError> {
        let bytes = serde_json::to_vec(&(self.sum, &self.notes))?;
        Ok(std::fs::write(file, bytes)?)
    }
}

impl Stored for AsyncSum {
    fn open_with(directory: &Path, handles: &Handles) -> Result<Self, StoreError> {
        let runtime: &Handle = handles.get()?;
        let file = directory.join("sum");
        let saved = runtime.block_on(async {
            tokio::time::sleep(Duration::from_millis(1)).await;
            std::fs::read(&file).unwrap_or_else(|_| b"[0,[]]".into())
        });
        let (mut sum, notes): (u64, _) = serde_json::from_slice(&saved)?;
        let (engine, mut requests) = mpsc::channel::<(u64, oneshot::Sender<_>)>(1);
        runtime.spawn(async move {
            while let Some((more, answer)) = requests.recv().await {
                sum += more;
                let _ = answer.send(sum);
            }
        });
        let runtime = runtime.clone();
        Ok(Self {
            runtime,
            engine,
            sum,
            notes,
            file,
        })
    }

    fn notes(&self) -> Result<Vec<Vec<u8>>, StoreError> {
        Ok(self.notes.clone())
    }

    fn commit(&mut self, note: Note<'_>) -> Result<(), StoreError> {
        self.notes.truncate(note.number as usize);
        self.notes.push(note.bytes.to_vec());
        self.save(&self.file)
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        self.save(&directory.join("sum")).map(|()| Rest::none())
    }
}

impl Cluster {
    fn with_runtime(&self) -> Settings {
        let mut settings = self.settings(1);
        settings.handles = Handles::default().with(Handle::current());
        settings
    }
}

async fn awaits_its_engine() {
    let cluster = Cluster::of(1);
    for expected in [5, 10] {
        let member = Member::<AsyncSum>::start(cluster.with_runtime()).await;
        let member = member.unwrap();
        assert_eq!(member.write(5).await.unwrap(), expected);
        stop(&member).await;
    }
    let cluster = Cluster::of(1);
    let host = Groups::<AsyncSum>::open(cluster.with_runtime())
        .await
        .unwrap();
    let handles = cluster.with_runtime().handles;
    let own = tempfile::tempdir().unwrap();
    let path = own.path().to_owned();
    let first = tokio::task::spawn_blocking(move || AsyncSum::open_with(&path, &handles));
    let first = first.await.unwrap().unwrap();
    let member = host.create(GroupId(1), &[NodeId(1)], first).await.unwrap();
    assert_eq!(member.write(7).await.unwrap(), 7);
    host.shutdown().await;
}

#[tokio::test]
async fn a_state_awaits_an_engine_on_a_runtime_with_one_thread() {
    awaits_its_engine().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_awaits_an_engine_on_a_runtime_with_many_threads() {
    awaits_its_engine().await;
}

#[derive(Default, Deserialize, Serialize)]
struct Clock;

impl App for Clock {
    type Command = ();
    type Response = SystemTime;

    fn apply_in(&mut self, (): (), context: &Context) -> Result<SystemTime, StoreError> {
        Ok(context.time())
    }

    fn query_in(&self, (): &(), time: SystemTime) -> Result<Option<SystemTime>, StoreError> {
        Ok(Some(time))
    }
}

#[tokio::test]
async fn a_query_sees_the_time_of_the_newest_command_on_every_member() {
    let cluster = Cluster::of(2);
    let members = cluster.found::<Clock>().await;
    let mut last = SystemTime::UNIX_EPOCH;
    for _ in 0..2 {
        let written = members[0].write(()).await.unwrap();
        assert!(written > std::mem::replace(&mut last, written));
        for member in &members {
            let client = Client::<Clock>::new(ClientSettings::new([member.address()]));
            assert_eq!(client.unwrap().read(()).await.unwrap(), written);
        }
    }
}
