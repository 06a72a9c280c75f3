//! The sponsor that is charged for a principal. Every history is also applied in one batch, with the same result.

use quorate_state_machine::{
    access::{Action, Logs, Principal, PrincipalName, Quotas, RevokedCertificate, Rule},
    batch::{RecordRef, encode},
    command::*,
    level::FormatLevel,
    limits::MAX_SPONSORS,
    outcome::{Accepted, Refused},
    types::*,
};

use crate::{copies::Group, mirrors::create_log};

const ALL: &[Action] = &[Action::Access, Action::Append, Action::Create];
const NONE: Quotas = Quotas { appends_per_s: None, bytes_per_s: None, stored_bytes: None };
const RATE: Quotas = Quotas { appends_per_s: Some(10), ..NONE };
const STORAGE: Quotas = Quotas { stored_bytes: Some(100), ..NONE };

fn who(name: &str) -> PrincipalName {
    PrincipalName::new(name).unwrap()
}

pub(super) fn log(name: &str) -> LogName {
    LogName::new(name).unwrap()
}

pub(super) fn may(actions: &[Action], logs: &str, quotas: Quotas) -> Option<Principal> {
    let rule =
        Rule { actions: actions.iter().copied().collect(), logs: Logs::parse(logs).unwrap() };
    Some(Principal { rules: vec![rule], quotas, ..Principal::default() })
}

fn sponsored(by: Option<&str>, principal: Option<Principal>) -> Option<Principal> {
    principal.map(|principal| Principal { sponsor: by.map(who), ..principal })
}

pub(super) fn by(name: &str, command: impl Into<Command>) -> Command {
    Command::As { principal: who(name), command: Box::new(command.into()) }
}

/// A batch that is a few bytes larger than `bytes`.
pub(super) fn append(to: &str, bytes: usize) -> Command {
    let batch = encode([RecordRef { value: &vec![0; bytes], ..RecordRef::default() }]);
    let part = AppendPart {
        log: log(to),
        expected_offset: None,
        writer_epoch: None,
        producer: None,
        incarnation: None,
        batch: Batch::validate(batch, None).unwrap(),
        keys: None,
        counting: None,
        sole_partition: false,
    };
    Append::one(part).into()
}

#[track_caller]
fn needs_administrator(result: Result<Accepted, Refused>) {
    assert!(matches!(result, Err(Refused::NotAllowed { action: Action::Admin, .. })), "{result:?}");
}

impl Group {
    /// With the administrator `root`.
    pub(super) fn closed_at(level: FormatLevel) -> Self {
        let mut this = Self::at(level);
        this.ok(this.change_of("root", may(&[Action::Admin], "*", NONE)));
        this
    }

    pub(super) fn change_of(&self, name: &str, new: Option<Principal>) -> AccessChange {
        AccessChange {
            expected: self.state.reader().unwrap().access_revision().unwrap(),
            revision: None,
            enforced: true,
            node_secret: [1; 32],
            changes: vec![(who(name), new)],
            audit: None,
        }
    }

    pub(super) fn set_as(
        &mut self,
        caller: &str,
        name: &str,
        new: Option<Principal>,
    ) -> Result<Accepted, Refused> {
        self.run(by(caller, self.change_of(name, new)))
    }

    fn sponsor_of(&self, name: &str) -> Option<String> {
        let (_, all) = self.state.reader().unwrap().principals().unwrap();
        let (_, found) = all.into_iter().find(|(it, _)| *it == who(name)).expect("it exists");
        found.sponsor.map(String::from)
    }
}

/// `team` has created `lead`, and that has created `app`.
fn family(quotas: Quotas) -> Group {
    let mut group = Group::closed_at(FormatLevel::V0_10);
    for (caller, name) in [("root", "team"), ("team", "lead"), ("lead", "app")] {
        group.set_as(caller, name, may(ALL, "*", quotas)).unwrap();
    }
    group
}

