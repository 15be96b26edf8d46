//! I10: no node ever uses more memory or file descriptors than a host of the documented size provides.

use crate::observation::Observation;

/// A connector's buffers are limited to 256 MiB by default, and the rest of the process needs less than that again.
/// Further connectors add 1 MiB per `CONNECTORS_PER_MIB`.
const RSS_MIB_MAX: u64 = 512;
const CONNECTORS_PER_MIB: u64 = 8;
const FDS_MAX: u64 = 512;
/// Each further connector has its connections, and the first few also have a writer each.
const FDS_PER_CONNECTOR: u64 = 10;
/// With many connectors the number of writers is fixed. Each connector has one subscription, and briefly a second.
const FDS_OF_MANY_MAX: u64 = 900;
const FDS_PER_SUBSCRIPTION: u64 = 1;

pub(super) fn broken(seen: &Observation) -> Option<String> {
    let connectors = seen.further_connectors as u64;
    let rss_mib_max = RSS_MIB_MAX + connectors / CONNECTORS_PER_MIB + seen.further_buffers_mib;
    let fds_of_many_max = FDS_OF_MANY_MAX + FDS_PER_SUBSCRIPTION * connectors;
    let fds_max = (FDS_MAX + FDS_PER_CONNECTOR * connectors).min(fds_of_many_max);
    seen.nodes.iter().find_map(|node| {
        if node.rss_mib_max > rss_mib_max {
            return Some(format!("{} held {} MiB, more than {rss_mib_max}", node.name, node.rss_mib_max));
        }
        (node.fds_max > fds_max)
            .then(|| format!("{} held {} descriptors, more than {fds_max}", node.name, node.fds_max))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::NodeHistory;

    #[test]
    fn memory_and_descriptors_are_capped() {
        let seen = |rss_mib_max, fds_max| {
            let node = NodeHistory { name: "n1".to_owned(), rss_mib_max, fds_max, ..NodeHistory::default() };
            Observation { nodes: vec![node], ..Observation::default() }
        };
        assert_eq!(broken(&seen(RSS_MIB_MAX, FDS_MAX)), None);
        assert!(broken(&seen(RSS_MIB_MAX + 1, 1)).is_some());
        assert!(broken(&seen(1, FDS_MAX + 1)).is_some());
        let flooded = |rss_mib_max| broken(&Observation { further_buffers_mib: 256, ..seen(rss_mib_max, 1) });
        assert!(flooded(RSS_MIB_MAX + 256).is_none() && flooded(RSS_MIB_MAX + 257).is_some());
        let many = |fds_max| Observation { further_connectors: 99, ..seen(1, fds_max) };
        assert_eq!(broken(&Observation { further_connectors: 99, ..seen(RSS_MIB_MAX + 12, 1) }), None);
        let fds_max = FDS_OF_MANY_MAX + 99 * FDS_PER_SUBSCRIPTION;
        assert_eq!(broken(&many(fds_max)), None);
        assert!(broken(&many(fds_max + 1)).is_some());
    }
}
