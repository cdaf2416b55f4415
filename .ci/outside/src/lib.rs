//! Every published crate.
pub use {
    quorate, quorate_cells, quorate_cells_etcd, quorate_cells_kube, quorate_cells_mysql,
    quorate_cells_redb, quorate_cells_redis, quorate_cells_sql, quorate_cells_sqlite,
    quorate_cells_sqlx, quorate_clocks, quorate_consistency, quorate_idempotency,
    quorate_idempotency_http, quorate_idempotency_tokio, quorate_leases, quorate_leases_tokio,
    quorate_paxos, quorate_paxos_node, quorate_raft, quorate_raft_core, quorate_raft_log,
    quorate_raft_node, quorate_raft_sim, quorate_session, quorate_session_sqlx, quorate_sim,
    quorate_tcp, quorate_transport,
};
