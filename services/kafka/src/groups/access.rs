//! The permissions to use and to see a group. They follow from the rules for its topics, which also guard its offsets.
//!
//! A principal may use a group if it
//! - may read the group's name, `kafka:GROUP`;
//! - may read all topics of its members or, while it has none, all topics in which it has offsets;
//! - has a member in it; or
//! - owns it. The first member that commits makes its principal the owner.
//!
//! Any other principal is a *stranger*. An empty group admits a stranger as a *guest* if it may read the topics to which
//! it subscribes, so that an earlier use of the name locks nobody out. A guest is dismissed when the group's application
//! comes back, unless it has committed, which makes it the owner.
//!
//! A principal with a rule that names the group *reserves* it by joining. A reserved group admits no strangers, and
//! keeps its owner. Gateways of 0.8.0 reserve every group.

use std::{collections::BTreeSet, time::Duration};

use kafka_protocol::ResponseError::GroupAuthorizationFailed;
use quorate_client::KAFKA_CURSOR_PREFIX;

use super::{Answer, group::Group, names};
use crate::security::{Action, Rights};

/// The sender of a request about a group.
#[derive(Clone, Copy, Debug)]
pub struct User<'a> {
    /// Empty: anonymous.
    pub principal: &'a str,
    pub administrator: bool,
    pub rights: &'a Rights,
}

/// The names under which a rule can refer to a group: its own, and that of its cursors.
fn rule_names(group: &str) -> [String; 2] {
    [format!("{KAFKA_CURSOR_PREFIX}{group}"), names::cursor_name(group)]
}

impl User<'_> {
    /// Without the caller's rules, this leaves the decision to the cluster.
    pub fn may_read(self, topic: &str) -> bool {
        self.administrator || !self.rights.are_known() || self.rights.allow(Action::Read, topic)
    }

    pub fn may_use(self, name: &str, group: &Group) -> bool {
        if self.administrator || self.owns(group) || group.has_member_of(self.principal) {
            return true;
        }
        let is_unused = group.owner.is_none() && group.is_empty() && group.topics.is_empty();
        is_unused
            || self.has_rule(Action::Read, name)
            || self.reads_all(&group.topics_in_use())
            || (group.has_guests && self.reads_all(&group.topics_with_offsets()))
    }

    /// Whether it may use the group, or is a stranger that the group admits.
    pub fn may_enter(self, name: &str, group: &Group) -> bool {
        let is_open = group.owner.is_none() || (!group.is_reserved && self.rights.are_known());
        (is_open && group.is_empty()) || self.may_use(name, group)
    }

    pub fn may_view(self, name: &str, group: &Group) -> bool {
        self.may_use(name, group)
            || self.has_rule(Action::View, name)
            || group.topics_in_use().iter().any(|topic| self.rights.allow(Action::View, topic))
    }

    /// Runs `join` for a member that subscribes to `topics`, if the user may. The caller has checked
    /// [`Self::may_enter`]. `topics` is `None` for a member that is no consumer.
    pub fn join<T, E: From<kafka_protocol::ResponseError>>(
        self,
        name: &str,
        group: &mut Group,
        topics: Option<&BTreeSet<String>>,
        now: Duration,
        join: impl FnOnce(&mut Group) -> Result<T, E>,
    ) -> Result<T, E> {
        self.check_topics(name, group, topics)?;
        let is_named =
            rule_names(name).iter().any(|log| self.rights.allow_by_name(Action::Read, log));
        let is_at_home = self.owns(group) || self.reads_all(&group.topics_with_offsets());
        if !group.has_member_of(self.principal) {
            let has_squatters = is_named && !group.is_reserved && !self.reads_subscriptions(group);
            if has_squatters || (group.has_guests && is_at_home) {
                group.dismiss_members(now);
            }
        }
        let is_first = group.is_empty();
        let is_guest = is_first && !self.may_use(name, group);
        let joined = join(group)?;
        if is_first && group.has_guests != is_guest {
            group.has_guests = is_guest;
            group.changed = true;
        }
        if is_named && !group.is_reserved {
            self.take(group, true);
        } else if group.owner.is_none() && !is_guest && (topics.is_none() || self.is_on_old_nodes())
        {
            // Members that are no consumers never commit.
            self.take(group, self.is_on_old_nodes());
        }
        Ok(joined)
    }

    /// Records an accepted commit. A tool that commits without being a member claims nothing.
    pub fn note_commit(self, group: &mut Group, is_member: bool) {
        if is_member && !group.is_reserved && (group.owner.is_none() || group.has_guests) {
            self.take(group, false);
        }
        // Principals that take turns must not store the group with each commit.
        if !self.principal.is_empty() && (group.changed || group.committer.is_none()) {
            group.committer = Some(self.principal.to_owned());
            group.changed = true;
        }
    }

    /// A member could otherwise lead a group, and keep partitions from it, without any right to them.
    fn check_topics(
        self,
        name: &str,
        group: &Group,
        topics: Option<&BTreeSet<String>>,
    ) -> Answer<()> {
        let is_entitled = self.owns(group) || self.has_rule(Action::Read, name);
        if is_entitled || topics.into_iter().flatten().all(|topic| self.may_read(topic)) {
            return Ok(());
        }
        Err(GroupAuthorizationFailed)
    }

    /// An anonymous owner would only lock out the application when permissions are enforced.
    fn take(self, group: &mut Group, is_reserved: bool) {
        if !self.principal.is_empty() {
            group.owner = Some(self.principal.to_owned());
            group.is_reserved = is_reserved;
            group.has_guests = false;
            group.changed = true;
        }
    }

    /// Nodes of 0.8.0 don't report rules, so only ownership can protect a group.
    fn is_on_old_nodes(self) -> bool {
        !self.rights.are_known()
    }

    fn owns(self, group: &Group) -> bool {
        group.owner.as_deref() == Some(self.principal)
    }

    fn has_rule(self, action: Action, name: &str) -> bool {
        rule_names(name).iter().any(|log| self.rights.allow(action, log))
    }

    fn reads_subscriptions(self, group: &Group) -> bool {
        self.reads_all(&group.subscribed_topics().unwrap_or_default())
    }

    fn reads_all(self, topics: &BTreeSet<String>) -> bool {
        !topics.is_empty() && topics.iter().all(|topic| self.rights.allow(Action::Read, topic))
    }
}

impl Group {
    fn has_member_of(&self, principal: &str) -> bool {
        // Members that joined through a gateway of 0.8.0 have no principal.
        !principal.is_empty()
            && (self.members.values().any(|member| member.profile.principal == principal)
                || self.consumers.has_member_of(principal))
    }

    fn topics_with_offsets(&self) -> BTreeSet<String> {
        self.topics.keys().cloned().collect()
    }

    /// Offsets in other topics than those of the members may be left from an earlier use of the name.
    fn topics_in_use(&self) -> BTreeSet<String> {
        if self.is_empty() {
            return self.topics_with_offsets();
        }
        self.subscribed_topics().unwrap_or_default()
    }
}
