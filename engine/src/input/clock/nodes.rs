//! Compares the clocks of nodes with the API server's. A kubelet writes its own time into its
//! Lease; the API server adds its time.

use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

use super::object::renewed;
use crate::{
    base::finding::{Code, Finding, Place, counted},
    base::time::Time,
};

/// The part of a Lease key between the common prefix and the name of the node.
const LEASES: &[u8] = b"/leases/kube-node-lease/";
/// A kubelet retries for this long to renew its Lease, so a smaller difference can be caused by a
/// slow request.
const MIN_REPORTED_SKEW: Duration = Duration::from_secs(10);
/// The maximum number of nodes to compare.
const MAX_NODES: usize = 1 << 16;
/// The maximum number of nodes to name in the finding.
const MAX_NAMED: usize = 5;

/// The smallest difference between a node's clock and the API server's that explains all its
/// Leases.
#[derive(Clone, Copy, Debug)]
struct Skew {
    ahead: Duration,
    behind: Duration,
}

/// The skew of each node's clock, by the name of the node.
#[derive(Debug, Default)]
pub(super) struct NodeClocks(BTreeMap<Vec<u8>, Skew>);

/// Returns the name of the node and the time of the renewal if a record is a node's Lease.
pub(super) fn node_renewal<'k>(key: &'k [u8], value: &[u8]) -> Option<(&'k [u8], Time)> {
    let name = key.rsplit(|byte| *byte == b'/').next()?;
    let prefix_len = key.len().checked_sub(name.len())?;
    if name.is_empty() || !key.get(..prefix_len)?.ends_with(LEASES) {
        return None;
    }
    Some((name, renewed(value)?))
}

impl NodeClocks {
    /// Adds a renewal: its time by the node's clock, and by the API server's.
    pub(super) fn add(&mut self, node: &[u8], renewed: Time, changed: Time) {
        // The API server truncates its time to seconds.
        let ahead = renewed.since(changed.plus(Duration::from_secs(1)));
        let skew = Skew { ahead, behind: changed.since(renewed) };
        if let Some(known) = self.0.get_mut(node) {
            known.ahead = known.ahead.max(skew.ahead);
            known.behind = known.behind.min(skew.behind);
        } else if self.0.len() < MAX_NODES {
            self.0.insert(node.to_vec(), skew);
        }
    }

    /// Returns a finding that names the nodes with wrong clocks, the worst first.
    pub(super) fn finding(&self) -> Option<Finding> {
        let wrong = self.0.iter().filter_map(|(node, skew)| {
            let (amount, direction) = if skew.ahead > skew.behind {
                (skew.ahead, "ahead")
            } else {
                (skew.behind, "behind")
            };
            (amount >= MIN_REPORTED_SKEW).then_some((Reverse(amount.as_secs()), node, direction))
        });
        let mut wrong: Vec<_> = wrong.collect();
        if wrong.is_empty() {
            return None;
        }
        wrong.sort_unstable();

        let named = wrong.iter().take(MAX_NAMED);
        let named = named.map(|(amount, node, direction)| {
            format!("{} {} s {direction}", node.escape_ascii(), amount.0)
        });
        let named: Vec<String> = named.collect();
        let more = wrong.len().saturating_sub(MAX_NAMED);
        let more = if more > 0 { format!(", and {more} more") } else { String::new() };
        let message = format!(
            "the clocks of {} differ from the API server's clock: {}{more}",
            counted(wrong.len() as u64, "node", "nodes"),
            named.join(", ")
        );
        Some(Finding::warning(Code::ClockSkew, Place::File, message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_request_is_no_wrong_clock_and_a_wrong_clock_is_named() {
        let mut nodes = NodeClocks::default();
        let time = |seconds: i64| Time::from_seconds(1_800_000_000 + seconds);
        for (node, offset) in [("right", 0), ("fast", 300), ("slow", -40)] {
            for (latency, at) in [(9, 100), (0, 110), (1, 120)] {
                nodes.add(node.as_bytes(), time(at + offset), time(at + latency));
            }
        }
        let found = nodes.finding().unwrap();
        let expected = "the clocks of 2 nodes differ from the API server's clock: fast 299 s ahead, slow 40 s behind";
        assert_eq!(found.message, expected);
    }
}
