//! The permissions to use and to see a group.

use std::{collections::BTreeMap, time::Duration};

use bytes::BufMut;
use kafka_protocol::ResponseError::GroupAuthorizationFailed;
use quorate_client::{AccessRule, CallerRules};

use super::{UNLIMITED, join, root};
use crate::{
    groups::{
        Answer, access::User, group::Group, owners::FoundOwner, rebalance::Join,
        stored::StoredGroup,
    },
    security::{Exclusive, Rights},
};

const NAME: &str = "billing";
const NOW: Duration = Duration::ZERO;

struct Principal {
    name: &'static str,
    rights: Rights,
    exclusive: Exclusive,
}

fn principal(name: &'static str, rules: &[&str]) -> Principal {
    let rule = |rule: &&str| {
        let (action, logs) = rule.split_once(':').unwrap();
        AccessRule { actions: vec![action.to_owned()], logs: logs.to_owned() }
    };
    let rights = Rights::new(Some(CallerRules { rules: rules.iter().map(rule).collect() }));
    Principal { name, rights, exclusive: Exclusive::default() }
}

impl Principal {
    fn user(&self) -> User<'_> {
        User {
            principal: self.name,
            administrator: false,
            rights: &self.rights,
            exclusive: &self.exclusive,
            ..root()
        }
    }

    /// Some principal has a rule to own the group.
    fn under_exclusive_rule(self) -> Self {
        Self { exclusive: Exclusive::new(vec!["kafka:billing".to_owned()]), ..self }
    }

    /// Without a topic, it joins as a worker of Connect does.
    fn joins(&self, group: &mut Group, topic: Option<&str>) -> Answer<()> {
        if !self.user().may_enter(NAME, group) {
            return Err(GroupAuthorizationFailed);
        }
        let mut metadata = vec![0, 0, 0, 0, 0, 1];
        metadata.put_u16(topic.unwrap_or_default().len() as u16);
        metadata.put_slice(topic.unwrap_or_default().as_bytes());
        let protocol_type = if topic.is_some() { "consumer" } else { "connect" }.to_owned();
        let mut join = Join { protocol_type, ..join(self.name, true, &["range"], &metadata) };
        join.profile.principal = self.name.to_owned();
        let topics = topic.map(|topic| [topic.to_owned()].into());
        let join = |group: &mut Group| group.join(join, UNLIMITED, NOW).map(drop);
        self.user().join(NAME, group, topics.as_ref(), NOW, join)
    }

    fn commits(&self, group: &mut Group, topic: &str) {
        assert!(self.user().may_enter(NAME, group));
        group.use_topics(&BTreeMap::from([(topic, 1)]), UNLIMITED).unwrap();
        self.user().note_commit(group, !group.is_empty());
    }

    /// Joins, commits and leaves. Then another gateway takes over.
    fn consumes(&self, group: &mut Group, topic: &str) {
        self.joins(group, Some(topic)).unwrap();
        self.commits(group, topic);
        group.dismiss_members(NOW);
        *group = Group::restore(group.store(), NOW);
    }
}

fn app() -> Principal {
    principal("app", &["read:orders/#"])
}

fn stranger() -> Principal {
    principal("stranger", &["read:x"])
}

fn members(group: &Group) -> Vec<&str> {
    group.members.keys().map(String::as_str).collect()
}

fn reader() -> Principal {
    principal("reader", &["read:*"])
}

fn mover() -> Principal {
    principal("mover", &["read:*", "configure:*"])
}

#[test]
fn a_group_is_closed_to_other_readers_of_its_topics() {
    let mut joined = Group::default();
    app().joins(&mut joined, Some("orders")).unwrap();
    let mut used = Group::default();
    app().consumes(&mut used, "orders");
    let mut without_members = Group::default();
    app().commits(&mut without_members, "orders");
    for mut group in [joined, used, without_members] {
        assert_eq!(reader().joins(&mut group, Some("orders")), Err(GroupAuthorizationFailed));
        assert_eq!(stranger().joins(&mut group, Some("x")), Err(GroupAuthorizationFailed));
        assert!(!reader().user().may_use(NAME, &group) && reader().user().may_view(NAME, &group));
        assert!(!stranger().user().may_view(NAME, &group));
        assert_eq!(app().joins(&mut group, Some("orders")), Ok(()));
    }
}

