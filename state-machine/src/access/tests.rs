use proptest::prelude::*;

use super::*;
use crate::{limits::MAX_TOKENS, types::TimestampMs};

fn principal(rules: &[(&[Action], &str)]) -> Principal {
    let rules = rules.iter().map(|(actions, logs)| Rule {
        actions: actions.iter().copied().collect(),
        logs: Logs::parse_for_rule(logs).unwrap(),
    });
    Principal { rules: rules.collect(), ..Principal::default() }
}

#[test]
fn rules_allow_what_they_name_and_nothing_else() {
    use Action::{Admin, Append, Observe, Read, Trim};
    let p = principal(&[(&[Read], "a"), (&[Read, Append], "orders/*"), (&[Observe], "*")]);
    let table: [(Action, Option<&str>, bool); 12] = [
        (Read, Some("a"), true),
        (Read, Some("ab"), false),
        (Read, Some("a/b"), false),
        (Append, Some("a"), false),
        (Append, Some("orders/eu"), true),
        (Append, Some("orders"), false),
        (Append, Some("orders-eu"), false),
        (Trim, Some("orders/eu"), false),
        (Observe, None, true),
        // Allowed on no logs, and so not on all.
        (Read, None, false),
        (Admin, None, false),
        (Read, Some("*"), false),
    ];
    for (action, log, allowed) in table {
        assert_eq!(p.may(action, log), allowed, "{action} {log:?}");
    }
    let admin = principal(&[(&[Admin], "*")]);
    assert!(Action::ALL.iter().all(|a| admin.may(*a, Some("x")) && admin.may(*a, None)));
    // Everything on some logs is not everything.
    let local = principal(&[(&[Admin], "orders/*")]);
    assert!(local.may(Trim, Some("orders/eu")) && !local.may(Observe, None));
}

#[test]
fn read_includes_view_also_for_granting() {
    use Action::{Read, View};
    let (reader, viewer) = (principal(&[(&[Read], "a/*")]), principal(&[(&[View], "a/*")]));
    assert!(reader.may(View, Some("a/b")) && !reader.may(View, Some("b")));
    let allowed = Action::ALL.iter().filter(|action| viewer.may(**action, Some("a/b")));
    assert_eq!(allowed.collect::<Vec<_>>(), [&View]);
    assert!(reader.covers(&viewer) && !viewer.covers(&reader));
    // Principals that only name `read` keep the form that every release can decode.
    assert!(viewer.needs_safeguards() && !reader.needs_safeguards());
}

#[test]
fn a_prefix_ends_with_a_separator() {
    for good in ["*", "a", "a/*", "a:b.*", "a/b", "a/#"] {
        assert_eq!(Logs::parse(good).unwrap().to_string(), good);
    }
    for bad in [
        "", "a*", "*a", "a/*/b", "**", "a/**", "a b", "/*x", "#", "/#", "a#", "a/#/#", "a/*/#", "é",
    ] {
        assert_eq!(Logs::parse(bad), Err(NoLogs(bad.to_owned())));
    }
}

#[test]
fn nobody_gives_away_more_than_it_has() {
    use Action::{Access, Admin, Append, Read};
    let giver = principal(&[(&[Read, Access], "*"), (&[Append], "orders/*")]);
    for (rules, may) in [
        (&[(&[Read][..], "*")][..], true),
        (&[(&[Read, Append], "orders/eu")], true),
        (&[(&[Append], "orders/eu/*")], true),
        (&[(&[Append], "*")], false),
        (&[(&[Append], "orders")], false),
        (&[(&[Admin], "orders/eu")], false),
        (&[], true),
    ] {
        assert_eq!(giver.covers(&principal(rules)), may, "{rules:?}");
    }
}

#[test]
fn a_rule_about_a_topic_covers_the_names_of_its_partitions_and_no_others() {
    let reader = principal(&[(&[Action::Read], "t/#")]);
    for log in ["t", "t/1", "t/9999", "t/#"] {
        assert!(reader.may(Action::Read, Some(log)), "{log}");
    }
    for log in ["t/0", "t/01", "t/10000", "t/eu", "t/1/1", "t/", "tt/1", "t/*", "t/1/#"] {
        assert!(!reader.may(Action::Read, Some(log)), "{log}");
    }
}

