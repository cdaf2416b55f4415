impl Raft {
    /// A number below `sides` that changes with the time.
    pub(super) fn dice(&self, id: NodeId, sides: u64) -> u64 {
        quorate_clocks::SplitMix64::new(self.now.as_nanos() ^ id.0 << 32 ^ sides).below(sides)
    }
}
