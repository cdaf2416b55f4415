//! The cells in `cells/` were written by commit 30c7e66, while the store's clock showed [`EPOCH`].
//! Processes of that release share their cells with today's.

use std::sync::Arc;
use std::time::Duration;

use quorate_cells::{CellStore, Faults, FaultyCells, MemoryCells, Swap, Swapped};
use quorate_leases::{FencingToken, LeaseTable, Limits, Mode};
use tokio::time::{Instant, sleep};

use super::simulation::EPOCH;
use crate::Leases;

const HELD: &[u8] = include_bytes!("cells/held.bin");
const RELEASED: &[u8] = include_bytes!("cells/released.bin");
const TOKEN: FencingToken = FencingToken(1_800_000_000_000_001);
const GRANT: u128 = 0x581d_e4d3_14e4_8b11_0000_0000_0000_0001;
const TTL: Duration = Duration::from_secs(10);

/// A store whose clock shows [`EPOCH`], with `value` in the cell of the lease `job`.
async fn store_with(value: Vec<u8>) -> Arc<FaultyCells<MemoryCells>> {
    let store = FaultyCells::new(MemoryCells::new(), Faults::NONE, 0);
    let now = store.load(b"any").await.unwrap().time.unwrap();
    store.move_clock_forward(EPOCH.since(now));
    store.move_clock_back(now.since(EPOCH));
    let swapped = store
        .swap(&Swap::new("lease/job", None, value))
        .await
        .unwrap();
    assert!(matches!(swapped, Swapped::Done { .. }));
    Arc::new(store)
}

#[test]
fn released_cells_keep_their_content() {
    let written = quorate_clocks::Instant::from_nanos(EPOCH.as_nanos());
    let table = LeaseTable::restore_assuming(HELD, Limits::default()).unwrap();
    let leases: Vec<_> = table.leases(written).collect();
    let [lease] = leases[..] else {
        panic!("{leases:?}")
    };
    assert_eq!(
        (lease.name, lease.owner, lease.mode),
        ("job", "-", Mode::Exclusive)
    );
    assert_eq!(
        (lease.token, lease.request, lease.remaining),
        (TOKEN, GRANT, TTL)
    );
    assert_eq!((table.now(), table.last_token()), (written, TOKEN));

    let mut released = table.clone();
    released.release(written, "job", TOKEN).unwrap();
    assert_eq!(
        LeaseTable::restore_assuming(RELEASED, Limits::default()).unwrap(),
        released
    );
}

#[tokio::test(start_paused = true)]
async fn a_grant_of_the_release_is_respected_until_it_ends() {
    for (value, ends_after) in [(HELD, TTL), (RELEASED, Duration::ZERO)] {
        let leases = Leases::on_this_runtime(store_with(value.into()).await);
        let started = Instant::now();
        let lease = loop {
            match leases.try_acquire("job").await.unwrap() {
                Some(lease) => break lease,
                None => sleep(Duration::from_secs(1)).await,
            }
        };
        assert_eq!(started.elapsed(), ends_after);
        assert!(lease.token() > TOKEN);
    }
}

#[tokio::test(start_paused = true)]
async fn todays_cells_have_the_bytes_of_the_release() {
    let unused = LeaseTable::with_tokens_after(Limits::default(), FencingToken(TOKEN.0 - 1));
    let store = store_with(unused.snapshot_without_limits()).await;
    let value = async || store.load(b"lease/job").await.unwrap().entry.unwrap().value;
    let lease = Leases::on_this_runtime(Arc::clone(&store))
        .with_owner("-")
        .acquire("job")
        .await
        .unwrap();
    let grant = lease.grant().to_le_bytes();
    let with_own_grant = |cell: &[u8]| {
        let at = cell
            .windows(16)
            .position(|bytes| bytes == GRANT.to_le_bytes())
            .unwrap();
        [&cell[..at], &grant, &cell[at + 16..]].concat()
    };
    assert_eq!(value().await, with_own_grant(HELD));
    lease.release().await;
    assert_eq!(value().await, with_own_grant(RELEASED));
}

/// The release restores the table with the default limits, calls itself `-`, and names its grant
/// only by the token.
#[tokio::test(start_paused = true)]
async fn a_holder_of_the_release_can_be_revoked_and_respects_named_owners() {
    let store = store_with(HELD.into()).await;
    let leases = Leases::on_this_runtime(Arc::clone(&store)).with_owner("ann");
    let is_shut_out = async || {
        let cell = store.load(b"lease/job").await.unwrap().entry.unwrap();
        let mut table = LeaseTable::restore_assuming(&cell.value, Limits::default()).unwrap();
        let now = table.now();
        table.renew(now, "job", TOKEN, TTL).is_err()
            && table.release(now, "job", TOKEN).is_err()
            && table.acquire_once(now, "job", "-", TTL, GRANT).is_err()
    };
    assert_eq!(leases.holder("job").await.unwrap().unwrap().owner, "-");
    assert!(!is_shut_out().await);
    sleep(TTL - Duration::from_millis(1)).await;
    assert!(leases.revoke("job", TOKEN).await.unwrap());
    assert!(is_shut_out().await);
    let _lease = leases.acquire("job").await.unwrap();
    assert!(is_shut_out().await);
}

/// The release 0.1.0 (commit 616a96d9) wrote the cells in `format-0.1.0` at [`EPOCH`], as the owner
/// `ann`. It called `acquire`, `release`, and then `acquire` and `revoke`.
#[tokio::test(start_paused = true)]
async fn cells_of_0_1_0_keep_their_holders_and_tokens() {
    let held = &include_bytes!("format-0.1.0/held.bin")[..];
    let released = include_bytes!("format-0.1.0/released.bin");
    let revoked = include_bytes!("format-0.1.0/revoked.bin");
    for (value, owner, token) in [
        (held, Some("ann"), FencingToken(TOKEN.0 - 1)),
        (released, None, FencingToken(TOKEN.0 - 1)),
        (revoked, Some("(revoked)"), FencingToken(TOKEN.0 + 1)),
    ] {
        let leases = Leases::on_this_runtime(store_with(value.into()).await);
        let holder = leases.holder("job").await.unwrap();
        assert_eq!(
            holder.map(|holder| (holder.owner, holder.token, holder.remaining)),
            owner.map(|owner| (owner.to_owned(), token, TTL))
        );
        let repeated = leases.revoke("job", TOKEN).await;
        assert_eq!(repeated.unwrap(), value == revoked);
        if owner.is_some() {
            assert!(leases.try_acquire("job").await.unwrap().is_none());
            sleep(TTL).await;
        }
        assert!(leases.try_acquire("job").await.unwrap().unwrap().token() > token);
    }
}
