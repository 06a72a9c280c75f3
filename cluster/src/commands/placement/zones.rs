//! The warning about nodes whose zones don't let placement spread a group.

use std::collections::{BTreeMap, BTreeSet};

use quorate_kit::output::records::escaped;

use super::list;

/// `zones` has the zone of each node, which is empty if it has none.
pub(super) fn warning(zones: &BTreeMap<u64, &str>) -> Option<String> {
    let without: Vec<u64> =
        zones.iter().filter(|(_, zone)| zone.is_empty()).map(|(node, _)| *node).collect();
    let named: BTreeSet<&str> = zones.values().copied().filter(|zone| !zone.is_empty()).collect();
    let cause = match (without.as_slice(), named.first()) {
        ([], Some(zone)) if named.len() == 1 => {
            format!("all nodes are in zone {}", escaped(zone.as_bytes()))
        }
        ([], _) => return None,
        (_, None) => "no node has a zone".to_owned(),
        ([node], _) => format!("node {node} has no zone"),
        (nodes, _) => format!("nodes {} have no zone", list(nodes)),
    };
    Some(format!(
        "{cause}, so a group's majority may be placed on machines that fail together. Give each \
         node the setting `zone` of its rack or data centre, and restart it; placement then \
         spreads the groups"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_zones_and_a_single_zone_are_named() {
        let cause = |zones: [&str; 3]| {
            let warning = warning(&(1..).zip(zones).collect())?;
            Some(warning.split_once(", so ")?.0.to_owned())
        };
        assert_eq!(cause(["", "", ""]).unwrap(), "no node has a zone");
        assert_eq!(cause(["a", "a", "a"]).unwrap(), "all nodes are in zone a");
        assert_eq!(cause(["a", "", "b"]).unwrap(), "node 2 has no zone");
        assert_eq!(cause(["a", "b", "c"]), None);
    }
}
