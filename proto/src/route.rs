//! Which group a log belongs to.

/// The log that records changes of principals.
pub const AUDIT_LOG: &str = "_quorate/audit";

/// The part of a name that selects the group: the text between the first `{` and the next `}`
/// unless it is empty, else the whole name. Logs with the same `{tag}` share a group, so one atomic
/// append can write to all of them.
fn routing_key(name: &str) -> &str {
    name.split_once('{')
        .and_then(|(_, rest)| rest.split_once('}'))
        .map(|(tag, _)| tag)
        .filter(|tag| !tag.is_empty())
        .unwrap_or(name)
}

/// The group of a log in a cluster with `groups` groups. This function must never change: the logs
/// of clusters with several groups could not be found any more.
#[must_use]
pub fn group_of(name: &str, groups: u32) -> u32 {
    assert!(groups > 0, "a cluster has at least one group");
    // A change of principals is recorded in the same step, and group 0 makes it.
    if name == AUDIT_LOG {
        return 0;
    }
    crc32c::crc32c(routing_key(name).as_bytes()) % groups
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(name: &str) -> u32 {
        group_of(name, 16)
    }

    #[test]
    fn tags_share_a_group() {
        assert_eq!(group("{orders}-a"), group("{orders}-b"));
        assert_eq!(group("x{orders}"), group("orders"));
        assert_eq!(routing_key("{}x"), "{}x");
        assert_eq!(routing_key("a{b"), "a{b");
    }

    #[test]
    fn the_function_never_changes() {
        assert_eq!([group("orders"), group("wal"), group("a/b")], [10, 7, 3]);
        assert_eq!(group("_quorate/audit"), 0);
    }

    #[test]
    fn groups_are_used_evenly() {
        let mut used = [0u32; 16];
        (0..1600).for_each(|i| used[group(&format!("log-{i}")) as usize] += 1);
        assert!(used.iter().all(|n| (60..160).contains(n)), "{used:?}");
    }
}
