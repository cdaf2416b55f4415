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
        let (old, new) = (
            old_sqlx::PgCells::new(pool.clone()),
            new_sqlx::PgCells::new(pool),
        );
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
            let raised = if has_new_tables {
                new.raise_fence_for("job", lease.token().0, lease.grant())
                    .await
            } else {
                new.raise_fence("job", lease.token().0).await
            };
            let fence = new_fence.insert(raised.unwrap());
            fence.begin().await.unwrap().commit().await.unwrap();
            assert!(matches!(
                old_fence.begin().await,
                Err(old_sqlx::FenceError::Stale { .. })
            ));
            lease.release().await;
        }
    }
}
