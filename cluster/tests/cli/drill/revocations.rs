//! A revocation reaches the other site, or its command says that it has not.

use serde_json::Value;

use super::{Token, answer, append, run, secured};
use crate::cluster::text;

const CERTIFICATE: &str = "3fa2c1d0e4b5a697-4102444800";

#[test]
fn a_revocation_is_made_at_the_other_site_and_grants_nothing_there() {
    let [eu, mut us] = ['a', 'b'].map(secured);
    run(&eu, "access add shop --allow read:*\naccess add boss --allow admin");
    let [first, second] = ["shop"; 2].map(|name| Token::issue(&eu, name));
    us.ok(&["access", "copy", "--from", &eu.profile]);
    run(&us, "access add boss --allow admin");
    run(&eu, "access add shop --allow append:*");
    let later = Token::issue(&eu, "shop");
    let profile = us.profile.clone();
    let at_both = |line: &str, code| -> Value {
        let words: Vec<&str> = line.split(' ').chain(["--other-site", &profile]).collect();
        answer(&eu, &words, code)["other_sites"][0].take()
    };

    assert_eq!(
        at_both(&format!("access revoke shop --token {}", first.id), 0)["result"],
        "revoked"
    );
    assert_eq!([&first, &second, &later].map(|token| token.works_at(&us)), [false, true, false]);
    at_both(&format!("cert revoke --principal shop --id {CERTIFICATE}"), 0);
    let shop = us.json(&["access", "show", "shop"]);
    assert_eq!(shop["revoked_certificates"][0], CERTIFICATE);
    assert_eq!(shop["rules"][0]["actions"].to_string(), r#"["read"]"#);

    assert_eq!(at_both("access add shop --only --allow view:*", 0)["result"], "kept");
    let kept = at_both("access revoke boss", 0);
    assert_eq!(kept["result"], "kept");
    us.ok(&["access", "show", "boss"]);
    eu.paste_ok(kept["fix"].as_str().expect("a command"));
    us.fails(&["access", "show", "boss"], 1);
    at_both("access revoke shop", 0);
    assert!(!second.works_at(&us));

    run(&eu, "access add till --allow read:*");
    us.cluster.kill_node(1);
    let missed = at_both("access revoke till --timeout 3s", 3);
    assert_eq!(missed["result"], "unconfirmed");
    assert!(missed["fix"].as_str().expect("a command").contains(&profile), "{missed}");
    eu.fails(&["access", "show", "till"], 1);
}

#[test]
fn a_revocation_names_the_linked_site_that_it_has_no_profile_for() {
    let [eu, us] = ['a', 'b'].map(secured);
    append(&eu, "orders", "1\n");
    for name in ["early", "alone", "both"] {
        eu.ok(&["access", "add", name, "--allow", "read:orders"]);
    }
    assert_eq!(answer(&eu, &["access", "revoke", "early"], 0)["other_sites"].to_string(), "[]");
    us.ok(&["mirror", "create", "dr", "--from", &eu.profile, "--logs", "orders"]);

    let alone = eu.quorate(&["access", "revoke", "alone"]);
    assert!(alone.status.success(), "{alone:?}");
    let warning = text(&alone.stderr);
    assert!(warning.contains("the link dr, and did not ask it"), "{warning}");
    assert!(warning.contains("Unless you have revoked it there already"), "{warning}");
    assert!(
        warning.contains("quorate access revoke --profile PROFILE --no-env alone"),
        "{warning}"
    );

    let both = answer(&eu, &["access", "revoke", "both", "--other-site", &us.profile], 0);
    assert_eq!(both["other_sites"].as_array().map(Vec::len), Some(1), "{both}");
    assert_eq!(both["other_sites"][0]["result"], "not_needed");
}
