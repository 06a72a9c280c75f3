//! Sites as tables with audit logs, between which revocations are carried.

use proptest::prelude::*;
use quorate_proto::admin::v1::Rule as WireRule;
use quorate_state_machine::{
    access::{Accounts, Principal, PrincipalRow, Token},
    types::{Batch, TimestampMs},
};
use quorate_tls::presented::CertificateId;

use super::*;
use crate::api::access::service;

const CERTIFICATE: CertificateId = CertificateId { digest: [7; 8], not_after: 4_000_000_000 };

struct Site {
    id: [u8; 16],
    table: Table,
    history: History,
    configured: Vec<PrincipalName>,
    take_turns: bool,
}

fn name(text: &str) -> PrincipalName {
    PrincipalName::new(text).unwrap()
}

/// Each word is `ACTIONS:LOGS`, or `token:N` or `login:N` with a number that stands for the hash.
fn principal(words: &str) -> Principal {
    let mut principal = Principal::default();
    for (kind, rest) in words.split_whitespace().map(|word| word.split_once(':').unwrap()) {
        if matches!(kind, "token" | "login") {
            principal.tokens.push(Token {
                hash: [rest.parse().unwrap(); 32],
                expires: TimestampMs(u64::MAX),
                issued: Some(TimestampMs(0)),
                login: (kind == "login").then(|| "https://idp sub ann".into()),
            });
        } else {
            let actions = kind.split(',').map(str::to_owned).collect();
            let rule = service::rule(&WireRule { actions, logs: rest.to_owned() });
            principal.rules.push(rule.unwrap());
        }
    }
    principal
}

impl Site {
    /// With the administrator `root`.
    fn new(id: u8) -> Self {
        let mut this = Self {
            id: [id; 16],
            table: Table::default(),
            history: History::default(),
            configured: vec![name("root")],
            take_turns: false,
        };
        this.set("root", "admin:*");
        this
    }

    fn store(&mut self, rows: Vec<PrincipalRow>, audit: &Batch) {
        for (name, row) in rows {
            match row {
                Some(row) => self.table.principals.insert(name, row),
                None => self.table.principals.remove(&name),
            };
        }
        self.table.accounts = Accounts::of(&self.table.principals);
        self.table.has_revocations = true;
        let record = batch::records(audit.body.as_plain().unwrap()).next().unwrap().unwrap();
        self.history.add(self.history.next_offset, record.value);
    }

    fn change(&mut self, who: &str, new: Option<Principal>, origin: Option<&AccessOrigin>) {
        let changes = [(name(who), new)];
        let by = Author::named("root");
        let audit = audit::record(by, origin, &self.table, &changes, &[], true, 0).unwrap();
        self.store(changes.into(), &audit);
    }

    fn set(&mut self, who: &str, words: &str) {
        self.change(who, Some(principal(words)), None);
    }

    fn remove(&mut self, who: &str) {
        self.change(who, None, None);
    }

    fn revoke_certificate(&mut self, who: &str) {
        let row = self.table.principals.get_mut(who).unwrap();
        row.revoked_certificates.push(revocation::stored(CERTIFICATE));
    }

    fn get(&self, who: &str) -> Option<Principal> {
        self.table.principals.get(who).cloned()
    }

    /// Like `quorate access copy`.
    fn copy(&mut self, from: &Self, who: &str) {
        let origin = AccessOrigin {
            cluster_id: from.id.to_vec().into(),
            audit_offset: from.history.next_offset,
            own: Vec::new(),
        };
        self.change(who, from.get(who), Some(&origin));
    }

    /// Removes all records of the audit log so far.
    fn trim(&mut self) {
        let next_offset = self.history.next_offset;
        self.history = History::default();
        self.history.add(next_offset, b"{}");
    }

