//! Which group a log belongs to.

use crate::copy::v1::Opened;
pub use crate::reserved::{AUDIT_LOG, LOCK_PREFIX};

/// The part of a name that selects the group: the text between the first `{` and the next `}`
/// unless it is empty, else the whole name. Logs with the same `{tag}` share a group, so one atomic
/// append can write to all of them.
#[must_use]
pub fn routing_key(name: &str) -> &str {
    name.split_once('{')
        .and_then(|(_, rest)| rest.split_once('}'))
        .map(|(tag, _)| tag)
        .filter(|tag| !tag.is_empty())
        .unwrap_or(name)
}

/// This function must never change: the logs of clusters with several groups could not be found any more.
fn hash(name: &str) -> u32 {
    // A change of principals is recorded in the same step, and group 0 makes it.
    if name == AUDIT_LOG {
        return 0;
    }
    crc32c::crc32c(routing_key(name).as_bytes())
}

/// The group of a log in a cluster that was created with `groups` groups, and never split.
#[must_use]
pub fn group_of(name: &str, groups: u32) -> u32 {
    assert!(groups > 0, "a cluster has at least one group");
    hash(name) % groups
}

/// The groups of a cluster. They are split in order, round after round (linear hashing), so three numbers say where
/// every log is.
///
/// A group's *residue* is what the hashes of its logs leave when divided by its modulus. That is the group's number
/// until group 0 gives all its logs to a new group, the *heir*, which placement requires. The heir has residue 0, and
/// later groups have one less than their number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layout {
    initial: u32,
    groups: u32,
    heir: u32,
}

impl Layout {
    /// A cluster with `groups` groups, of which `splits` were added by splits.
    #[must_use]
    pub fn new(groups: u32, splits: u32) -> Self {
        Self { initial: groups.saturating_sub(splits).max(1), groups: groups.max(1), heir: 0 }
    }

    /// The same cluster, in which this group has taken over the logs of group 0; 0 if none has.
    #[must_use]
    pub fn with_heir(self, heir: u32) -> Self {
        Self { heir: if (self.initial..self.groups).contains(&heir) { heir } else { 0 }, ..self }
    }

    /// The group that has taken over the logs of group 0; 0 if none has.
    #[must_use]
    pub fn heir(self) -> u32 {
        self.heir
    }

    /// The number of groups that hold users' logs.
    #[must_use]
    pub fn log_groups(self) -> u32 {
        self.groups - u32::from(self.heir > 0)
    }

    /// A group's residue; `None` for group 0 once it has an heir.
    #[must_use]
    pub fn residue(self, group: u32) -> Option<u32> {
        match (self.heir, group) {
            (0, _) => Some(group),
            (_, 0) => None,
            (heir, _) if group == heir => Some(0),
            (heir, _) => Some(group - u32::from(group > heir)),
        }
    }

    fn with_residue(self, residue: u32) -> u32 {
        match (self.heir, residue) {
            (0, _) => residue,
            (heir, 0) => heir,
            (heir, _) => residue + u32::from(residue >= heir),
        }
    }

    /// The number of groups. Their ids start at 0.
    #[must_use]
    pub fn groups(self) -> u32 {
        self.groups
    }

    /// The number of groups that the cluster was created with.
    #[must_use]
    pub fn initial(self) -> u32 {
        self.initial
    }

    /// The number of groups that splits added.
    #[must_use]
    pub fn splits(self) -> u32 {
        self.groups - self.initial
    }

    /// The same cluster when it has `groups` groups, but no fewer than it was created with.
    #[must_use]
    pub fn with_groups(self, groups: u32) -> Self {
        Self { groups: groups.max(self.initial), ..self }.with_heir(self.heir)
    }

    /// The number of groups when the current round of splits began.
    #[must_use]
    pub fn modulus(self) -> u32 {
        self.initial << (self.log_groups() / self.initial).ilog2()
    }

    /// The group that the next split divides.
    #[must_use]
    pub fn next_to_split(self) -> u32 {
        self.with_residue(self.log_groups() - self.modulus())
    }

    /// Whether a log that matches `pattern` can belong to `group`. A pattern is a name, a prefix
    /// followed by `*`, or a topic's.
    #[must_use]
    pub fn may_hold(self, group: u32, pattern: &str) -> bool {
        match pattern.strip_suffix(['*', '#']) {
            None => self.group_of(pattern) == group,
            Some(tagged) if routing_key(tagged) != tagged => self.group_of(tagged) == group,
            Some(prefix) => self.residue(group).is_some() || AUDIT_LOG.starts_with(prefix),
        }
    }

    /// The group of a log.
    #[must_use]
    pub fn group_of(self, name: &str) -> u32 {
        if name == AUDIT_LOG {
            return 0;
        }
        let (hash, modulus) = (hash(name), self.modulus());
        self.with_residue(match hash % modulus {
            split if split < self.log_groups() - modulus => hash % modulus.saturating_mul(2),
            whole => whole,
        })
    }
}

impl Opened {
    /// The groups of the cluster.
    #[must_use]
    pub fn layout(&self) -> Layout {
        Layout::new(self.groups, self.splits).with_heir(self.heir)
    }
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

    #[test]
    fn a_split_moves_logs_only_from_the_next_group_to_the_new_one() {
        let names: Vec<String> = (0..4000).map(|n| format!("log-{n}")).collect();
        for (initial, heir) in [(1, 0), (3, 0), (4, 0), (1, 1), (1, 4), (3, 6)] {
            let first = Layout::new(initial, 0);
            assert!(names.iter().all(|name| first.group_of(name) == group_of(name, initial)));
            for groups in initial..20 {
                let after = first.with_groups(groups + 1).with_heir(heir);
                let before = after.with_groups(groups);
                assert!(after.heir() == 0 || names.iter().all(|name| after.group_of(name) > 0));
                let places = names.iter().map(|name| (before.group_of(name), after.group_of(name)));
                let mut moves: Vec<_> = places.filter(|(from, to)| from != to).collect();
                moves.dedup();
                assert_eq!(moves, [(before.next_to_split(), groups)], "{before:?}");
                assert_eq!(after.group_of(AUDIT_LOG), 0);
            }
        }
    }
}
