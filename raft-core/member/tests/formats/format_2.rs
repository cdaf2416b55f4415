//! The way from the directories of 0.1.0 to format 2, and the directories in `format-2`.
//!
//! Those never change. Each has a sole member n1, whose writer 1 has added 10 before a snapshot,
//! and whose writer 2 has added 1,000 after it. In memory, both also had the mark `Some(None)`.

use std::time::SystemTime;

use quorate_raft::{Context, Error};
use quorate_test_kit::eventually;

use super::cluster::{Cluster, IDS};
use super::*;

type Mark = Option<Option<u8>>;

/// Extends [`Add`].
#[derive(Deserialize, Serialize)]
struct Marked {
    more: u64,
    writer: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    mark: Mark,
}

/// Extends [`InMemory`].
#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default)]
struct Marks {
    sum: u64,
    marks: Vec<(Mark, SystemTime)>,
    migrations: u32,
}

impl App for Marks {
    type Command = Marked;
    type Response = u64;
    const VERSION: u32 = 2;

    fn apply_in(&mut self, add: Marked, context: &Context) -> Result<u64, StoreError> {
        if add.mark.is_some() {
            self.marks.push((add.mark, context.time()));
        }
        self.sum += add.more;
        Ok(self.sum)
    }

    fn number(add: &Marked) -> Option<(u64, u64)> {
        Some((add.writer?, 1))
    }

    fn upgrade(&mut self, _: u32) -> Result<(), StoreError> {
        self.migrations += 1;
        Ok(())
    }
}

const fn marked(more: u64, writer: Option<u64>, mark: Mark) -> Marked {
    Marked { more, writer, mark }
}

async fn start<A: Stored>(cluster: &Cluster, ids: &[NodeId]) -> Vec<Member<A>> {
    let mut members = Vec::new();
    for id in ids {
        let mut settings = cluster.settings(*id);
        settings.tune(|options| options.snapshot_every = 4);
        members.push(Member::start(settings).await.unwrap());
    }
    members
}

async fn stop<A: Stored>(members: Vec<Member<A>>) {
    for member in members {
        soon("a shutdown", member.shutdown()).await.unwrap();
    }
}

async fn state(member: &Member<Marks>) -> Marks {
    let read = member.read(ReadLevel::Linearizable, |state, _| state.clone());
    read.await.unwrap()
}

#[tokio::test]
async fn a_new_version_brings_time_and_migrations_and_only_a_request_the_encoding() {
    let cluster = Cluster::copy_of("0.1.0", "memory");
    let members = start::<Marks>(&cluster, &IDS).await;
    for member in &members {
        member.write(marked(0, None, Some(Some(1)))).await.unwrap();
    }
    let Err(Error::Refused(why)) = members[0].write(marked(0, None, Some(None))).await else {
        panic!("the command would lose its mark");
    };
    assert!(
        why.contains("`mark`") && why.contains("upgrade_encoding"),
        "{why}"
    );

    members[1].upgrade_encoding().await.unwrap();
    members[0].write(marked(0, None, Some(None))).await.unwrap();
    let written = members[0]
        .read(ReadLevel::Local, |_, at| at.applied)
        .await
        .unwrap();
    eventually("a snapshot", async || {
        members[0].write(marked(0, None, None)).await.unwrap();
        (members[0].status().snapshot >= written).then_some(())
    })
    .await;
    stop(members).await;

    let members = start::<Marks>(&cluster, &IDS).await;
    let state = state(&members[0]).await;
    assert_eq!((state.migrations, state.marks[3].0), (1, Some(None)));
    assert!(state.marks[0].1 > SystemTime::UNIX_EPOCH);
    assert_eq!(members[0].verify().await.unwrap(), []);
}

