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
//! A principal with a rule that names the group *reserves* it by joining. A reserved group keeps its owner, and admits
//! only that and principals with a rule for it. One that was reserved before 0.10.0 refuses only strangers.
//!
//! Two things override all of that. A principal that may only view changes no group. And while a rule with the action
//! `own` names a group, only principals with such a rule may use it.

use std::{collections::BTreeSet, time::Duration};

use kafka_protocol::ResponseError::GroupAuthorizationFailed;
use quorate_client::KAFKA_CURSOR_PREFIX;

use super::{Answer, group::Group, names};
use crate::security::{Action, Exclusive, Ownership, Rights};

/// The sender of a request about a group.
#[derive(Clone, Copy, Debug)]
pub struct User<'a> {
    /// Empty: anonymous.
    pub principal: &'a str,
    pub administrator: bool,
    pub rights: &'a Rights,
    pub exclusive: &'a Exclusive,
    /// Pays for what the user adds to a group.
    pub tenant: &'a str,
    /// What the tenant's storage quota allows in one log of groups.
    pub quota_bytes: Option<usize>,
}

/// What keeps a principal out of a group, whatever topics it may read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    OnlyViews,
    /// Only other principals have a rule to `own` the group.
    Foreign,
    Reserved,
}

/// The names under which a rule can refer to a group: its own, and that of its cursors.
fn rule_names(group: &str) -> [String; 2] {
    [format!("{KAFKA_CURSOR_PREFIX}{group}"), names::cursor_name(group)]
}

impl User<'_> {
    pub fn may_read(self, topic: &str) -> bool {
        self.administrator || self.rights.allow(Action::Read, topic)
    }

    /// `group` is `None` if it doesn't exist.
    pub fn obstacle(self, name: &str, group: Option<&Group>) -> Option<Obstacle> {
        let needs_rule = group.is_some_and(|group| group.needs_rule && !self.owns(group));
        if self.administrator {
            None
        } else if !self.rights.may_store() {
            Some(Obstacle::OnlyViews)
        } else if self.ownership(name) == Ownership::Foreign {
            Some(Obstacle::Foreign)
        } else {
            (needs_rule && !self.has_rule(Action::Read, name)).then_some(Obstacle::Reserved)
        }
    }

    /// Whether it may create a group of this name, or change offsets that no group has recorded.
    pub fn may_change(self, name: &str) -> bool {
        self.obstacle(name, None).is_none()
    }

    pub fn may_use(self, name: &str, group: &Group) -> bool {
        self.obstacle(name, Some(group)).is_none() && !self.is_stranger(name, group)
    }

    /// Whether it may use the group, or is a stranger that the group admits.
    pub fn may_enter(self, name: &str, group: &Group) -> bool {
        self.obstacle(name, Some(group)).is_none()
            && (self.is_open(group) || !self.is_stranger(name, group))
    }

    pub fn may_view(self, name: &str, group: &Group) -> bool {
        !self.is_stranger(name, group)
            || self.has_rule(Action::View, name)
            || group.topics_in_use().iter().any(|topic| self.rights.allow(Action::View, topic))
    }

    /// Whether the group admits strangers at the moment.
    pub fn is_open(self, group: &Group) -> bool {
        let is_unreserved = group.owner.is_none() || !group.is_reserved;
        is_unreserved && group.is_empty()
    }

    fn is_stranger(self, name: &str, group: &Group) -> bool {
        let is_unused = group.owner.is_none() && group.is_empty() && group.topics.is_empty();
        let belongs = self.administrator
            || self.owns(group)
            || group.has_member_of(self.principal)
            || is_unused
            || self.has_rule(Action::Read, name)
            || self.reads_all(&group.topics_in_use())
            || (group.has_guests && self.reads_all(&group.topics_with_offsets()));
        !belongs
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
        let ownership = self.ownership(name);
        let claims = ownership == Ownership::Own && !group.is_claimed;
        let reserves = !self.principal.is_empty()
            && (claims || (!group.is_reserved && self.has_naming_rule(name)));
        let is_at_home = self.owns(group) || self.reads_all(&group.topics_with_offsets());
        if reserves {
            // The rules of the others aren't known here. Those that have one for the group join again.
            group.dismiss_principals(|principal| principal != self.principal, now);
        } else if group.has_guests && is_at_home && !group.has_member_of(self.principal) {
            group.dismiss_members(now);
        }
        let is_first = group.is_empty();
        let is_guest = is_first && !self.may_use(name, group);
        let joined = join(group)?;
        if is_first && group.has_guests != is_guest {
            group.has_guests = is_guest;
            group.changed = true;
        }
        if ownership == Ownership::Shared && group.is_claimed {
            group.is_claimed = false;
            group.changed = true;
        }
        if reserves {
            self.take(group, true);
            group.needs_rule = true;
            group.is_claimed = claims;
        } else if group.owner.is_none() && !is_guest && topics.is_none() {
            // Members that are no consumers never commit.
            self.take(group, false);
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

    fn owns(self, group: &Group) -> bool {
        group.owner.as_deref() == Some(self.principal)
    }

    /// Whether it may see a group of this name, whatever the group's topics are.
    pub fn may_see_name(self, name: &str) -> bool {
        self.administrator || self.has_rule(Action::View, name)
    }

    /// `own` includes the other actions on a group.
    fn has_rule(self, action: Action, name: &str) -> bool {
        let allows =
            |log: &String| self.rights.allow(action, log) || self.rights.allow(Action::Own, log);
        rule_names(name).iter().any(allows)
    }

    /// Whether it has a rule to use the group, other than one for all logs.
    fn has_naming_rule(self, name: &str) -> bool {
        let allows = |log: &String| {
            self.rights.allow_by_name(Action::Read, log)
                || self.rights.allow_by_name(Action::Own, log)
        };
        rule_names(name).iter().any(allows)
    }

    fn ownership(self, name: &str) -> Ownership {
        self.exclusive.ownership(self.rights, &rule_names(name))
    }

    fn reads_all(self, topics: &BTreeSet<String>) -> bool {
        !topics.is_empty() && topics.iter().all(|topic| self.rights.allow(Action::Read, topic))
    }
}

impl Group {
    fn has_member_of(&self, principal: &str) -> bool {
        // An anonymous member has no principal, and neither has one that 0.8.0 has stored.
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
