use std::sync::LazyLock;

use quorate_cells::WriteId;
use quorate_cells_mysql::MySqlCells;
use quorate_test_kit::eventually;
use quorate_test_servers::MariaDb;
use sqlx::mysql::MySqlPoolOptions;
use sqlx::{AssertSqlSafe, Connection, MySqlConnection, MySqlExecutor, MySqlPool, Row, raw_sql};

pub(crate) static SERVER: LazyLock<Option<MariaDb>> = LazyLock::new(MariaDb::start);

/// A database for one test, with the tables of the crate and a table `effect`.
pub(crate) struct Database {
    pub(crate) port: u16,
    name: String,
    pub(crate) pool: MySqlPool,
    pub(crate) cells: MySqlCells,
}

impl Database {
    pub(crate) async fn new() -> Option<Self> {
        Some(Self::on(SERVER.as_ref()?).await)
    }

    pub(crate) async fn on(server: &MariaDb) -> Self {
        let port = server.port();
        let name = format!("d{:x}", WriteId::random().0);
        let mut first = MySqlConnection::connect(&server.url()).await.unwrap();
        execute(&mut first, &format!("create database {name}")).await;
        let pool = MySqlPool::connect_lazy(&url(port, &name)).unwrap();
        let cells = MySqlCells::new(pool.clone());
        let (one, other) = tokio::join!(cells.create_tables(), cells.create_tables());
        one.and(other).unwrap();
        execute(&pool, "create table effect (id int primary key)").await;
        Self {
            port,
            name,
            pool,
            cells,
        }
    }

    /// Another pool with one connection to `port`, which first runs `settings`.
    pub(crate) fn single(&self, port: u16, settings: &'static str) -> MySqlPool {
        let options = MySqlPoolOptions::new().max_connections(1);
        let options = options.after_connect(move |connection, _| {
            Box::pin(async move { raw_sql(settings).execute(connection).await.map(drop) })
        });
        options.connect_lazy(&url(port, &self.name)).unwrap()
    }

    /// The same cells through another pool.
    pub(crate) fn neighbour(&self) -> MySqlCells {
        MySqlCells::new(MySqlPool::connect_lazy(&url(self.port, &self.name)).unwrap())
    }

    pub(crate) async fn begin(&self) -> sqlx::MySqlTransaction<'static> {
        self.pool.begin().await.unwrap()
    }

    pub(crate) async fn until_one_waits(&self) {
        self.blocked(1).await;
    }

    pub(crate) async fn effects(&self) -> i64 {
        number(&self.pool, "select count(*) from effect").await
    }

    /// Waits until `count` statements wait for the lock of a row.
    pub(crate) async fn blocked(&self, count: i64) {
        let select = "select count(*) from information_schema.innodb_trx join \
            information_schema.processlist on id = trx_mysql_thread_id where db = database() and \
            trx_state = 'LOCK WAIT'";
        let look = async || {
            // The server only refreshes this table if nobody has read it for 100 ms. So the tests
            // take turns.
            static TURN: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
            let _turn = TURN.lock().await;
            tokio::time::sleep(std::time::Duration::from_millis(110)).await;
            (number(&self.pool, select).await == count).then_some(())
        };
        eventually("statements that wait for a lock", look).await;
    }
}

fn url(port: u16, database: &str) -> String {
    format!("mysql://root@127.0.0.1:{port}/{database}")
}

pub(crate) async fn execute(on: impl MySqlExecutor<'_>, text: &str) {
    raw_sql(AssertSqlSafe(text)).execute(on).await.unwrap();
}

pub(crate) async fn number(on: impl MySqlExecutor<'_>, text: &str) -> i64 {
    let rows = raw_sql(AssertSqlSafe(text)).fetch_all(on).await.unwrap();
    rows[0].get_unchecked(0)
}
