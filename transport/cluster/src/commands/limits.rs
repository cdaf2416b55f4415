//! The limits that a node has reached, or nearly, from its metrics.

use std::collections::BTreeMap;

use crate::serve::verdict::Limit;

/// The limits of which nine tenths are used. A limit of bytes refuses writes before its last byte
/// is used.
///
/// The metric `quorate_max_NAME` is the limit of `quorate_NAME`.
pub(super) fn reached(metrics: &str) -> Vec<Limit> {
    let samples = metrics.lines().filter_map(|line| {
        let (name, value) = line.strip_prefix("quorate_")?.split_once(' ')?;
        Some((name, value.parse().ok()?))
    });
    let samples: BTreeMap<&str, u64> = samples.collect();
    let limits = samples.iter().filter_map(|(name, &max)| {
        let name = name.strip_prefix("max_")?;
        let used = *samples.get(name)?;
        let name = name.to_owned();
        (used >= max - max / 10).then_some(Limit { name, used, max })
    });
    limits.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_limit_that_is_nearly_used_up_is_named() {
        let metrics = "# TYPE quorate_leases gauge\nquorate_leases 3\nquorate_max_leases \
                       3\nquorate_keys 7\nquorate_watchers 95\nquorate_max_watchers \
                       100\nquorate_state_bytes 89\nquorate_max_state_bytes 100\n";
        let said: Vec<_> = reached(metrics).iter().map(Limit::to_string).collect();
        let expected = [
            "the limit of leases is reached: 3 of 3. Restart the nodes with a larger --max-leases",
            "the limit of watchers is nearly reached: 95 of 100",
        ];
        assert_eq!(said, expected);
    }
}
