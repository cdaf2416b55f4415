//! A map from nodes to values.

use quorate_clocks::NodeId;

/// A value for each node, first the default. It is a list because simulated nodes have small ids.
#[derive(Clone, Debug, Default)]
pub(crate) struct ByNode<T>(Vec<T>);

impl<T: Default> ByNode<T> {
    pub(crate) fn get(&self, id: NodeId) -> Option<&T> {
        self.0.get(id.0 as usize)
    }

    pub(crate) fn of(&mut self, id: NodeId) -> &mut T {
        let at = id.0 as usize;
        if at >= self.0.len() {
            self.0.resize_with(at + 1, T::default);
        }
        &mut self.0[at]
    }
}
