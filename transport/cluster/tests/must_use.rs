//! The compiler warns about an ignored result whose loss drops or repeats work. This module
//! compiles only if each expected warning occurs.
#![deny(unfulfilled_lint_expectations)]

use quorate_leases::LeaseTable;
use quorate_raft_core::Raft;
use quorate_transport::Machine;

fn returned<T>() -> T {
    unreachable!("only compiled")
}

#[allow(dead_code, reason = "only compiled")]
fn ignore_answers() {
    #[expect(unused_must_use)]
    returned::<quorate::client::WriteOptions>();
    #[expect(unused_must_use)]
    returned::<quorate_cells::Swapped>();
    #[expect(unused_must_use)]
    returned::<quorate_clocks::BroadcastMessage<()>>();
    #[expect(unused_must_use)]
    returned::<quorate_clocks::WheelStep<()>>();
    #[expect(unused_must_use)]
    returned::<quorate_consistency::choose::Decision>();
    #[expect(unused_must_use)]
    returned::<quorate_idempotency::Claim>();
    #[expect(unused_must_use)]
    returned::<quorate_idempotency::Observed>();
    #[expect(unused_must_use)]
    returned::<quorate_idempotency::SessionBegin>();
    #[expect(unused_must_use)]
    returned::<quorate_leases::Acquired>();
    #[expect(unused_must_use)]
    returned::<quorate_raft_core::LeasePermit>();
    #[expect(unused_must_use)]
    returned::<quorate_raft_log::PreparedSnapshot>();
}

#[allow(dead_code, reason = "only compiled")]
fn ignore_outputs(machine: &mut impl Machine, raft: &mut Raft, table: &mut LeaseTable) {
    #[expect(unused_must_use)]
    machine.poll_transmit();
    #[expect(unused_must_use)]
    machine.poll_write();
    #[expect(unused_must_use)]
    machine.poll_event();
    #[expect(unused_must_use)]
    raft.poll_transmit();
    #[expect(unused_must_use)]
    raft.poll_write();
    #[expect(unused_must_use)]
    raft.poll_event();
    #[expect(unused_must_use)]
    table.poll_event();
}
