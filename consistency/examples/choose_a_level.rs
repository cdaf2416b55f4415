//! Three operations of a shop, and what a replica does with each of them, with and without a
//! partition.
//!
//! `cargo run -p quorate-consistency --example choose_a_level`

use core::time::Duration;

use quorate_clocks::Instant;
use quorate_consistency::choose::{ConsistencyModel, Ledger, Models, Policy, View, types};

fn main() {
    // Selling the last item twice costs money, so the stock must be current.
    let stock = Policy::<types::Linearizable>::new().wait_at_most(Duration::from_millis(300));
    // Customers notice if their own changes disappear.
    let cart = Policy::<types::Linearizable>::new()
        .wait_at_most(Duration::from_millis(50))
        .degrade_to::<types::ReadYourWrites>();
    // An old visitor count is better than none.
    let visitors = Policy::<types::Linearizable>::new()
        .nearest_within(Duration::from_secs(1))
        .degrade_to::<types::Eventual>();

    // This follower was current 400 ms ago, and has everything that its client has seen.
    let now = Instant::from_millis(10_000);
    let offers = Models::of(&[
        ConsistencyModel::ReadYourWrites,
        ConsistencyModel::Sequential,
    ]);
    let follower = View::<u64>::new(offers).current_as_of(Instant::from_millis(9_600));
    let partitioned = follower.cut_off();
    let leader = 1;

    // A ledger counts the decisions.
    let mut ledger = Ledger::new();
    for (operation, rules) in [
        ("stock", stock.rules()),
        ("cart", cart.rules()),
        ("visitors", visitors.rules()),
    ] {
        let connected = ledger.decide(rules, &follower.elsewhere(leader), now, now);
        let alone = ledger.decide(rules, &partitioned, now, now);
        println!("{operation}: {connected}");
        println!("{operation}, partitioned: {alone}");
        assert_eq!(alone.is_serve(), operation != "stock");
    }
    println!("\n{ledger}");
}

#[test]
fn runs() {
    main();
}
