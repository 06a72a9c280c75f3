//! Copies between two modelled clusters. `cluster/tests/cli/drill` has the same with real ones.

use quorate_client::{AccessRule, Principal, TokenHash};
use quorate_proto::admin::v1::Login;
use serde_json::{Value, json};

use super::{Plan, Selection, Snapshot, token_id};

const NOW_MS: u64 = 400 * 24 * 3_600_000;

fn app(actions: &str, tokens: &[u8]) -> Option<Principal> {
    let token = |byte: &u8| TokenHash { sha256: vec![*byte; 32].into(), expires_ms: u64::MAX };
    let actions = actions.split(',').map(str::to_owned).collect();
    Some(Principal {
        name: "app".into(),
        rules: vec![AccessRule { actions, logs: "*".into() }],
        tokens: tokens.iter().map(token).collect(),
        ..Principal::default()
    })
}

impl Snapshot {
    fn record(&mut self, new: Option<Principal>, origin: Value) {
        let rules: Vec<_> = new.iter().flat_map(|new| &new.rules[0].actions).collect();
        let tokens = new.iter().flat_map(|new| &new.tokens);
        let ids: Vec<_> = tokens.map(|token| json!({ "id": token_id(token) })).collect();
        let change = json!({
            "principal": "app", "removed": new.is_none(), "rules": rules, "token_ids": ids,
            "copied": !origin.is_null(),
        });
        let record = json!({ "time_ms": NOW_MS, "origin": origin, "changes": [change] });
        self.history.add(self.history.next_offset, record.to_string().as_bytes());
        self.table.principals = new.into_iter().collect();
    }

    fn set(&mut self, new: Option<Principal>) {
        self.record(new, Value::Null);
    }

    /// Returns the principal afterwards, and how many things were withheld.
    fn copy_with(&mut self, source: &Self, selection: &Selection) -> (Option<Principal>, usize) {
        let plan = Plan::make(source, self, selection, NOW_MS);
        for step in plan.changes {
            let offset = source.history.next_offset;
            let origin = json!({ "cluster_id": source.cluster_id, "audit_offset": offset });
            self.record(step.new, if step.is_own { Value::Null } else { origin });
        }
        assert!(Plan::make(source, self, selection, NOW_MS).changes.is_empty(), "a repeat changes");
        (self.table.principals.first().cloned(), plan.withheld.len())
    }

    fn copy(&mut self, source: &Self) -> (Option<Principal>, usize) {
        self.copy_with(source, &Selection::default())
    }
}

fn clusters() -> [Snapshot; 2] {
    ["e0", "05"].map(|id| Snapshot { cluster_id: id.into(), ..Snapshot::default() })
}

fn forced() -> Selection {
    Selection { only: vec!["app".into()], overwrite: vec!["app".into()], except: Vec::new() }
}

#[test]
fn changes_and_revocations_follow_in_both_directions() {
    let [mut eu, mut us] = clusters();
    eu.set(app("read", &[1, 2]));
    assert_eq!(us.copy(&eu), (app("read", &[1, 2]), 0));
    us.set(app("read", &[1, 2, 9]));
    eu.set(app("read,append", &[2, 3]));
    assert_eq!(us.copy(&eu), (app("read,append", &[2, 9, 3]), 0));
    us.set(app("append", &[9, 3]));
    assert_eq!(eu.copy(&us), (app("append", &[3, 9]), 0));
    eu.set(None);
    assert_eq!(us.copy(&eu), (None, 0));
}

#[test]
fn what_the_target_has_taken_away_stays_away() {
    let [mut eu, mut us] = clusters();
    eu.set(app("read,append", &[1, 2]));
    us.copy(&eu);
    us.set(app("read,append", &[2]));
    assert_eq!(us.copy(&eu), (app("read,append", &[2]), 1));
    us.set(app("read", &[2]));
    eu.set(app("read,append", &[1, 3]));
    assert_eq!(us.copy(&eu), (app("read", &[]), 1), "revocations still arrive");
    us.set(None);
    assert_eq!(us.copy(&eu), (None, 1));
    assert_eq!(us.copy_with(&eu, &forced()), (app("read,append", &[3]), 1));
}

#[test]
fn an_outdated_copy_undoes_no_revocation_at_its_source() {
    let [mut eu, mut us] = clusters();
    eu.set(app("read", &[1]));
    us.copy(&eu);
    eu.set(None);
    assert_eq!(eu.copy(&us), (None, 1));
    let archive = Snapshot::archived("e0", us.table.principals.clone());
    us.copy(&eu);
    assert_eq!(us.copy(&archive), (None, 1));
}

#[test]
fn no_token_gains_the_permissions_of_a_namesake() {
    let [mut eu, mut us] = clusters();
    eu.set(app("read", &[1]));
    us.set(app("delete", &[9]));
    assert_eq!(us.copy(&eu), (app("delete", &[9]), 1));
    assert_eq!(us.copy_with(&eu, &forced()), (app("read", &[1]), 0));
}