    /// Returns whether anything has changed.
    fn carry_once(&mut self, from: &Self) -> bool {
        let listed = listing::of_site(&from.history, &from.table, 0, MAX_BYTES);
        let report = Report {
            cluster_id: from.id,
            audit_offset: from.history.next_offset,
            principals: listed.iter().map(|it| Revoked::from_wire(it).unwrap()).collect(),
        };
        let sites = Sites {
            table: &self.table,
            history: &self.history,
            configured: &self.configured,
            logs: &[Logs::parse("orders/*").unwrap()],
            here: self.id,
            there: from.id,
            take_turns: self.take_turns,
            now_ms: 0,
        };
        let decide = |it: &Revoked| Some((it.name.clone(), sites.decide(it)?));
        let decisions = report.principals.iter().filter_map(decide).collect();
        let author = Author { link: Some("dr"), ..Author::named("mirror") };
        let (change, refusal) = report.change(&self.table, author, decisions, 0).unwrap();
        assert!(refusal.is_none());
        let Some(change) = change else { return false };
        self.store(change.changes, &change.audit.unwrap());
        true
    }

    fn carry(&mut self, from: &Self) {
        self.carry_once(from);
        assert!(!self.carry_once(from), "a repeated report changes nothing");
    }

    #[track_caller]
    fn has(&self, who: &str, words: &str) {
        assert_eq!(self.get(who), Some(principal(words)));
    }
}

/// A source, and a mirror that has copied its principal `app`.
fn linked(words: &str) -> (Site, Site) {
    let mut source = Site::new(1);
    let mut mirror = Site::new(2);
    source.set("app", words);
    mirror.copy(&source, "app");
    (source, mirror)
}

#[test]
fn every_way_to_take_access_away_reaches_the_mirror_and_nothing_else_does() {
    let (mut source, mut mirror) =
        linked("read,append:orders/* read:prices token:1 token:2 login:3");
    source.set("app", "read:orders/* trim:orders/* token:2 token:4");
    source.set("other", "read:*");
    mirror.carry(&source);
    mirror.has("app", "read:orders/* token:2");
    assert_eq!(mirror.get("other"), None);

    source.revoke_certificate("app");
    mirror.carry(&source);
    assert!(mirror.table.is_revoked(&name("app"), CERTIFICATE));
    source.remove("app");
    mirror.carry(&source);
    assert!(mirror.get("app").unwrap().is_removed());
}

#[test]
fn a_rule_that_was_replaced_keeps_what_the_new_one_allows() {
    for (new, expected) in [
        ("read:*", "read:orders/*"),
        ("view:orders/*", "view:orders/*"),
        ("read,append:orders/eu read:prices", "read:orders/eu"),
    ] {
        let (mut source, mut mirror) = linked("read:orders/*");
        source.set("app", new);
        mirror.carry(&source);
        mirror.has("app", expected);
        source.remove("app");
        mirror.carry(&source);
        assert_eq!(mirror.get("app"), None, "{new}");
    }
}

#[test]
fn what_was_created_at_the_mirror_stays() {
    let (mut source, mut mirror) = linked("read:orders/* token:1");
    mirror.set("app", "read:orders/* read:local token:1 token:2");
    source.set("namesake", "read:orders/* login:3 token:4");
    mirror.set("namesake", "read:orders/* login:3 token:4");
    source.remove("app");
    source.remove("namesake");
    mirror.carry(&source);
    mirror.has("app", "read:local token:2");
    mirror.has("namesake", "read:orders/* login:3");

    mirror.set("app", "read:orders/*");
    mirror.carry(&source);
    mirror.has("app", "read:orders/*");
}

#[test]
fn a_link_cannot_touch_a_local_principal_that_uses_other_logs() {
    let (mut source, mut mirror) = linked("read:orders/*");
    for site in [&mut source, &mut mirror] {
        site.set("local", "read:invoices token:1");
    }
    source.set("local", "");
    source.revoke_certificate("local");
    mirror.carry(&source);
    mirror.has("local", "read:invoices token:1");
}

#[test]
fn after_a_switch_the_first_site_loses_what_it_has_handed_on() {
    let (mut first, mut second) = linked("read:orders/* login:1");
    second.remove("app");
    first.carry(&second);
    first.has("app", "read:orders/* login:1");
    first.take_turns = true;
    first.carry(&second);
    assert_eq!(first.get("app"), None);

    first.set("app", "read:orders/*");
    first.carry(&second);
    first.has("app", "read:orders/*");
}

