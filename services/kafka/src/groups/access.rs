//! The permissions to use and to see a group. They follow the nodes' rules for cursors, which guard its offsets.
//!
//! A group belongs to its *owner*: the principal that has first committed in it. Until then, it belongs to the principals
//! of its members. Any other principal needs a rule that *shares* the group: one that names it, or `own` or `configure`
//! on its topics. An empty group without an owner admits whoever may read the topics that it subscribes or commits to.
//!
//! Two things override that. A principal that may only view changes no group. And while a rule with the action `own`
//! names a group, only principals with such a rule may use it.

use std::{collections::BTreeSet, time::Duration};

use kafka_protocol::ResponseError::GroupAuthorizationFailed;
use quorate_client::KAFKA_CURSOR_PREFIX;

use super::{Answer, group::Group, names, owners::FoundOwner};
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
    /// It belongs to another principal, and no rule shares it.
    Taken,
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
        if self.administrator {
            None
        } else if !self.rights.may_store() {
            Some(Obstacle::OnlyViews)
        } else if self.ownership(name) == Ownership::Foreign {
            Some(Obstacle::Foreign)
        } else {
            let is_taken = |group: &&Group| self.is_anothers(group) && !self.shares(name, group);
            group.filter(is_taken).map(|_| Obstacle::Taken)
        }
    }

    /// Whether it may create a group of this name, or change offsets that no group has recorded.
    pub fn may_change(self, name: &str) -> bool {
        self.obstacle(name, None).is_none()
    }

    /// Whether it may use the whole group, including all of its offsets.
    pub fn may_use(self, name: &str, group: &Group) -> bool {
        self.obstacle(name, Some(group)).is_none() && !self.is_stranger(name, group)
    }

    /// Whether it may join the group, or commit in it.
    pub fn may_enter(self, name: &str, group: &Group) -> bool {
        self.obstacle(name, Some(group)).is_none()
            && (self.is_open(group) || !self.is_stranger(name, group))
    }

    pub fn may_view(self, name: &str, group: &Group) -> bool {
        !self.is_stranger(name, group)
            || self.has_rule(Action::View, name)
            || group.topics_in_use().iter().any(|topic| self.rights.allow(Action::View, topic))
    }

    /// Whether the group belongs to nobody.
    pub fn is_open(self, group: &Group) -> bool {
        group.owner.is_none() && group.is_empty()
    }

    fn is_anothers(self, group: &Group) -> bool {
        match &group.owner {
            Some(owner) => owner != self.principal,
            None => group.has_named_member() && !group.has_member_of(self.principal),
        }
    }

    /// Whether a rule lets it use the group, whoever owns it. The nodes know a group only by the name of its cursors.
    fn shares(self, name: &str, group: &Group) -> bool {
        let cursor = names::cursor_name(name);
        self.rights.allow_by_name(Action::Read, &cursor)
            || self.rights.allow(Action::Own, &cursor)
            || self.ownership(name) == Ownership::Own
            || self.manages_all(&group.topics_in_use())
    }

    /// Whether it may use all cursors of these topics.
    fn manages_all(self, topics: &BTreeSet<String>) -> bool {
        let manages = |topic: &String| {
            self.rights.allow(Action::Own, topic) || self.rights.allow(Action::Configure, topic)
        };
        self.administrator || !topics.is_empty() && topics.iter().all(manages)
    }

    /// Gives a group without an owner that of its cursors, and checks that the user may still enter it.
    pub fn inherit(self, name: &str, group: &mut Group, found: Option<&FoundOwner>) -> Answer<()> {
        let Some(found) = found.filter(|_| group.owner.is_none()) else { return Ok(()) };
        group.owner = Some(found.principal.clone());
        group.changed = true;
        // A group that was restored doesn't list its topics yet.
        let manages = self.manages_all(&[found.topic.clone()].into());
        let is_allowed = manages || self.obstacle(name, Some(group)).is_none();
        if is_allowed { Ok(()) } else { Err(GroupAuthorizationFailed) }
    }

    /// Whether nothing connects it with the group: neither a rule, nor a member, nor all of the topics.
    fn is_stranger(self, name: &str, group: &Group) -> bool {
        let is_unused = group.owner.is_none() && group.is_empty() && group.topics.is_empty();
        let belongs = self.administrator
            || self.owns(group)
            || group.has_member_of(self.principal)
            || is_unused
            || self.has_rule(Action::Read, name)
            || self.reads_all(&group.topics_in_use());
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
        let claims = ownership == Ownership::Own && !group.is_claimed && !self.principal.is_empty();
        if claims {
            // The rules of the others aren't known here. Those that have one for the group join again.
            group.dismiss_principals(|principal| principal != self.principal, now);
        }
        let joined = join(group)?;
        if claims || ownership == Ownership::Shared && group.is_claimed {
            group.is_claimed = claims;
            group.changed = true;
        }
        // Members that are no consumers never commit.
        if claims || group.owner.is_none() && topics.is_none() {
            self.take(group);
        }
        Ok(joined)
    }

    /// Records an accepted commit. A tool that may use all cursors anyway only prepares the group for its application.
    pub fn note_commit(self, group: &mut Group, is_member: bool) {
        if group.owner.is_none() && (is_member || !self.manages_all(&group.topics_with_offsets())) {
            self.take(group);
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
    fn take(self, group: &mut Group) {
        if !self.principal.is_empty() {
            group.owner = Some(self.principal.to_owned());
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

    fn ownership(self, name: &str) -> Ownership {
        self.exclusive.ownership(self.rights, &rule_names(name))
    }

    fn reads_all(self, topics: &BTreeSet<String>) -> bool {
        !topics.is_empty() && topics.iter().all(|topic| self.rights.allow(Action::Read, topic))
    }
}

impl Group {
    /// Anonymous members are left from the time before permissions were enforced, and keep nobody out.
    fn has_named_member(&self) -> bool {
        let classic = self.members.values().map(|member| member.profile.principal.as_str());
        classic.chain(self.consumers.any_principal()).any(|principal| !principal.is_empty())
    }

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
