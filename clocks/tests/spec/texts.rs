//! What `Display` writes can be parsed, and survives a browser.

use std::fmt::{Debug, Display};
use std::str::FromStr;

use proptest::prelude::*;
use quorate_clocks::{
    Actor, CausalContext, Dot, HybridStamp, Incarnation, LamportStamp, NodeId, NodeStamp,
    VersionVector,
};

#[track_caller]
fn parses<T: Display + FromStr<Err: Debug> + Debug + PartialEq>(value: T) {
    assert_eq!(value.to_string().parse::<T>().unwrap(), value);
}

fn dots() -> impl Strategy<Value = Vec<Dot>> {
    let number = || prop_oneof![1..4_u64, 1..=u64::MAX, Just(u64::MAX)];
    let dot = (number(), number(), number()).prop_map(|(node, life, counter)| {
        Dot::new(Actor::new(NodeId(node), Incarnation(life)), counter)
    });
    prop::collection::vec(dot, 0..12)
}

proptest! {
    #[test]
    fn each_text_gives_its_value(dots in dots()) {
        parses(VersionVector::from_iter(dots.clone()));
        let context = CausalContext::from_iter(dots.clone());
        context.runs().for_each(parses);
        parses(context);
        for dot in dots {
            let node = dot.actor.node;
            let time = dot.counter;
            parses(node);
            parses(dot.actor);
            parses(dot);
            parses(LamportStamp { time, node });
            parses(NodeStamp { stamp: HybridStamp::from_u64(time), node });
        }
    }
}

#[test]
fn damaged_texts_are_refused_with_an_example() {
    for text in [
        "",
        "{n1.1: 4",
        "{n1.1: 0}",
        "{n1.1: +4}",
        "{n1: 4}",
        "{n1.1: 4, n1.1: 5}",
        "{n2.1: 4, n1.1: 5}",
        "{n1.1: 18446744073709551616}",
        "{n1.1400714819323198e19.1: 1}",
    ] {
        let error = text.parse::<VersionVector>().expect_err(text).to_string();
        assert!(error.ends_with("such as {n1.1: 4, n3.1: 7}"), "{error}");
    }
    for text in ["{n1.1: 3 to 2}", "{n1.1: 1 to 2, n1.1: 3 to 4}"] {
        text.parse::<CausalContext>().expect_err(text);
    }
    for text in ["5+0", "5@n1", "5+0@n", "5+65536@n1"] {
        text.parse::<NodeStamp>().expect_err(text);
    }
}
