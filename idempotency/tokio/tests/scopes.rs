//! Scopes that a user of the HTTP layer can have.

use quorate_cells::ListCells as _;
use quorate_idempotency_tokio::{
    BoxError, CallError, Fingerprint, Key, Mark, Once, Resolution, shell,
};

use crate::world::{Database, Outcome, Transaction, listed, outcome, ran, replayed};

async fn call(once: &Once, scope: &str, name: &str) -> Result<Outcome, CallError<BoxError>> {
    let key = Key::new(scope, name).unwrap();
    outcome(once, &key, &(), async |_| Ok("done".into())).await
}

#[track_caller]
fn assert_refused(ended: Result<Outcome, CallError<BoxError>>, scope: &str) {
    let message = ended.unwrap_err().to_string();
    let expected = [
        &format!("{scope:?}"),
        "`Once::share_scopes_with_http`",
        "forgets",
    ];
    assert!(expected.iter().all(|it| message.contains(it)), "{message}");
}

#[tokio::test(start_paused = true)]
async fn new_work_needs_a_scope_that_begins_with_a_hash_sign() {
    let database = Database::default();
    let once = Once::new(database.clone());
    for scope in ["payments", "pay#ments", ""] {
        assert_refused(call(&once, scope, "a").await, scope);
    }
    assert_eq!(database.list(b"", None).await.unwrap().cells, []);
    assert_eq!(call(&once, "#payments", "a").await.unwrap(), ran("done"));
}

#[tokio::test(start_paused = true)]
async fn a_key_that_an_http_user_has_taken_is_refused_for_its_scope() {
    let once = Once::new(Database::default());
    let key = Key::new("payments", "a").unwrap();
    let request = shell::claim(&once, &key, Fingerprint(7)).await.unwrap();
    request.unwrap();
    assert_refused(call(&once, "payments", "a").await, "payments");
}

#[tokio::test(start_paused = true)]
async fn stored_keys_keep_their_answers_and_their_cells() {
    let database = Database::default();
    let once = Once::new(database.clone());
    let sharing = once.clone().share_scopes_with_http();
    assert_eq!(call(&sharing, "shop", "a").await.unwrap(), ran("done"));
    assert_eq!(call(&once, "shop", "a").await.unwrap(), replayed("done"));
    let cells = database.list(b"", None).await.unwrap().cells;
    assert_eq!(cells[0].0, "idempotency/4/shop/a");

    let key = Key::new("shop", "b").unwrap();
    let fails = async |_| {
        assert_eq!(call(&once, "shop", "b").await.unwrap(), Outcome::Busy);
        Err("no luck".into())
    };
    outcome(&sharing, &key, &(), fails).await.unwrap_err();
    assert_eq!(call(&once, "shop", "b").await.unwrap(), Outcome::InDoubt);
    assert_refused(call(&once.clone().repeatable(), "shop", "b").await, "shop");

    let token = listed(&once, &database).await[0].1;
    let resolved = once.resolve(&key, token, Resolution::NotDone);
    resolved.await.unwrap();
    assert_refused(call(&once, "shop", "b").await, "shop");
    assert_eq!(call(&sharing, "shop", "b").await.unwrap(), ran("done"));
}

/// No request reaches the cell of a mark.
#[tokio::test(start_paused = true)]
async fn a_mark_can_have_any_scope() {
    let database = Database::default();
    let once = Once::new(database.clone());
    let key = Key::new("orders", "a").unwrap();
    let request = shell::claim(&once, &key, Fingerprint(7)).await.unwrap();
    request.unwrap();
    let transaction = &mut Transaction::default();
    let mark = once.admit_in(&database, transaction, &key).await;
    assert_eq!(mark.unwrap(), Mark::New);
}
