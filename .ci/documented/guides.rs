//! A place for each block of the guides that no example contains. The block replaces the comment
//! that names its source.
#![allow(dead_code, unused_variables, reason = "most blocks are only compiled")]

mod embedding_raft {
    async fn write<Bank: quorate_raft::App>(
        transfer: Bank::Command,
    ) -> Result<(), quorate_raft::Error> {
        // from transport/cluster/tests/serve/production/client.rs
        Ok(())
    }
}

mod groups {
    // from transport/cluster/tests/serve/scenes/guide.rs
}

mod shards {
    // from transport/cluster/tests/serve/scenes/shards.rs
}

#[cfg(test)]
mod locks_and_keys {
    use std::sync::atomic::AtomicU32;
    use std::sync::atomic::Ordering::Relaxed;
    use std::time::Duration;

    use quorate_cells::MemoryCells;
    use quorate_idempotency_tokio::{Once, Schedule, Work};
    use tokio::time::timeout;

    // from idempotency/tokio/tests/guide.rs
}

mod operations {
    // from transport/cluster/tests/serve/production/guide.rs
}

mod client_with_tls {
    use quorate_raft::{ClientSettings, TlsOptions};

    fn configure(addresses: Vec<String>, secrets: &std::path::Path) {
        // from transport/cluster/tests/serve/production.rs
    }
}
