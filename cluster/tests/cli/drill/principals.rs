//! Principals and tokens move to another cluster on request, and no revocation is undone.

use std::fs;

use quorate_client::{ChangeAccessRequest, Client, ErrorKind};
use quorate_local::Process;
use quorate_proto::admin::v1::AccessOrigin;

use super::{Token, answer, append, finding, paste_fix, run, secured};
use crate::{
    access::with_token,
    advice::quoted_command,
    cluster::text,
    sites::{Runner, block_on},
};

#[test]
fn a_copy_carries_tokens_and_revocations_and_revives_nothing() {
    let [eu, us] = ['a', 'b'].map(secured);
    run(&eu, "access add shop --allow read:* --stored-bytes 1GiB\naccess add boss --allow admin");
    let [first, second, third, boss] =
        ["shop", "shop", "shop", "boss"].map(|p| Token::issue(&eu, p));
    run(&eu, "access add viewer --allow view:orders");
    let copy = ["access", "copy", "--from", &eu.profile];
    us.ok(&[&copy[..], &["--dry-run"]].concat());
    assert!(!first.works_at(&us));
    assert_eq!(answer(&us, &copy, 0)["changes"][0]["change"], "added");
    assert!(first.works_at(&us) && !boss.works_at(&us));
    assert_eq!(
        us.json(&["access", "show", "viewer"])["rules"][0]["actions"].to_string(),
        r#"["view"]"#
    );
    assert!(us.ok(&["read", "_quorate/audit"]).contains("\"cluster_id\":\"ac5d9f0e"));

    run(&eu, &format!("access revoke shop --token {}\naccess add shop --stored-bytes 0", first.id));
    us.ok(&["access", "revoke", "shop", "--token", &second.id]);
    assert!(answer(&us, &copy, 4)["withheld"].to_string().contains(&second.id));
    assert_eq!([&first, &second, &third].map(|token| token.works_at(&us)), [false, false, true]);
    assert!(us.json(&["access", "show", "shop"])["stored_bytes"].is_null());

    us.ok(&["access", "revoke", "shop"]);
    assert_eq!(answer(&us, &copy, 4)["withheld"][0]["why"], "it was revoked here");
    assert!(!third.works_at(&us));
    eu.ok(&["access", "copy", "--from", &us.profile]);
    assert!(!third.works_at(&eu) && boss.works_at(&eu));

    // A principal that may only grant can neither copy, nor pass its own change off as a copy.
    run(&us, "access add clerk --allow access");
    let clerk = Token::issue(&us, "clerk");
    assert!(text(&with_token(&us, &clerk.file, &copy).stderr).contains("no administrator"));
    let refused = block_on(async {
        let client = Client::builder().endpoints([us.address(1)]).ca_file(us.path("certs/ca.pem"));
        let client = client.token_file(&clerk.file).build().expect("valid options");
        let request = ChangeAccessRequest {
            remove: vec!["shop".to_owned()],
            origin: Some(AccessOrigin { cluster_id: vec![7; 16].into(), ..Default::default() }),
            ..Default::default()
        };
        client.admin(&client.endpoints()[0]).change_access(request).await
    });
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::NotAllowed);
}

#[test]
fn a_switch_is_refused_until_an_application_may_write_at_the_mirror() {
    let [eu, us] = ['a', 'b'].map(secured);
    append(&eu, "orders", "1\n");
    run(&eu, "access add shop --allow read,append:orders");
    let old = Token::issue(&eu, "shop");
    let mut runner = us.mirror("dr", &eu, "orders");
    let switch = ["mirror", "switch", "dr", "--from", &eu.profile];
    assert!(us.fails(&switch, 1).contains("no application may append"));
    append(&eu, "orders", "2\n");
    finding(&answer(&us, &["mirror", "promote", "dr"], 1), "principals", "only administrators");
    let drill = ["drill", "link", "dr", "--from", &eu.profile];
    paste_fix(&eu, finding(&answer(&us, &drill, 4), "principals", "shop may"));
    answer(&us, &drill, 0);

    runner.stop();
    let new = Token::issue(&eu, "shop");
    eu.ok(&["access", "revoke", "shop", "--token", &old.id]);
    run(&eu, "access add runner --allow replicate:orders\naccess token runner --valid 1d");
    let found = answer(&us, &drill, 4);
    finding(&found, "principals", &new.id);
    finding(&found, "principals", "the last token of the runner");
    paste_fix(&eu, finding(&found, "principals", "revoked only at the source"));
    us.ok(&switch);
    assert!(new.works_at(&us) && !old.works_at(&us));
}

