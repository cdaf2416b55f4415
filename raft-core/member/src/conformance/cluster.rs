//! Takes a state through a transfer, a backup and a restore, in real members.

use std::fmt::Debug;
use std::ops::Range;
use std::sync::Arc;

use quorate_raft_node::env::Env;

use super::{Subject, breaks, compare, migrate};
use crate::backup::blocking;
use crate::{Founding, Member, NodeId, ReadLevel, Settings, StoreError, Stored};

const TRANSFER: &str = "a member that joins must get the state of the leader";
const BACKUP: &str = "a member that has received its state must be able to save a backup";
const RESTORE: &str = "a new cluster must begin with the state of its backup";

pub(super) async fn check<A: Stored, V: Debug + PartialEq + Send + 'static>(
    env: &Arc<dyn Env>,
    subject: &Arc<Subject<A, V>>,
) -> Result<(), StoreError> {
    let backup = subject.root.path.join("backup");
    let joined = join(env, subject).await;
    let (members, expected) = joined.map_err(breaks("transfer", TRANSFER))?;
    let saved = members[1].backup(&backup).await;
    saved.map_err(|error| breaks("backup", BACKUP)(error.into()))?;
    for member in members {
        member.shutdown().await?;
    }
    let restored = async {
        let mut settings = alone(subject, 3);
        settings.restore = Some(backup);
        let member = Member::start(settings).await?;
        compare(&view(subject, &member).await?, &expected)?;
        write(subject, &member, 20..25).await?;
        Ok(member.shutdown().await?)
    };
    restored.await.map_err(breaks("restore", RESTORE))
}

/// Returns a cluster of two, and its content.
async fn join<A: Stored, V: Debug + PartialEq + Send + 'static>(
    env: &Arc<dyn Env>,
    subject: &Arc<Subject<A, V>>,
) -> Result<([Member<A>; 2], V), StoreError> {
    // The log of a cluster with a first state begins after that state, so a join needs a copy.
    let own = Arc::clone(subject);
    let first = blocking(env, move || {
        let mut first = own.open("imported")?;
        migrate(&mut first).map(|()| first)
    });
    let first = Member::found(alone(subject, 1), first.await?).await?;
    write(subject, &first, 0..10).await?;
    first.shutdown().await?;
    // It takes a second member only with settings that cannot bootstrap another cluster.
    let mut resumed = alone(subject, 1);
    resumed.founding = Founding::Never;
    let first = Member::start(resumed).await?;
    first.ready().await?;
    let mut joining = settings(subject, 2);
    joining.join = vec![first.address()];
    let second = Member::start(joining).await?;
    second.ready().await?;
    write(subject, &second, 10..20).await?;
    let expected = view(subject, &first).await?;
    compare(&view(subject, &second).await?, &expected)?;
    Ok(([first, second], expected))
}

fn settings<A, V>(subject: &Subject<A, V>, id: u64) -> Settings {
    let id = NodeId(id);
    let mut settings = Settings::new(id, subject.root.path.join(id.to_string()), "127.0.0.1:0");
    settings.handles = subject.handles.clone();
    settings
}

fn alone<A, V>(subject: &Subject<A, V>, id: u64) -> Settings {
    let mut settings = settings(subject, id);
    settings.founders = [(settings.id, settings.listen.clone())].into();
    settings
}

async fn write<A: Stored, V>(
    subject: &Subject<A, V>,
    member: &Member<A>,
    commands: Range<usize>,
) -> Result<(), StoreError> {
    for number in commands {
        member.write(subject.command(number)?).await?;
    }
    Ok(())
}

async fn view<A: Stored, V: Send + 'static>(
    subject: &Arc<Subject<A, V>>,
    member: &Member<A>,
) -> Result<V, StoreError> {
    let subject = Arc::clone(subject);
    let view = move |app: &A, _| (subject.view)(app);
    Ok(member.read(ReadLevel::Linearizable, view).await?)
}