#[test]
fn a_rule_shares_a_group_and_leaves_it_its_owner() {
    for rule in ["read:kafka:billing", "read:kafka:*", "own:orders/#", "configure:orders", "own:*"]
    {
        let mut group = Group::default();
        app().consumes(&mut group, "orders");
        app().joins(&mut group, Some("orders")).unwrap();
        let second = principal("second", &["read:orders/#", rule]);
        second.joins(&mut group, Some("orders")).expect(rule);
        second.commits(&mut group, "orders");
        assert_eq!(members(&group), ["app", "second"]);
        assert_eq!(group.owner.as_deref(), Some("app"));
    }
}

#[test]
fn a_tool_that_copies_offsets_claims_nothing() {
    let mut group = Group::default();
    mover().commits(&mut group, "orders");
    mover().commits(&mut group, "retired");
    assert_eq!((&group.owner, group.committer.as_deref()), (&None, Some("mover")));
    assert!(!app().user().may_use(NAME, &group), "it could delete the offsets of the other topic");
    assert_eq!(app().joins(&mut group, Some("orders")), Ok(()));
}

#[test]
fn a_group_that_has_only_its_offsets_belongs_to_their_owner() {
    let found = FoundOwner { principal: "app".to_owned(), topic: "orders".to_owned() };
    for (who, is_admitted) in [(reader(), false), (app(), true), (mover(), true)] {
        let mut group = Group::default();
        assert_eq!(who.user().inherit(NAME, &mut group, Some(&found)).is_ok(), is_admitted);
        assert_eq!(group.owner.as_deref(), Some("app"));
    }
}

#[test]
fn anonymous_members_keep_nobody_out() {
    let mut group = Group::default();
    principal("", &["read:*"]).joins(&mut group, Some("orders")).unwrap();
    assert_eq!(app().joins(&mut group, Some("orders")), Ok(()));
}

#[test]
fn a_rule_to_own_a_group_takes_it_from_its_owner_and_its_members() {
    let squatter = principal("squatter", &["read:*", "read:kafka:billing"]);
    let mut group = Group::default();
    squatter.joins(&mut group, Some("orders")).unwrap();
    let squatter = squatter.under_exclusive_rule();
    assert!(!squatter.user().may_enter(NAME, &group) && !squatter.user().may_use(NAME, &group));
    assert!(!squatter.user().may_change(NAME) && squatter.user().may_view(NAME, &group));
    assert!(User { administrator: true, ..squatter.user() }.may_use(NAME, &group));

    for worker in ["one", "two"] {
        let worker = principal(worker, &["own:kafka:billing"]).under_exclusive_rule();
        worker.joins(&mut group, None).unwrap();
    }
    assert_eq!(members(&group), ["one", "two"]);
    assert_eq!(group.owner.as_deref(), Some("one"));
    assert!(Group::restore(group.store(), NOW).is_claimed, "a successor would dismiss again");
}

#[test]
fn a_principal_that_only_views_enters_no_group() {
    let viewer = principal("viewer", &["view:*"]);
    let owned = Group { owner: Some("viewer".to_owned()), ..Group::default() };
    for mut group in [Group::default(), owned] {
        assert_eq!(viewer.joins(&mut group, None), Err(GroupAuthorizationFailed));
        assert!(!viewer.user().may_use(NAME, &group) && viewer.user().may_view(NAME, &group));
    }
    assert!(!viewer.user().may_change(NAME));
}

#[test]
fn an_owner_from_an_earlier_release_stays_unless_another_principal_has_taken_over() {
    for (is_owner_provisional, committer, expected) in
        [(true, "old", Some("old")), (true, "successor", None), (false, "successor", Some("old"))]
    {
        let stored = StoredGroup {
            owner: Some("old".to_owned()),
            is_owner_provisional,
            committer: Some(committer.to_owned()),
            ..StoredGroup::default()
        };
        assert_eq!(Group::restore(stored, NOW).owner.as_deref(), expected);
    }
}

#[test]
fn a_monitor_sees_a_group_and_cannot_use_it() {
    let mut group = Group::default();
    app().consumes(&mut group, "orders");
    app().joins(&mut group, Some("orders")).unwrap();
    for (rule, sees) in
        [("view:*", true), ("view:orders/#", true), ("view:kafka:*", true), ("view:x", false)]
    {
        let monitor = principal("monitor", &[rule, "append:*"]);
        assert_eq!(monitor.user().may_view(NAME, &group), sees, "{rule}");
        assert!(!monitor.user().may_enter(NAME, &group), "{rule}");
    }
}