#[test]
fn a_principal_with_limits_sponsors_those_that_it_creates_or_extends() {
    let mut group = family(RATE);
    assert_eq!(group.sponsor_of("team"), None);
    assert_eq!(group.sponsor_of("lead").unwrap(), "team");
    assert_eq!(group.sponsor_of("app").unwrap(), "lead");

    group.set_as("root", "free", may(ALL, "*", NONE)).unwrap();
    group.set_as("free", "old", may(&[Action::Append], "a/*", RATE)).unwrap();
    group.set_as("team", "old", may(&[Action::Append], "a/b", RATE)).unwrap();
    assert_eq!(group.sponsor_of("old"), None, "it has gained nothing from a limited principal");
    group.set_as("team", "old", may(&[Action::Append], "c", RATE)).unwrap();
    assert_eq!(group.sponsor_of("old").unwrap(), "team");

    // The limit of `lead` is only inherited from here on.
    group.set_as("root", "lead", sponsored(Some("team"), may(ALL, "*", NONE))).unwrap();
    group.set_as("lead", "late", may(ALL, "*", NONE)).unwrap();
    assert_eq!(group.sponsor_of("late").unwrap(), "lead");
    group.set_as("root", "alone", may(&[Action::Append], "a", RATE)).unwrap();
    needs_administrator(group.set_as("lead", "alone", may(&[Action::Append], "a", NONE)));
}

#[test]
fn there_are_no_sponsors_below_level_15() {
    let mut group = Group::closed_at(FormatLevel::V0_9);
    group.set_as("root", "team", may(ALL, "*", RATE)).unwrap();
    group.set_as("team", "app", may(ALL, "*", RATE)).unwrap();
    for new in [sponsored(Some("team"), may(ALL, "*", RATE)), may(&[Action::Own], "*", NONE)] {
        assert!(matches!(group.set_as("root", "app", new), Err(Refused::Undecodable(_))));
    }
    assert_eq!(group.sponsor_of("app"), None);
}

#[test]
fn only_an_administrator_ends_a_sponsorship() {
    let mut group = family(RATE);
    for (caller, stated) in [("app", None), ("team", None), ("lead", Some("root"))] {
        group.set_as(caller, "app", sponsored(stated, may(ALL, "*", RATE))).unwrap();
        assert_eq!(group.sponsor_of("app").unwrap(), "lead");
    }
    let revoked = RevokedCertificate { digest: [1; 8], expires: TimestampMs(1), any_name: false };
    let removed = Principal { revoked_certificates: vec![revoked], ..Principal::default() };
    for caller in ["app", "team"] {
        needs_administrator(group.set_as(caller, "team", None));
        needs_administrator(group.set_as(caller, "team", Some(removed.clone())));
    }
    // Its limit would not matter without dependants, because it can't append.
    needs_administrator(group.set_as("team", "team", may(&[Action::Access], "*", NONE)));
    group.set_as("root", "app", may(ALL, "*", RATE)).unwrap();
    assert_eq!(group.sponsor_of("app"), None);
}

#[test]
fn the_dependants_of_a_removed_sponsor_pass_to_its_own() {
    let mut group = family(RATE);
    group.set_as("root", "lead", None).unwrap();
    assert_eq!(group.sponsor_of("app").unwrap(), "team");
    group.set_as("root", "team", None).unwrap();
    assert_eq!(group.sponsor_of("app"), None);
}

#[test]
fn a_chain_has_an_end() {
    let mut group = family(RATE);
    group.most_splits = 4;
    let is_invalid = |result| matches!(result, Err(Refused::Undecodable(_)));
    for sponsor in ["team", "app", "nobody"] {
        let new = sponsored(Some(sponsor), may(ALL, "*", RATE));
        assert!(is_invalid(group.set_as("root", "team", new)), "{sponsor}");
    }
    group.set_as("root", "team", may(&[Action::Access], "*", RATE)).unwrap();
    group.set_as("app", "team", may(ALL, "*", RATE)).unwrap();
    assert_eq!(group.sponsor_of("team"), None, "it pays for app already");

    let mut last = "app".to_owned();
    for depth in 3..=MAX_SPONSORS {
        group.set_as(&last, &format!("p{depth}"), may(ALL, "*", RATE)).unwrap();
        last = format!("p{depth}");
    }
    assert!(is_invalid(group.set_as(&last, "beyond", may(ALL, "*", RATE))));
}

