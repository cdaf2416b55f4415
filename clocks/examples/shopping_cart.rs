//! Two servers change the same shopping cart while they cannot reach each other. No change is lost.
//!
//! `cargo run -p quorate-clocks --example shopping_cart`

use std::error::Error;

use quorate_clocks::{Actor, DottedSet, Incarnation, NodeId};

fn main() -> Result<(), Box<dyn Error>> {
    let [berlin, tokyo] = [1, 2].map(|id| Actor::new(NodeId(id), Incarnation(1)));

    // Both servers know the same cart.
    let mut at_berlin = DottedSet::new();
    at_berlin.put(&at_berlin.context(), berlin, "apples".to_owned())?;
    let mut at_tokyo = at_berlin.clone();

    // The network fails, and the customer's two devices reach different servers. Each sends the
    // context that it has read.
    let read = at_berlin.context();
    at_berlin.put(&read, berlin, "apples, bread".to_owned())?;
    at_tokyo.put(&read, tokyo, "apples, milk".to_owned())?;

    // The servers reach each other again. Both values replaced "apples", but neither replaced the
    // other.
    at_berlin.sync(&at_tokyo)?;
    at_tokyo.sync(&at_berlin)?;
    assert_eq!(at_berlin, at_tokyo);
    let carts: Vec<_> = at_berlin.values().cloned().collect();
    println!("concurrent carts: {carts:?}");
    assert_eq!(carts, ["apples, bread", "apples, milk"]);

    // The next client reads both and writes a merged cart, which replaces them everywhere.
    let read = at_tokyo.context();
    at_tokyo.put(&read, tokyo, "apples, bread, milk".to_owned())?;
    at_berlin.sync(&at_tokyo)?;
    assert!(at_berlin.values().eq(["apples, bread, milk"]));
    println!("merged cart: {:?}", at_berlin.values().next());
    Ok(())
}

#[test]
fn it_runs() -> Result<(), Box<dyn Error>> {
    main()
}