async fn check_switch<A: Stored<Command = Add, Response = u64>>(
    name: &'static str,
    sum: fn(&A) -> u64,
) {
    let cluster = Cluster::copy_of("0.1.0", name);
    let mut members = start::<A>(&cluster, &IDS[..2]).await;
    cluster.check(&members, 0, sum).await;
    let early = members[0].with_timeout(Duration::from_secs(1));
    assert!(matches!(
        early.upgrade_encoding().await,
        Err(Error::NotDone(_))
    ));
    members.extend(start(&cluster, &IDS[2..]).await);
    members[0].upgrade_encoding().await.unwrap();
    cluster.check(&members, 0, sum).await;
    stop(members).await;
    let members = start::<A>(&cluster, &IDS).await;
    cluster.check(&members, 0, sum).await;

    // The next write of the recorded client adds 100 again, and gets the second encoding.
    let settings = cluster.settings(ID);
    let mut request = pinned(fs::read(settings.data.with_file_name("second.request")).unwrap());
    let sequence = request
        .windows(8)
        .position(|word| word == b"sequence")
        .unwrap();
    request[sequence + 8] += 1;
    let calls = TcpCalls::new(cluster_number(name));
    let answer = eventually("an answer", async || {
        let answer = calls.call(&settings.listen, request.clone().into()).await;
        answer
            .ok()
            .filter(|answer| answer.windows(7).any(|word| word == b"Settled"))
    });
    let [high, low] = 1_216_u16.to_be_bytes();
    assert!(answer.await.ends_with(&[5, 0, 0xc1, 0xcd, high, low]));
    stop(members).await;
}

#[tokio::test]
async fn sessions_stored_responses_and_numbers_work_across_the_switch() {
    tokio::join!(
        Box::pin(check_switch("memory", |state: &InMemory| state.sum)),
        Box::pin(check_switch("stored", |disk: &OnDisk| disk.state.sum)),
    );
}

#[tokio::test]
async fn directories_in_format_2_keep_their_states_times_and_numbers() {
    let directories = [copy_of("format-2/memory"), copy_of("format-2/stored")];
    let [of_memory, of_stored] = directories.each_ref().map(|it| settings(it.path()));
    let memory = Member::<Marks>::start(of_memory).await.unwrap();
    let stored = Member::<OnDisk>::start(of_stored).await.unwrap();
    for (more, writer, sum) in [(1_000, Some(2), 1_010), (10, Some(1), 10)] {
        assert_eq!(
            memory
                .write(marked(more, writer, Some(None)))
                .await
                .unwrap(),
            sum
        );
        assert_eq!(stored.write(Add { more, writer }).await.unwrap(), sum);
    }
    let state = state(&memory).await;
    let at = |micros| {
        (
            Some(None),
            SystemTime::UNIX_EPOCH + Duration::from_micros(micros),
        )
    };
    assert_eq!(
        state.marks,
        [at(1_798_507_368_924_136), at(1_798_507_369_034_566)]
    );
    assert_eq!((state.sum, state.migrations), (1_010, 1));
    assert!(matches!(stored.verify().await, Err(Error::Refused(_))));
}

#[tokio::test]
async fn the_switch_replaces_the_snapshots_that_would_change_a_value() {
    #[derive(Default, Deserialize, Serialize)]
    #[serde(default)]
    struct Lossy {
        sum: u64,
        mark: Mark,
    }
    impl App for Lossy {
        type Command = Add;
        type Response = u64;

        fn apply(&mut self, _: Add) -> Result<u64, StoreError> {
            self.mark = Some(None);
            Ok(0)
        }
    }

    let directory = copy_of("format-1/member");
    let settings = settings(directory.path());
    let member = Member::<Lossy>::start(settings.clone()).await.unwrap();
    let before = member
        .read(ReadLevel::Linearizable, |_, at| at.applied)
        .await
        .unwrap();
    member.upgrade_encoding().await.unwrap();
    stop(vec![member]).await;
    let member = Member::<Lossy>::start(settings).await.unwrap();
    let mark = member.read(ReadLevel::Linearizable, |state, _| state.mark);
    assert_eq!(mark.await.unwrap(), Some(None));
    assert!(member.status().snapshot > before);
}