#[test]
fn only_a_principal_with_all_partitions_may_select_or_grant_a_topic() {
    let reader = |patterns: &str| {
        let rules = patterns.split(' ').map(|logs| (&[Action::Read][..], logs));
        principal(&rules.collect::<Vec<_>>())
    };
    for (held, suffices) in [
        ("t", false),
        ("t/*", false),
        ("t t/1", false),
        ("t t/*", true),
        ("t/#", true),
        ("*", true),
    ] {
        assert_eq!(reader(held).may(Action::Read, Some("t/#")), suffices, "{held}");
        assert_eq!(reader(held).covers(&reader("t/#")), suffices, "{held}");
    }
    assert!(reader("t/#").covers_names(&reader("t t/3")) && reader("t/#").covers(&reader("t")));
    assert!(!reader("t/#").covers(&reader("t/3")), "that log need not be a partition");
    assert!(reader("t/# t/3").covers(&reader("t/3")));
    assert!(!reader("t/#").covers(&reader("t/*")) && !reader("t/#").covers(&reader("t/3/#")));
}

#[test]
fn other_groups_get_a_row_with_the_sponsor_and_the_action_own() {
    let sponsor = PrincipalName::new("team").ok();
    let original = Principal { sponsor, ..principal(&[(&[Action::Read, Action::Own], "jobs")]) };
    assert_eq!(original.clone().copy_for_other_groups(), original);
}

#[test]
fn only_the_prefix_of_a_rule_may_end_with_a_dash_or_an_underscore() {
    for text in ["team-*", "team_*"] {
        assert_eq!(Logs::parse_for_rule(text).unwrap().to_string(), text);
        assert_eq!(Logs::parse(text), Err(NoLogs(text.to_owned())));
    }
    assert!(Logs::parse_for_rule("team*").is_err() && Logs::parse_for_rule("a b-*").is_err());
    let team = principal(&[(&[Action::Read], "team-*")]);
    for (log, expected) in [("team-a", true), ("team-a/#", true), ("team", false), ("teams", false)]
    {
        assert_eq!(team.may(Action::Read, Some(log)), expected, "{log}");
    }
    assert!(team.needs_service());
}

fn logs() -> impl Strategy<Value = Logs> {
    prop_oneof![Just("*".to_owned()), "[a1/]{1,4}", "[a1/]{0,3}[/_-]\\*", "[a1/]{1,3}/#"]
        .prop_map(|text| Logs::parse_for_rule(&text).expect("such texts name logs"))
}

proptest! {
    #[test]
    fn what_covers_a_rule_contains_its_logs(outer in logs(), inner in logs(), log in "[a1/]{1,5}") {
        prop_assert!(!(outer.cover(&inner) && inner.contain(&log)) || outer.contain(&log));
    }

    #[test]
    fn a_row_reads_back_and_damage_is_no_panic(
        rules in prop::collection::vec((0..1_u16 << 15, logs()), 0..9),
        tokens in prop::collection::vec((any::<u64>(), prop::option::weighted(0.1, ".{1,100}")), 0..=MAX_TOKENS),
        issued in any::<Option<u64>>(),
        revoked in prop::collection::vec(any::<([u8; 8], u64)>(), 0..3),
        quota in any::<Option<u64>>(),
        stored_bytes in any::<Option<u64>>(),
        sponsor in prop::option::of("[a-z]{1,9}"),
        at in any::<prop::sample::Index>(),
        bits in 1..=u8::MAX,
    ) {
        let rules = rules.into_iter().map(|(actions, logs)| Rule { actions: Actions(actions), logs });
        let token = |(expires, login): (u64, Option<String>)| Token {
            hash: [7; 32],
            expires: TimestampMs(expires),
            issued: issued.map(TimestampMs),
            login: login.map(Into::into),
        };
        let certificate = |(digest, expires)| RevokedCertificate { digest, expires: TimestampMs(expires), any_name: expires % 4 == 0 };
        let principal = Principal {
            rules: rules.collect(),
            tokens: tokens.into_iter().map(token).collect(),
            quotas: Quotas { appends_per_s: quota, bytes_per_s: None, stored_bytes },
            revoked_certificates: revoked.into_iter().map(certificate).collect(),
            sponsor: sponsor.map(|name| PrincipalName::new(&name).unwrap()),
        };
        let has_history = principal.tokens.iter().any(|token| token.issued.is_some())
            || !principal.revoked_certificates.is_empty();
        prop_assert!(!has_history || principal.needs_safeguards());
        let mut row = Vec::new();
        principal.encode_to(&mut row);
        prop_assert_eq!(row.len(), principal.encoded_len());
        prop_assert_eq!(Principal::decode(&row), Ok(principal));
        let at = at.index(row.len());
        row[at] ^= bits;
        let _ = Principal::decode(&row);
        prop_assert!(Principal::decode(&row[..at]).is_err());
    }
}