#[test]
fn a_link_is_extended_only_when_its_runner_may_copy_the_added_logs() {
    let [eu, us] = ['a', 'b'].map(secured);
    append(&eu, "orders", "1\n");
    run(&eu, "topic create invoices --partitions 2\naccess add runner --allow replicate:orders");
    us.ok(&["mirror", "create", "dr", "--from", &eu.profile, "--logs", "orders"]);
    let token = Token::issue(&eu, "runner");
    let profile = eu.path("runner.toml");
    let site = format!("endpoints = [{:?}]\nca = \"certs/ca.pem\"", eu.address(1));
    fs::write(&profile, format!("{site}\ntoken_file = {:?}\n", token.id)).unwrap();
    let mut runner = Runner(Process::new(us.path("runner.log")));
    let command = us.command(&["mirror", "run", "dr", "--from", profile.to_str().unwrap()]);
    runner.0.start(command).unwrap();
    eu.wait("the runner's report", |eu| {
        let status = eu.quorate(&["status", "--output", "json"]);
        let status: serde_json::Value = serde_json::from_slice(&status.stdout).unwrap();
        status["services"][0]["principal"] == "runner"
    });

    for (here, other, logs) in [(&us, &eu, "invoices"), (&eu, &us, "refunds/*")] {
        let extend = ["mirror", "extend", "dr", "--from", &other.profile, "--logs", logs];
        let refusal = here.fails(&extend, 1);
        assert!(refusal.contains("may not replicate the added logs"), "{refusal}");
        here.paste_ok(quoted_command(&refusal));
        here.ok(&extend);
    }
    append(&eu, "refunds/1", "copied\n");
    us.wait("the copy", |us| {
        assert!(runner.0.is_running(), "the runner has exited");
        text(&us.quorate(&["read", "refunds/1"]).stdout) == "copied\n"
    });
}

#[test]
fn a_restore_adds_the_archives_latest_principals_only_on_request() {
    let [old, new] = ['a', 'b'].map(secured);
    append(&old, "orders", "1\n");
    run(&old, "access add shop --allow read:*\naccess add monitor --allow view:orders");
    let [kept, leaked] = ["shop"; 2].map(|name| Token::issue(&old, name));
    let archive = old.path("archive").display().to_string();
    let backup = format!("archive run --once --tokens --to {archive}");
    run(&old, &format!("{backup}\naccess revoke shop --token {}\n{backup}", leaked.id));
    let restore = format!("restore --archive {archive} --yes --logs orders");
    run(&new, &format!("{restore} --prefix plain/\n{restore} --principals --dry-run"));
    assert!(!kept.works_at(&new));
    run(&new, &format!("{restore} --principals --round 1"));
    assert!(kept.works_at(&new) && !leaked.works_at(&new));
    assert_eq!(
        new.json(&["access", "show", "monitor"])["rules"][0]["actions"].to_string(),
        r#"["view"]"#
    );
    run(&new, &format!("access revoke shop\n{restore} --principals --prefix again/"));
    assert!(!kept.works_at(&new));
}

#[test]
fn a_restore_keeps_the_revocations_that_only_a_survivor_has() {
    let [mut old, new] = ['a', 'b'].map(secured);
    append(&old, "orders", "1\n");
    run(&old, "access add shop --allow read:*");
    let [kept, leaked] = ["shop"; 2].map(|name| Token::issue(&old, name));
    let archive = old.path("archive").display().to_string();
    run(&old, &format!("archive run --once --tokens --to {archive}"));
    run(&old, &format!("access revoke shop --token {}", leaked.id));
    old.cluster.kill_node(1);
    let (_process, survivor) = crate::restore::survivors::salvage(&old, 1);

    // The survivor is its cluster's majority.
    let sources = format!("--archive {archive} --survivors {survivor} --force");
    run(&new, &format!("restore {sources} --yes --logs orders --principals"));
    assert!(kept.works_at(&new) && !leaked.works_at(&new));
}

#[test]
fn the_advice_to_archive_tokens_includes_the_permission() {
    let site = secured('a');
    append(&site, "orders", "1\n");
    run(&site, "access add archiver --allow read,configure:*");
    let token = Token::issue(&site, "archiver");
    let archive = site.path("archive").display().to_string();
    let archiver = |options: &[&str]| {
        let args = [&["archive", "run", "--once", "--to", &archive], options].concat();
        with_token(&site, &token.file, &args).status.success()
    };
    assert!(archiver(&[]) && !archiver(&["--tokens"]));
    let drill = ["drill", "archive", &archive];
    let found = answer(&site, &drill, 0);
    let fix = finding(&found, "principals", "add --tokens")["fix"][0].as_str().unwrap();
    site.paste_ok(&fix.replace("PROFILE", &site.profile).replace("ARCHIVER", "archiver"));
    assert!(archiver(&["--tokens"]));
    answer(&site, &[&drill[..], &["--strict"]].concat(), 0);
}

#[test]
fn a_restore_of_some_logs_prints_only_the_principals_that_use_them() {
    let [old, new] = ['a', 'b'].map(secured);
    append(&old, "orders", "1\n");
    run(&old, "access add shop --allow append:orders\naccess add other --allow read:invoices");
    let archive = old.path("archive").display().to_string();
    run(&old, &format!("archive run --once --to {archive}"));
    let shown = new.ok(&["restore", "--archive", &archive, "--yes", "--logs", "orders"]);
    let grants: Vec<&str> = shown.lines().filter(|line| line.contains("--allow=")).collect();
    assert!(matches!(grants[..], [only] if only.contains(" shop ")), "{shown}");
}
