//! Bundles and backups that take longer than a first attempt, which is 2 s.
//!
//! On a busy machine, a working member can look stalled. So most tests repeat their call until one
//! has needed no retry.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use bytes::Bytes;
use quorate_raft::{Admin, Connections};
use tokio::io::{self, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::*;

const BYTES_PER_SECOND: usize = 128 << 10;
/// The slow link needs 3 s for these.
const LARGE: usize = 3 * BYTES_PER_SECOND;

#[derive(Default, Deserialize, Serialize)]
struct Blobs(Vec<Bytes>);

#[derive(Clone, Default, Deserialize, Serialize)]
struct Put {
    blob: Bytes,
    work: Duration,
    response_bytes: usize,
}

impl Put {
    fn of(bytes: usize) -> Self {
        Self {
            blob: vec![7; bytes].into(),
            ..Self::default()
        }
    }

    fn returning(response_bytes: usize) -> Self {
        Self {
            response_bytes,
            ..Self::default()
        }
    }
}

impl App for Blobs {
    type Command = Put;
    type Response = Bytes;

    fn apply(&mut self, put: Put) -> Result<Bytes, StoreError> {
        std::thread::sleep(put.work);
        self.0.push(put.blob);
        Ok(vec![7; put.response_bytes].into())
    }

    fn query(&self, put: &Put) -> Result<Option<Bytes>, StoreError> {
        Ok(Some(vec![7; put.response_bytes].into()))
    }
}

/// Settings for a slow link with a large buffer, and the bytes that it has carried.
fn slow_link(cluster: &Cluster) -> (ClientSettings, Arc<AtomicUsize>) {
    let carried = Arc::<AtomicUsize>::default();
    let counter = Arc::clone(&carried);
    let mut settings = cluster.client_settings();
    settings.connections = Some(Connections::new(move |address| {
        let counter = Arc::clone(&counter);
        async move {
            let (from_member, to_member) = Connections::open_socket(address).await?.into_split();
            let (near, far) = io::duplex(4 << 20);
            let (from_client, to_client) = io::split(far);
            tokio::spawn(trickle(from_client, to_member, Arc::clone(&counter)));
            tokio::spawn(trickle(from_member, to_client, counter));
            Ok(near)
        }
    }));
    (settings, carried)
}

async fn trickle(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    carried: Arc<AtomicUsize>,
) -> io::Result<()> {
    let mut buffer = vec![0; BYTES_PER_SECOND / 16];
    while let count @ 1.. = from.read(&mut buffer).await? {
        tokio::time::sleep(Duration::from_secs(count as u64) / BYTES_PER_SECOND as u32).await;
        carried.fetch_add(count, SeqCst);
        to.write_all(&buffer[..count]).await?;
    }
    to.shutdown().await
}

/// A session keeps only 8 MiB of the responses for a retry.
#[tokio::test]
async fn a_client_gets_all_responses_of_a_bundle_that_is_applied_slowly() {
    let cluster = Cluster::of(3);
    let members = cluster.found::<Blobs>().await;
    let put = Put {
        work: Duration::from_millis(30),
        ..Put::returning(100_000)
    };
    for after_leader in [0, 1] {
        eventually("a call with all responses", async || {
            let mut settings = cluster.client_settings();
            let first = (leader(&members).await + after_leader) % 3;
            settings.addresses.rotate_left(first);
            let client = Client::<Blobs>::new(settings).unwrap();
            let results = client.write_many(vec![put.clone(); 100]).await;
            results.iter().all(Result::is_ok).then_some(())
        })
        .await;
    }
}

async fn crosses_a_slow_link_once(call: impl AsyncFn(&Client<Blobs>) -> Result<Bytes, Error>) {
    let cluster = Cluster::of(1);
    let member = cluster.start::<Blobs>(1).await;
    member.write(Put::default()).await.unwrap();
    eventually("a call that is sent once", async || {
        let (settings, carried) = slow_link(&cluster);
        call(&Client::new(settings).unwrap()).await.unwrap();
        assert!(carried.load(SeqCst) > LARGE);
        (carried.load(SeqCst) < LARGE + LARGE / 10).then_some(())
    })
    .await;
}

#[tokio::test]
async fn large_commands_and_responses_cross_a_slow_link_once() {
    tokio::join!(
        crosses_a_slow_link_once(async |client| client.write(Put::of(LARGE)).await),
        crosses_a_slow_link_once(async |client| client.write(Put::returning(LARGE)).await),
        crosses_a_slow_link_once(async |client| client.read(Put::returning(LARGE)).await),
    );
}

#[tokio::test]
async fn a_write_times_out_although_its_response_is_arriving() {
    let cluster = Cluster::of(1);
    let _member = cluster.start::<Blobs>(1).await;
    let client = Client::<Blobs>::new(slow_link(&cluster).0).unwrap();
    client.write(Put::default()).await.unwrap();
    let client = client.with_timeout(Duration::from_secs(3));
    let result = client.write(Put::returning(10 * LARGE)).await;
    let result = result.map(|response| response.len());
    assert!(matches!(result, Err(Error::Unknown(_))), "{result:?}");
}

/// The chunk takes longer than the timeouts of both sides.
#[tokio::test]
async fn a_backup_goes_on_while_its_bytes_arrive() {
    let timeout = Duration::from_secs(3);
    let cluster = Cluster::of(1);
    let mut settings = cluster.settings(1);
    settings.insecure_admin = true;
    settings.timeout = timeout;
    let member = Member::<Blobs>::start(settings).await.unwrap();
    let member = member.with_timeout(PATIENCE);
    member.write(Put::of(2 * LARGE)).await.unwrap();
    let file = cluster.directory.path().join("backup");
    eventually("a backup that is sent once", async || {
        let (mut settings, carried) = slow_link(&cluster);
        settings.timeout = timeout;
        Admin::new(settings).unwrap().backup(&file).await.ok()?;
        (carried.load(SeqCst) < 3 * LARGE).then_some(())
    })
    .await;
    assert!(file.metadata().unwrap().len() > 2 * LARGE as u64);
}
