use quorate_client::AccessRule;

use super::{revoke::find, *};

fn principal() -> (Principal, AccessToken) {
    let known = AccessToken::generate();
    let token =
        |sha256: &[u8], expires_ms| TokenHash { sha256: sha256.to_vec().into(), expires_ms };
    let rule = |actions: &[&str], logs: &str| AccessRule {
        actions: actions.iter().map(|&action| action.to_owned()).collect(),
        logs: logs.to_owned(),
    };
    let principal = Principal {
        name: "billing".to_owned(),
        rules: vec![rule(&["append", "read"], "orders/*"), rule(&["observe"], "*")],
        tokens: vec![
            token(&[&[0xab, 0xcd, 1, 1][..], &[0; 28]].concat(), 1000),
            token(&[&[0xab, 0xcd, 1, 2][..], &[0; 28]].concat(), 5000),
            token(&known.sha256(), 86_400_000),
        ],
        bytes_per_s: Some(1_000_000),
        ..Principal::default()
    };
    (principal, known)
}

#[test]
fn a_principal_as_people_read_it() {
    let (mut principal, _) = principal();
    principal.tokens.truncate(2);
    let want = "\
billing
  may    append,read:orders/*
  may    observe:*
  token  abcd0101, valid until 1970-01-01T00:00:01.000Z, expired
  token  abcd0102, valid until 1970-01-01T00:00:05.000Z
  limit  1,000,000 bytes/s at each node
";
    assert_eq!(text::details(&principal, &[], 2000), want);
    let want = "\
PRINCIPAL  TOKENS  MAY
billing         2  append,read:orders/* observe:*
";
    assert_eq!(text::table(&[principal], false), want);
}

#[test]
fn rules_for_the_same_logs_are_one() {
    let (mut principal, _) = principal();
    let more = |actions: &[&str], logs: &str| AccessRule {
        actions: actions.iter().map(|&action| action.to_owned()).collect(),
        logs: logs.to_owned(),
    };
    allow(&mut principal.rules, &more(&["trim", "read"], "orders/*"));
    allow(&mut principal.rules, &more(&["read"], "prices"));
    allow(&mut principal.rules, &more(&["read"], "prices"));
    assert_eq!(text::rules(&principal.rules), "read,append,trim:orders/* observe:* read:prices");
}

#[test]
fn a_token_is_found_by_its_id_or_by_itself() {
    let (principal, known) = principal();
    assert_eq!(find(&principal, "ABCD0102").unwrap(), principal.tokens[1]);
    assert_eq!(find(&principal, known.secret()).unwrap(), principal.tokens[2]);
    for (wanted, why) in [
        ("abcd", "several"),
        ("abcd01", "several"),
        ("ffffffff", "no such token"),
        ("", "several"),
        (AccessToken::generate().secret(), "no such token"),
    ] {
        let failure = find(&principal, wanted).unwrap_err();
        assert!(failure.what.contains(why), "{wanted:?}: {}", failure.what);
    }
}

#[test]
fn configured_administrators_keep_a_cluster_closed() {
    assert!(super::unenforced(&[]).starts_with("anyone"));
    assert!(super::unenforced(&["root".to_owned()]).starts_with("only root may"));
}
