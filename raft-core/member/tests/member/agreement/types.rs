//! Sound members whose hashes differ because of their types, although their versions are equal.

use quorate_raft_node::health::Condition;

use super::banks::{OnDisk, Receipt};
use super::*;

#[derive(Deserialize, Serialize)]
struct Old<const ERROR: u64 = 0> {
    sum: u64,
}

#[derive(Deserialize, Serialize)]
struct New {
    sum: u64,
    #[serde(default)]
    fee: u64,
}

#[derive(Deserialize, Serialize)]
#[serde(tag = "kind")]
enum Tagged<R> {
    Paid(R),
}

impl<const ERROR: u64> Receipt for Old<ERROR> {
    fn of(sum: u64) -> Self {
        Self { sum: sum + ERROR }
    }
}

impl Receipt for New {
    fn of(sum: u64) -> Self {
        Self { sum, fee: 1 }
    }
}

impl<R: Receipt> Receipt for Tagged<R> {
    fn of(sum: u64) -> Self {
        Self::Paid(R::of(sum))
    }
}

async fn start<R: Receipt>(cluster: &Cluster, id: u64) -> Member<OnDisk<R>> {
    let mut settings = cluster.settings(id);
    settings.tune(|options| {
        options.raft.election_timeout = ELECTION_TIMEOUT;
        options.raft.heartbeat_interval = ELECTION_TIMEOUT / 5;
        options.digest_every = 64;
    });
    Member::start(settings).await.unwrap()
}

/// Lets a member lead and write, until it has seen some more digests.
async fn write_until<R: Receipt>(leader: &Member<OnDisk<R>>, compared: u64, skipped: u64) {
    let before = leader.status().counters;
    eventually("comparisons", async || {
        assert_eq!(leader.status().diverged, []);
        leader.transfer(Some(leader.id())).await.ok()?;
        let write = |number| {
            let leader = apart(leader, number);
            async move { leader.write(1).await.map(drop).unwrap() }
        };
        JoinSet::from_iter((0..64).map(write)).join_all().await;
        let counters = leader.status().counters;
        let is_enough = counters.digests_compared >= before.digests_compared + compared
            && counters.digests_skipped >= before.digests_skipped + skipped;
        is_enough.then_some(())
    })
    .await;
    assert_eq!(leader.status().diverged, []);
}

async fn roll_out<Before: Receipt, After: Receipt>() {
    let cluster = Cluster::of(3);
    let upgraded = [
        start::<After>(&cluster, 1).await,
        start::<After>(&cluster, 2).await,
    ];
    let old = start::<Before>(&cluster, 3).await;
    write_until(&upgraded[0], 2, 2).await;
    write_until(&old, 0, 4).await;
    stop(&old).await;

    let last = start::<After>(&cluster, 3).await;
    write_until(&last, 2, 0).await;
    assert_eq!(upgraded[0].status().diverged, []);
}

#[tokio::test]
async fn a_response_with_a_new_field_marks_no_member() {
    roll_out::<Old, New>().await;
}

#[tokio::test]
async fn a_new_field_under_a_tag_marks_no_member() {
    roll_out::<Tagged<Old>, Tagged<New>>().await;
}

#[tokio::test]
async fn wrong_responses_of_a_state_on_disk_mark_their_member() {
    async fn find<Right: Receipt, Wrong: Receipt>() {
        let cluster = Cluster::of(3);
        let first = start::<Right>(&cluster, 1).await;
        let _second = start::<Right>(&cluster, 2).await;
        let wrong = start::<Wrong>(&cluster, 3).await;
        eventually("a mark", async || {
            // A leader that marks itself fails the writes that it has taken.
            let _ = first.write(1).await;
            wrong.status().mark()
        })
        .await;
        assert_eq!(first.status().mark(), None);
    }
    find::<Old, Old<1>>().await;
    find::<Tagged<Old>, Tagged<Old<1>>>().await;
}

/// Each member writes its letters in another order.
#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(from = "String", into = "String")]
struct Letters(HashSet<char>);

impl From<String> for Letters {
    fn from(text: String) -> Self {
        Self(text.chars().collect())
    }
}

impl From<Letters> for String {
    fn from(letters: Letters) -> Self {
        letters.0.into_iter().collect()
    }
}

impl App for Letters {
    const SNAPSHOTS_MAY_CHANGE_STATE: bool = true;
    type Command = String;
    type Response = ();

    fn apply(&mut self, text: String) -> Result<(), StoreError> {
        self.0.extend(text.chars());
        Ok(())
    }
}

#[tokio::test]
async fn a_state_that_changes_on_purpose_raises_no_alarm() {
    let cluster = Cluster::of(3);
    let mut members = Vec::new();
    for id in 1..=3 {
        let mut settings = cluster.settings(id);
        settings.verify_every = Some(Duration::from_millis(20));
        members.push(Member::<Letters>::start(settings).await.unwrap());
    }
    members[0].write(('a'..='z').collect()).await.unwrap();
    // Each comparison writes one entry.
    let last = || members[0].status().raft.last.index.0;
    let before = last();
    until("some comparisons", || last() > before + 10).await;
    for member in &members {
        let conditions = member.status().conditions(member.id());
        assert!(!conditions.contains(Condition::Tied));
        assert_eq!(member.status().diverged, []);
    }
}