#[test]
fn the_logs_of_a_dependant_count_in_the_quotas_of_its_sponsors() {
    let mut group = family(STORAGE);
    group.most_splits = 4;
    for name in ["root", "team", "app"] {
        group.ok(by(name, CreateLog { name: log(name), ..create_log() }));
    }
    let left = |group: &Group, name| group.state.reader().unwrap().quota_left(&log(name)).unwrap();
    group.ok(by("team", append("team", 36)));
    group.ok(by("app", append("app", 36)));
    assert_eq!(left(&group, "app"), Some((who("app"), 20)));
    assert_eq!((left(&group, "root"), left(&group, "absent")), (None, None));
    assert_eq!(group.state.reader().unwrap().owner_of(&log("root")).unwrap(), Some(who("root")));
    let full = Refused::NoRoom {
        owner: "team".to_owned(),
        stored_bytes: 80,
        limit: 100,
        oversized_bytes: None,
    };
    assert_eq!(group.run(by("root", append("app", 17))), Err(full.clone()));

    group.ok(SetStoredElsewhere { bytes: vec![(who("team"), 40), (who("lead"), 40)] });
    assert_eq!(left(&group, "team"), Some((who("team"), 20)));
    assert_eq!(group.run(by("team", append("team", 17))), Err(full.clone()));
    // Each part would fit alone.
    let (Command::Append(one), Command::Append(other)) = (append("app", 8), append("team", 8))
    else {
        panic!("they are appends")
    };
    let both = Command::Append(one.into_iter().chain(other).collect());
    assert_eq!(group.run(by("root", both)), Err(full));
    group.ok(by("app", append("app", 16)));
}

#[test]
fn a_sponsor_removes_a_dependant_unless_that_frees_its_logs() {
    let mut group = family(RATE);
    group.set_as("root", "team", may(ALL, "*", RATE.and(STORAGE))).unwrap();
    needs_administrator(group.set_as("team", "app", None));
    needs_administrator(group.set_as("team", "app", may(&[Action::Append], "*", RATE)));
    group.set_as("team", "writer", may(&[Action::Append], "*", RATE)).unwrap();
    group.set_as("team", "writer", None).unwrap();
}

#[test]
fn a_view_predicts_the_refusals_for_a_quota_and_no_other_outcome() {
    let mut group = family(STORAGE);
    group.set_as("root", "stranger", may(ALL, "other", NONE)).unwrap();
    group.ok(by("app", CreateLog { name: log("app"), ..create_log() }));
    let numbered = |sequence, bytes| {
        let Command::Append(mut parts) = append("app", bytes) else { panic!("it is an append") };
        parts[0].producer = Some((ProducerId([1; 16]), Sequence(sequence)));
        parts
    };
    group.ok(by("app", Command::Append(numbered(0, 56))));

    let reader = group.state.reader().unwrap();
    let predicted = |sender, parts: Vec<AppendPart>| {
        let outcome = reader.refusal_for_quota(&who(sender), &parts).unwrap()?;
        assert_eq!((Some(outcome.at), outcome.next_offset), (reader.applied(), Offset(1)));
        outcome.result.err()
    };
    let full = Refused::NoRoom {
        owner: "app".to_owned(),
        stored_bytes: 60,
        limit: 100,
        oversized_bytes: None,
    };
    assert_eq!(predicted("app", numbered(1, 37)), Some(full.clone()));
    assert_eq!(predicted("app", numbered(5, 37)), Some(full.clone()), "after batches in flight");
    assert_eq!(predicted("app", numbered(1, 36)), None, "it fits");
    assert_eq!(predicted("app", numbered(0, 56)), None, "a repetition");
    assert_eq!(predicted("stranger", numbered(1, 37)), None, "it must not learn of the quota");
    assert_eq!(group.run(by("app", Command::Append(numbered(1, 37)))), Err(full));
}
