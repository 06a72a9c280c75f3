//! Links carry revocations, with no other permission than a runner's.

use std::fs;

use quorate_local::{Process, program};

use super::{Token, append, run, secured};
use crate::{
    access::with_token,
    cluster::text,
    sites::{Runner, Site},
};

const CERTIFICATE: &str = "3fa2c1d0e4b5a697-4102444800";

/// The profile of a principal that may only replicate `orders`.
fn runners_profile(site: &Site) -> String {
    run(site, "access add mirror --allow replicate:orders");
    let token = Token::issue(site, "mirror");
    let profile = site.path("runner.toml");
    let settings = format!("endpoints = [{:?}]\nca = \"certs/ca.pem\"", site.address(1));
    fs::write(&profile, format!("{settings}\ntoken_file = {:?}\n", token.id)).expect("a file");
    profile.display().to_string()
}

fn start_runner(link: &str, mirror: &Site, source: &Site) -> Runner {
    let [here, other] = [mirror, source].map(runners_profile);
    let mut command = program::command(env!("CARGO_BIN_EXE_quorate"));
    command.args(["--profile", &here, "--no-env", "mirror", "run", link, "--from", &other]);
    let mut runner = Runner(Process::new(mirror.path("runner.log")));
    runner.0.start(command).expect("quorate starts");
    runner
}

fn link(name: &str, mirror: &Site, source: &Site) -> Runner {
    mirror.ok(&["mirror", "create", name, "--from", &source.profile, "--logs", "orders"]);
    start_runner(name, mirror, source)
}

fn has(site: &Site, principal: &str) -> bool {
    site.quorate(&["access", "show", principal]).status.success()
}

#[test]
fn a_link_carries_what_it_has_missed_and_follows_a_switch() {
    let [eu, us] = ['a', 'b'].map(secured);
    append(&eu, "orders", "1\n");
    for name in ["shop", "till", "first", "second"] {
        eu.ok(&["access", "add", name, "--allow", "read,append:orders"]);
    }
    let [leaked, kept] = ["shop"; 2].map(|name| Token::issue(&eu, name));
    us.ok(&["access", "copy", "--from", &eu.profile]);
    let consume = ["consume", "orders", "--cursor", "work", "--limit", "1"];
    assert!(with_token(&eu, &kept.file, &consume).status.success());
    run(&eu, &format!("access revoke shop --token {}", leaked.id));
    // A site that has only ever been the mirror revokes for itself.
    run(&us, "access revoke till");
    let runner = link("dr", &us, &eu);
    us.wait("the earlier revocation", |us| !leaked.works_at(us));
    assert!(kept.works_at(&us));

    runner.cut();
    run(&eu, "access add shop --only --allow read:orders --allow append:other");
    run(&eu, &format!("cert revoke --principal shop --id {CERTIFICATE}"));
    runner.heal();
    us.wait("the missed revocations", |us| {
        let shop = us.json(&["access", "show", "shop"]);
        let rules = serde_json::json!([{ "actions": ["read"], "logs": "orders" }]);
        shop["revoked_certificates"][0] == CERTIFICATE && shop["rules"] == rules
    });
    assert!(has(&eu, "till"));
    assert!(us.ok(&["read", "_quorate/audit"]).contains(r#""carried_by_link":"dr""#));
    // The principal still follows the source.
    us.ok(&["access", "copy", "--from", &eu.profile, "--principal", "shop"]);

    us.ok(&["mirror", "switch", "dr", "--from", &eu.profile, "--skip-checks"]);
    let other = Token::issue(&us, "first");
    let refused = with_token(&us, &other.file, &consume);
    assert!(text(&refused.stderr).contains("belongs to \"shop\""), "{refused:?}");
    run(&us, "access revoke first");
    run(&eu, "access revoke second");
    eu.wait("both directions", |_| !has(&eu, "first") && !has(&us, "second"));
}

#[test]
fn a_chain_carries_a_revocation_past_a_site_without_the_principal() {
    let [eu, us, asia] = ['a', 'b', 'c'].map(secured);
    append(&eu, "orders", "1\n");
    run(&eu, "access add shop --allow read:orders");
    asia.ok(&["access", "copy", "--from", &eu.profile]);
    let _first = link("dr", &us, &eu);
    us.wait("the copy", |us| us.ok(&["log", "list"]).contains("orders"));
    let _second = link("far", &asia, &us);
    run(&eu, "access revoke shop");
    asia.wait("the revocation", |_| !has(&asia, "shop"));
}
