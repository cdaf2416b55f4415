//! The commands of the store.

use quorate_raft::{Error, Member, Stored, check_stored};
use quorate_raft_fjall::{Command, Response, Store};

#[tokio::test]
async fn the_store_keeps_the_rules_of_stored() {
    let key = |number: u64| format!("key {}", number % 7);
    let command = |number: u64| match number % 10 {
        9 => Command::Delete(key(number)),
        _ => Command::Append(key(number), number.to_string().into()),
    };
    let view = move |store: &Store| Vec::from_iter((0..7).map(|it| store.get(&key(it)).unwrap()));
    check_stored(command, view).await.unwrap();
}

#[tokio::test]
async fn the_longest_key_works_and_a_longer_one_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let member = Member::for_test(Store::open(directory.path()).unwrap()).await;
    let key = "k".repeat(65_534);
    let get = async || member.write(Command::Get(key.clone())).await.unwrap();
    let append = Command::Append(key.clone(), "value".into());
    assert_eq!(member.write(append).await.unwrap(), Response::Length(5));
    assert_eq!(get().await, Response::Value(Some("value".into())));
    member.write(Command::Delete(key.clone())).await.unwrap();
    assert_eq!(get().await, Response::Value(None));

    let refused = member.write(Command::Delete(format!("{key}k"))).await;
    assert!(matches!(refused, Err(Error::Refused(_))), "{refused:?}");
    member.shutdown().await.unwrap();
}
