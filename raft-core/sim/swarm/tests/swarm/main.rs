//! The random operator on `Member` and `Groups`. That on the service is among the service's tests.

mod member;
mod state;

use quorate_swarm::sweep;
use quorate_test_kit::bound;

use member::Members;
use state::{InMemory, OnDisk};

#[test]
fn members_in_memory_survive_their_operator() {
    sweep::<Members<InMemory>>(0..bound(4, 200));
}

#[test]
fn members_on_disk_survive_their_operator() {
    sweep::<Members<OnDisk>>(1_000..1_000 + bound(4, 200));
}