#[test]
fn administrators_and_runners_stay_at_their_site() {
    for action in ["admin", "replicate"] {
        let [mut eu, mut us] = clusters();
        eu.set(app(action, &[1]));
        assert_eq!(us.copy(&eu), (None, 0));
        assert_eq!(us.copy_with(&eu, &forced()), (app(action, &[1]), 0));
        let mut revoked = us.clone();
        revoked.set(None);
        assert_eq!(eu.copy_with(&revoked, &forced()), (app(action, &[1]), 1));
        eu.set(None);
        assert_eq!(us.copy(&eu), (None, 0), "one that was copied by name follows its source");
    }
}

#[test]
fn a_trimmed_audit_log_admits_only_what_is_recent() {
    let [mut eu, mut us] = clusters();
    eu.set(app("read", &[1]));
    us.history.is_trimmed = true;
    assert!(Plan::make(&eu, &us, &Selection::default(), 2 * NOW_MS).needs_overwrite("app"));
    assert_eq!(us.copy(&eu), (app("read", &[1]), 0));
}

#[test]
fn revoked_certificates_are_copied_for_every_principal_until_they_expire() {
    let id = |number: u64, ends_ms: u64| format!("{number:016x}-{}", ends_ms / 1000);
    let revoke = |cluster: &mut Snapshot, ids: Vec<String>| {
        cluster.table.principals[0].revoked_certificates = ids;
    };
    let [mut eu, mut us] = clusters();
    eu.set(app("admin", &[]));
    us.set(app("admin", &[]));
    revoke(&mut eu, vec![id(1, NOW_MS), id(2, NOW_MS), id(3, NOW_MS - 1000)]);
    revoke(&mut us, vec![id(1, NOW_MS)]);
    let plan = Plan::make(&eu, &us, &Selection::default(), NOW_MS);
    let copied: Vec<_> = plan.certificates_revoked.iter().map(|it| it.id.clone()).collect();
    assert_eq!(copied, [id(2, NOW_MS)]);

    revoke(&mut us, (100..163).map(|number| id(number, NOW_MS)).collect());
    let plan = Plan::make(&eu, &us, &Selection::default(), NOW_MS);
    assert_eq!((plan.certificates_revoked.len(), plan.withheld.len()), (1, 1));
}

#[test]
fn a_principal_that_only_has_revoked_certificates_left_counts_as_removed() {
    let [mut eu, mut us] = clusters();
    eu.set(app("read", &[1]));
    us.copy(&eu);
    eu.set(None);
    let revoked_certificates = vec![format!("{:016x}-{}", 1, NOW_MS / 1000)];
    eu.table.principals.push(Principal {
        name: "app".into(),
        revoked_certificates,
        ..Principal::default()
    });
    assert_eq!(us.copy(&eu), (None, 0));
}

#[test]
fn a_copy_carries_the_sponsors_that_the_target_can_have() {
    let [mut eu, us] = clusters();
    let chain = [("app", Some("lead")), ("lead", Some("team")), ("team", None)];
    eu.table.principals.extend(chain.map(|(name, sponsor)| Principal {
        name: name.to_owned(),
        sponsor: sponsor.map(str::to_owned),
        ..app("read", &[]).unwrap()
    }));
    let copied = |us: &Snapshot, except: &[&str]| -> Vec<String> {
        let except = except.iter().map(|name| (*name).to_owned()).collect();
        let plan = Plan::make(&eu, us, &Selection { except, ..Selection::default() }, NOW_MS);
        let new = plan.changes.into_iter().filter_map(|step| step.new);
        new.map(|new| format!("{}>{}", new.name, new.sponsor.unwrap_or_default())).collect()
    };
    assert_eq!(copied(&us, &[]), ["team>", "lead>team", "app>lead"]);
    assert_eq!(copied(&us, &["lead"]), ["team>", "app>team"]);
    assert_eq!(copied(&us, &["lead", "team"]), ["app>"]);
}

#[test]
fn logins_are_copied_with_their_labels_and_stay_revoked() {
    let with_login = || {
        let mut principal = app("read", &[1]).unwrap();
        let login = Login::from_label("https://id.example sub ann").unwrap();
        principal.add_login(login, Login::NEVER_EXPIRES);
        Some(principal)
    };
    let [mut eu, mut us] = clusters();
    eu.set(with_login());
    assert_eq!(us.copy(&eu), (with_login(), 0));
    us.table.principals[0].logins.clear();
    assert_eq!(us.copy(&eu), (with_login(), 0), "an earlier release has dropped the label");
    us.set(app("read", &[1]));
    assert_eq!(us.copy(&eu), (app("read", &[1]), 1));
}
