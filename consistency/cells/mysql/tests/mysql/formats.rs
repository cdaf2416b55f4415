//! The release 0.1.2 (commit cb5bbe81) wrote the table in `format-0.1.2/fences.sql`, which never
//! changes. It raised `order/1` to 7, `order/2` to 9 and `job` to 3, each with the grant 258. Then
//! it called `delete_fences` for `order/`. The statements are from `mariadb-dump`.

use quorate_cells_mysql::FenceError;

use crate::server::{Database, execute};

#[tokio::test]
async fn a_table_of_0_1_2_keeps_the_floor_of_its_deleted_fences() {
    let Some(Database { pool, cells, .. }) = Database::new().await else {
        return;
    };
    execute(&pool, "drop table quorate_fence").await;
    execute(&pool, include_str!("../format-0.1.2/fences.sql")).await;
    cells.create_tables().await.unwrap();
    for (name, token) in [("order/1", 7), ("order/2", 9), ("order/3", 9), ("job", 2)] {
        let refused = cells.raise_fence_for(name, token, 258).await;
        assert!(matches!(refused, Err(FenceError::Stale { .. })), "{name}");
    }
    for (name, token) in [("order/4", 10), ("other", 1), ("job", 3)] {
        let fence = cells.raise_fence_for(name, token, 258).await.unwrap();
        fence.begin().await.unwrap().commit().await.unwrap();
    }
}
