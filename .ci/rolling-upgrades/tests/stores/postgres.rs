use quorate_test_servers::Postgres;
use sqlx::postgres::PgPoolOptions;

#[tokio::test]
async fn each_version_fences_off_the_other_in_the_tables_of_both() {
    for has_new_tables in [false, true] {
        let server = Postgres::start().expect("PostgreSQL is installed");
        // Both versions share each connection and its prepared statements, as behind a pooler.
        let pool = PgPoolOptions::new()
            .max_connections(1)
            .connect(&server.url())
            .await
            .unwrap();
        let old = old_sqlx::PgCells::new(pool.clone());
        let new = new_sqlx::PgCells::new(pool);
        if has_new_tables {
            new.create_tables().await.unwrap();
        }
        old.create_tables().await.unwrap();
        new.create_tables().await.unwrap();
        let old_leases = old_leases::Leases::on_this_runtime(old.clone());
        let new_leases = new_leases::Leases::on_this_runtime(new.clone());

        let mut new_fence: Option<new_sqlx::PgFence> = None;
        for _ in 0..3 {
            let lease = old_leases.acquire("job").await.unwrap();
            assert!(new_leases.try_acquire("job").await.unwrap().is_none());
            let old_fence = old.raise_fence("job", lease.token().0).await.unwrap();
            old_fence.begin().await.unwrap().commit().await.unwrap();
            if let Some(fence) = &new_fence {
                assert!(matches!(
                    fence.begin().await,
                    Err(new_sqlx::FenceError::Stale { .. })
                ));
            }
            lease.release().await;

            let lease = new_leases.acquire("job").await.unwrap();
            assert!(old_leases.try_acquire("job").await.unwrap().is_none());
            let fence = new_fence.insert(new.fence(&lease).await.unwrap());
            fence.begin().await.unwrap().commit().await.unwrap();
            assert!(matches!(
                old_fence.begin().await,
                Err(old_sqlx::FenceError::Stale { .. })
            ));
            lease.release().await;
        }
    }
}

#[tokio::test]
async fn each_version_respects_the_marks_and_grants_of_the_other() {
    let server = Postgres::start().expect("PostgreSQL is installed");
    let pool = PgPoolOptions::new().connect(&server.url()).await.unwrap();
    let old = old_sqlx::PgCells::new(pool.clone());
    let new = new_sqlx::PgCells::new(pool.clone());
    old.create_tables().await.unwrap();
    new.create_tables().await.unwrap();

    macro_rules! mark {
        ($version:ident, $cells:ident, $name:expr) => {{
            let once = $version::Once::new($cells.clone());
            let key = $version::Key::new("jobs", $name).unwrap();
            let mut transaction = pool.begin().await.unwrap();
            let mark = once.admit_in(&$cells, &mut *transaction, &key).await;
            transaction.commit().await.unwrap();
            matches!(mark.unwrap(), $version::Mark::New)
        }};
    }
    assert!(mark!(old_once, old, "a") && !mark!(new_once, new, "a"));
    assert!(mark!(new_once, new, "b") && !mark!(old_once, old, "b"));

    old.raise_fence_for("job", 1, 10).await.unwrap();
    new.raise_fence_for("job", 1, 10).await.unwrap();
    let other = new.raise_fence_for("job", 1, 11).await;
    assert!(matches!(other, Err(new_sqlx::FenceError::Stale { .. })));
    new.raise_fence_for("job", 2, 20).await.unwrap();
    old.raise_fence_for("job", 2, 20).await.unwrap();
    let other = old.raise_fence_for("job", 2, 21).await;
    assert!(matches!(other, Err(old_sqlx::FenceError::Stale { .. })));
}

#[tokio::test]
async fn each_version_respects_the_fences_that_the_other_has_deleted() {
    let server = Postgres::start().expect("PostgreSQL is installed");
    let pool = PgPoolOptions::new().connect(&server.url()).await.unwrap();
    let old = old_sqlx::PgCells::new(pool.clone());
    let new = new_sqlx::PgCells::new(pool);
    old.create_tables().await.unwrap();
    let age = std::time::Duration::ZERO;

    old.raise_fence_for("order/1", 10, 1).await.unwrap();
    assert_eq!(old.delete_fences("order/", age).await.unwrap(), 1);
    let again = new.raise_fence_for("order/1", 10, 1).await;
    assert!(matches!(again, Err(new_sqlx::FenceError::Stale { .. })));

    new.raise_fence_for("order/1", 20, 2).await.unwrap();
    assert_eq!(new.delete_fences("order/", age).await.unwrap(), 1);
    let again = old.raise_fence_for("order/1", 20, 2).await;
    assert!(matches!(again, Err(old_sqlx::FenceError::Stale { .. })));
    old.raise_fence_for("order/1", 30, 3).await.unwrap();
}

#[tokio::test]
async fn a_successor_ends_a_frozen_holder_of_the_old_version() {
    let server = Postgres::start().expect("PostgreSQL is installed");
    let pool = PgPoolOptions::new().connect(&server.url()).await.unwrap();
    let old = old_sqlx::PgCells::new(pool.clone());
    let new = new_sqlx::PgCells::new(pool);
    old.create_tables().await.unwrap();
    let fence = old.raise_fence_for("job", 1, 1).await.unwrap();
    let frozen = fence.begin().await.unwrap();

    let ttl = std::time::Duration::from_secs(1);
    let leases = new_leases::Leases::on_this_runtime(new.clone()).with_ttl(ttl);
    let lease = leases.acquire("job").await.unwrap();
    new.fence(&lease).await.unwrap();
    assert!(frozen.commit().await.is_err());
}