#[test]
fn two_mirrors_of_a_lost_source_have_the_same_principals() {
    let (source, mut promoted) = linked("read:orders/*");
    let mut follower = Site::new(3);
    follower.copy(&source, "app");
    promoted.remove("app");
    follower.carry(&promoted);
    assert_eq!(follower.get("app"), None);
}

#[test]
fn an_administrator_always_keeps_its_rules_and_credentials() {
    for is_configured in [true, false] {
        let (mut source, mut mirror) = linked("admin:* token:1");
        mirror.take_turns = true;
        mirror.configured.retain(|_| is_configured);
        mirror.set("root", "admin:* token:2");
        source.copy(&mirror, "root");
        source.remove("app");
        source.set("root", "");
        source.revoke_certificate("root");
        mirror.carry(&source);
        mirror.has("root", "admin:* token:2");
        assert_eq!(mirror.get("app"), None);
    }
    let (mut source, mut mirror) = linked("admin:* token:1");
    mirror.remove("root");
    source.remove("app");
    mirror.carry(&source);
    mirror.has("app", "admin:* token:1");
}

#[test]
fn a_cutoff_reaches_only_a_copy_and_only_once_its_time_has_come() {
    let (mut source, mut mirror) = linked("read:orders/*");
    source.set("namesake", "read:orders/*");
    mirror.set("namesake", "read:orders/*");
    let [past, future] =
        [0, 1].map(|second| revocation::stored(CertificateId::issued_until(second)));
    for who in ["app", "namesake"] {
        source.table.principals.get_mut(who).unwrap().revoked_certificates = vec![past, future];
    }
    mirror.carry(&source);
    assert_eq!(mirror.get("app").unwrap().revoked_certificates, [past]);
    mirror.has("namesake", "read:orders/*");
}

#[test]
fn a_removed_principal_keeps_its_limits() {
    let (mut source, mut mirror) = linked("");
    let mut limited = principal("create:orders/* token:1");
    limited.quotas.stored_bytes = Some(100);
    source.change("app", Some(limited.clone()), None);
    mirror.copy(&source, "app");
    source.remove("app");
    mirror.carry(&source);
    assert_eq!(mirror.get("app"), Some(Principal { quotas: limited.quotas, ..principal("") }));
}

#[test]
fn trimmed_audit_logs_stop_no_revocation() {
    let (mut source, mut mirror) = linked("read,append:orders/* token:1 token:2");
    source.trim();
    mirror.trim();
    mirror.set("namesake", "read:orders/*");
    source.set("namesake", "read:orders/*");
    source.remove("namesake");
    source.set("app", "read:orders/* token:2");
    mirror.carry(&source);
    mirror.has("app", "read:orders/* token:2");
    mirror.has("namesake", "read:orders/*");
}

fn words() -> impl Strategy<Value = String> {
    let word =
        "(view|read|append|own|read,trim):(\\*|orders|orders/\\*|orders/#|orders/1)|admin:\\*";
    proptest::collection::vec(word, 0..4).prop_map(|words| words.join(" "))
}

proptest! {
    #[test]
    fn the_mirror_allows_no_more_than_before_and_no_more_than_the_source(
        first in words(),
        later in proptest::collection::vec(words(), 1..4),
    ) {
        let (mut source, mut mirror) = linked(&first);
        for words in later {
            let before = mirror.get("app").unwrap();
            source.set("app", &words);
            mirror.carry(&source);
            let after = mirror.get("app").unwrap();
            prop_assert!(before.covers(&after), "{after:?}");
            prop_assert!(principal(&words).covers(&after), "{after:?}");
        }
    }

    #[test]
    fn any_record_is_taken_in(record in "[{}\\[\\]\":,a-z_ 0-9]{0,60}") {
        let mut history = History::default();
        history.add(0, record.as_bytes());
        prop_assert_eq!(history.next_offset, 1);
    }
}
