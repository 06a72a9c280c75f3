//! `quorate access` with logins from an identity provider, and how they get to another cluster.

use std::{path::PathBuf, time::Duration};

use quorate_local::issuer::{AUDIENCE, Issuer};
use serde_json::Value;

use super::{answer, append, finding, run, secured};
use crate::{
    access::with_token,
    advice::quoted_command,
    cluster::{Cluster, text},
};

const SUBJECT: &str = "system:serviceaccount:shop:billing";

fn trust(cluster: &mut Cluster, issuer: &Issuer) {
    let url = issuer.url();
    let entry = format!("[[auth.issuers]]\nname = 'k8s'\nurl = '{url}'\naudience = '{AUDIENCE}'\n");
    cluster.restart_with(1, &entry);
}

fn token_file(cluster: &Cluster, issuer: &Issuer) -> PathBuf {
    let file = cluster.path("pod.jwt");
    issuer.write_token(&file, SUBJECT, Duration::from_secs(3600)).expect("a file");
    file
}

#[test]
fn a_login_is_added_shown_explained_audited_and_revoked() {
    let issuer = Issuer::start().expect("a provider");
    let mut cluster = Cluster::secured_as("4c5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10", 1);
    let login = format!("k8s:sub={SUBJECT}");
    run(&cluster, "access add billing --allow read:team-* --allow access");
    assert!(
        cluster.fails(&["access", "add", "billing", "--login", &login], 1).contains("have none")
    );
    assert!(cluster.fails(&["access", "add", "billing", "--login", SUBJECT], 2).contains("CLAIM"));
    trust(&mut cluster, &issuer);
    let file = token_file(&cluster, &issuer);
    let as_pod = |args: &[&str]| with_token(&cluster, &file, args);

    // The command in the refusal adds the login.
    let refusal = text(&as_pod(&["access", "whoami"]).stderr);
    assert!(refusal.contains(SUBJECT), "{refusal}");
    let profile = format!(
        "endpoints = ['{}']\nca = 'certs/ca.pem'\n\
         certificate = 'certs/client-root.pem'\nkey = 'certs/client-root.key'\n",
        cluster.address(1)
    );
    std::fs::write(cluster.path("admin.toml"), profile).expect("a file");
    let command = quoted_command(&refusal).replace("NAME", "billing").replace("VALUE", SUBJECT);
    cluster
        .paste_ok(&command.replace("ADMIN_PROFILE", &cluster.path("admin.toml").to_string_lossy()));

    let caller = as_pod(&["access", "whoami", "--output", "json"]);
    let caller: Value = serde_json::from_slice(&caller.stdout).expect("JSON");
    assert_eq!([&caller["principal"], &caller["subject"]], ["billing", SUBJECT]);
    assert!(cluster.ok(&["access", "show", "billing"]).contains(&format!("  login  {login}\n")));
    assert!(cluster.ok(&["access", "list"]).contains(&format!("login of billing: {login}")));
    let shown = cluster.json(&["access", "show", "billing"]);
    assert_eq!(shown["logins"][0]["issuer"], issuer.url());
    assert_eq!(shown["tokens"].to_string(), "[]");
    assert_eq!(cluster.ok(&["access", "explain", &login, "read", "team-a"]), "yes: read:team-*\n");
    cluster.fails(&["access", "explain", "k8s:sub=other", "read", "team-a"], 1);

    assert!(as_pod(&["access", "add", "helper", "--allow", "read:team-a"]).status.success());
    let audit = cluster.ok(&["read", "_quorate/audit"]);
    assert!(audit.contains(&format!("\"subject\":\"{SUBJECT}\"")), "{audit}");
    let refused = as_pod(&["access", "add", "helper", "--login", "k8s:sub=other"]);
    let refusal = text(&refused.stderr);
    assert!(refusal.contains("no administrator"), "{refusal}");
    let command = crate::advice::command_in(&refusal, "quorate --profile", "\n");
    cluster
        .paste_ok(&command.replace("ADMIN_PROFILE", &cluster.path("admin.toml").to_string_lossy()));
    assert!(cluster.ok(&["access", "show", "helper"]).contains("k8s:sub=other"));

    // Nobody is locked out by turning the rules on with a JWT.
    run(&cluster, "access add billing --allow admin");
    assert!(as_pod(&["access", "enforce"]).status.success());

    cluster.ok(&["access", "revoke", "billing", "--login", &login]);
    assert_eq!(as_pod(&["access", "whoami"]).status.code(), Some(1));
    assert!(
        cluster.fails(&["access", "revoke", "billing", "--login", &login], 1).contains("no login")
    );
}

#[test]
fn a_copy_carries_logins_and_the_drill_reports_a_missing_issuer() {
    let issuer = Issuer::start().expect("a provider");
    let [mut eu, mut us] = ['a', 'b'].map(secured);
    trust(&mut eu.cluster, &issuer);
    append(&eu, "orders", "1\n");
    run(&eu, &format!("access add shop --allow read,append:orders --login k8s:sub={SUBJECT}"));
    let _runner = us.mirror("dr", &eu, "orders");
    us.ok(&["access", "copy", "--from", &eu.profile]);
    let drill = answer(&us, &["drill", "link", "dr", "--from", &eu.profile], 4);
    finding(&drill, "principals", "which the auth.issuers of the mirror's nodes lack");
    assert!(us.ok(&["access", "show", "shop"]).contains("(not in auth.issuers)"));

    trust(&mut us.cluster, &issuer);
    let read = with_token(&us, &token_file(&us, &issuer), &["log", "list"]);
    assert!(text(&read.stdout).contains("orders"), "{read:?}");
}
