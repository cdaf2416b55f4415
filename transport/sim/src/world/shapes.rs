//! The shapes of partitions: which links each of them cuts.

use alloc::vec;
use alloc::vec::Vec;

use crate::{Draws, Knob, Process, World};

const SHAPE: Knob = Knob::named("nemesis: shape");
const SIDE: Knob = Knob::named("nemesis: side");
const ONE_WAY: Knob = Knob::named("nemesis: one way");

/// Links from one node to another, as indices into `World::nodes`, in ascending order.
pub(super) type Links = Vec<(usize, usize)>;

/// The links for which `is_cut` holds. Each node comes with what decides about its links, so that
/// this is computed once for a node, and not for each of its links.
pub(super) fn links_where<T>(
    nodes: impl Iterator<Item = (usize, T)>,
    is_cut: impl Fn(&T, &T) -> bool,
) -> Links {
    let mut nodes = Vec::from_iter(nodes);
    nodes.sort_unstable_by_key(|(at, _)| *at);
    let mut links = Links::new();
    for (from, sender) in &nodes {
        let receivers = nodes
            .iter()
            .filter(|(to, it)| to != from && is_cut(sender, it));
        links.extend(receivers.map(|(to, _)| (*from, *to)));
    }
    links
}

impl<P: Process> World<P> {
    /// Draws the links to cut. `count` is the serial number of the partition. Empty if all nodes
    /// are on one side.
    pub(crate) fn shape(&mut self, count: u64) -> Links {
        let draws = self.fabric.draws;
        let one_way = draws.chance(ONE_WAY, 0, 0, count, self.fabric.faults.one_way_ppm);
        // Sort by random numbers, the highest first. A node's number depends only on the seed, its
        // id and `count`. So adding or removing a node does not change the order of the others.
        let drawn = |at: usize| (!draws.bits(SHAPE, 1, self.nodes[at].id.0, count), at);
        let mut order: Vec<_> = self.places().map(drawn).collect();
        order.sort_unstable();
        let order: Vec<usize> = order.into_iter().map(|(_, at)| at).collect();
        let stats = &mut self.fabric.stats;
        let (links, counted) = match draws.below(SHAPE, 0, 0, count, 6) {
            0 => (
                alone(&order, draws, count, one_way),
                &mut stats.lone_partitions,
            ),
            1 => {
                let left = |at: usize| {
                    let id = self.nodes[at].id.0;
                    draws.chance(SIDE, id, id, count, 500_000)
                };
                return between(&order, left, one_way);
            }
            2 => {
                // The largest minority.
                let size = order.len().saturating_sub(1) / 2;
                let minority = order.get(..size).unwrap_or_default();
                let links = between(&order, |at| minority.contains(&at), one_way);
                (links, &mut stats.minority_partitions)
            }
            3 => (bridge(&order, one_way), &mut stats.bridge_partitions),
            4 => (ring(&order), &mut stats.ring_partitions),
            _ => return single(&order, one_way),
        };
        *counted += u64::from(!links.is_empty());
        links
    }
}

/// Isolates the first node. With `one_way` it can either still send or still receive.
fn alone(order: &[usize], draws: Draws, count: u64, one_way: bool) -> Links {
    let hears = draws.chance(ONE_WAY, 1, 1, count, 500_000);
    // A one-way cut stops the messages from the left side.
    let left = |at| (Some(&at) == order.first()) == hears;
    between(order, left, one_way)
}

/// Separates two sides. With `one_way`, only messages from the left side are lost.
fn between(order: &[usize], left: impl Fn(usize) -> bool, one_way: bool) -> Links {
    let sides = order.iter().map(|at| (*at, left(*at)));
    links_where(sides, |from, to| from != to && (*from || !one_way))
}

/// Separates two halves. The first node reaches both.
fn bridge(order: &[usize], one_way: bool) -> Links {
    let (_, others) = order.split_at(order.len().min(1));
    let half = others.get(..others.len() / 2).unwrap_or_default();
    between(others, |at| half.contains(&at), one_way)
}

/// Each node only reaches its neighbours on a ring. With them it forms a majority, and no two nodes
/// have the same majority. With three nodes or fewer, nothing is cut.
fn ring(order: &[usize]) -> Links {
    let len = order.len();
    let reach = (len / 2).div_ceil(2).max(1);
    links_where(order.iter().copied().zip(0..len), |a, b| {
        let apart = a.abs_diff(*b);
        apart.min(len - apart) > reach
    })
}

/// Cuts the link between the first two nodes.
fn single(order: &[usize], one_way: bool) -> Links {
    match order {
        [a, b, ..] if one_way => vec![(*a, *b)],
        [a, b, ..] => vec![(*a.min(b), *a.max(b)), (*a.max(b), *a.min(b))],
        _ => Links::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The nodes that a node reaches in both directions, and itself.
    fn reached(links: &Links, at: usize, len: usize) -> Vec<usize> {
        let both = |other: &usize| !links.contains(&(at, *other)) && !links.contains(&(*other, at));
        (0..len).filter(both).collect()
    }

    #[test]
    fn on_a_ring_everybody_is_with_a_majority_and_no_two_with_the_same() {
        for len in [5, 7, 9] {
            let order: Vec<usize> = (0..len).collect();
            let links = ring(&order);
            let mut sides: Vec<Vec<usize>> = Vec::new();
            for at in order {
                let side = reached(&links, at, len);
                assert!(side.len() * 2 > len && side.len() < len, "{len}: {side:?}");
                assert!(!sides.contains(&side));
                sides.push(side);
            }
        }
        // Three nodes are all neighbours.
        assert!(ring(&[0, 1, 2]).is_empty());
    }

    #[test]
    fn a_bridge_reaches_both_halves_and_they_do_not_reach_each_other() {
        let links = bridge(&[2, 0, 1, 3, 4], false);
        assert_eq!(reached(&links, 2, 5), [0, 1, 2, 3, 4]);
        assert_eq!(reached(&links, 0, 5), [0, 1, 2]);
        assert_eq!(reached(&links, 4, 5), [2, 3, 4]);
    }

    #[test]
    fn a_partition_asks_once_for_the_side_of_each_node() {
        let asked = core::cell::Cell::new(0);
        let left = |at| {
            asked.set(asked.get() + 1);
            at < 10
        };
        let links = between(&Vec::from_iter((0..30).rev()), left, false);
        assert_eq!(links.len(), 2 * 10 * 20);
        assert!(links.is_sorted());
        assert_eq!(asked.get(), 30);
    }

    #[test]
    fn no_node_is_cut_off_from_itself() {
        for len in 0..4 {
            let order: Vec<usize> = (0..len).collect();
            for one_way in [false, true] {
                for links in [
                    alone(&order, Draws::new(1), 1, one_way),
                    bridge(&order, one_way),
                    ring(&order),
                    single(&order, one_way),
                ] {
                    assert!(links.iter().all(|(from, to)| from != to && *to < len));
                }
            }
        }
    }
}
