//! The alarms about credentials, without a shifted clock.

use std::{fs, os::unix::fs::PermissionsExt, time::Duration};

use quorate_local::metrics;
use quorate_tls::{
    UnixTime,
    authority::{Authority, Issued, Wanted},
    identity::Identity,
    presented::{CertificateId, Presented, Validity},
};

use super::{CLUSTER_ID, Certificate, alarms, gateway_with_tls, path, run};
use crate::{access::with_token, advice::quoted_command, cluster::Cluster, sites::block_on};

const DAY: u64 = 86_400;

/// What the node's HTTP port shows to anybody.
fn page(cluster: &Cluster, path: &str) -> String {
    block_on(metrics::get(&cluster.http_address(1), path)).expect("an answer").1
}

/// Repeats `present` until this alarm has this text. Returns the alarm's advice.
#[track_caller]
fn wait_for_alarm(cluster: &Cluster, name: &str, text: &str, present: impl Fn()) -> String {
    let mut found = None;
    cluster.wait(&format!("{name} with {text:?}"), |cluster| {
        present();
        found = alarms(cluster, name).into_iter().find(|it| it["text"].to_string().contains(text));
        found.is_some()
    });
    found.expect("waited for")["action"].as_str().expect("a text").to_owned()
}

#[test]
fn an_expired_token_raises_a_critical_alarm_that_names_it_only_to_principals() {
    let cluster = Cluster::secured_as(CLUSTER_ID, 1);
    let file = cluster.path("token");
    let name = path(&cluster, "token");
    run(&cluster, "access add billing --allow read:l");
    let issued = cluster.json(&["access", "token", "billing", "--valid", "1s", "--save", &name]);
    assert!(issued.get("token").is_none(), "{issued}");
    let mode = || fs::metadata(&file).expect("a file").permissions().mode() & 0o777;
    assert_eq!(mode(), 0o600);
    let id = issued["id"].as_str().expect("an id");
    let text = format!("The token {id} of billing expired on");
    let present = || drop(with_token(&cluster, &file, &["log", "list"]));
    let advice = wait_for_alarm(&cluster, "credential_expired", &text, present);

    for (path, wanted) in [
        ("/alarms", "A token in use expired on"),
        ("/overview", "A token in use expired on"),
        ("/metrics", "quorate_credential_valid_seconds{kind=\"token\"} 0"),
    ] {
        cluster.wait(path, |cluster| {
            present();
            let shown = page(cluster, path);
            assert!(!shown.contains("billing") && !shown.contains(id), "{shown}");
            shown.contains(wanted)
        });
    }

    fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).expect("a file");
    let expired = fs::read(&file).expect("a file");
    cluster.fails(&["access", "token", "nobody", "--save", &name], 1);
    assert!(fs::read(&file).expect("a file") == expired && !cluster.path("token.new").exists());
    let command = quoted_command(&advice).replace("FILE", &name);
    cluster.paste_ok(&command.replace("--valid 1s", "--valid 1d"));
    assert!(with_token(&cluster, &file, &["log", "list"]).status.success());
    assert_eq!(mode(), 0o640);
}

#[test]
fn the_command_in_the_refusal_of_an_expired_token_replaces_it() {
    let cluster = Cluster::secured_as(CLUSTER_ID, 1);
    let file = cluster.path("token");
    let name = path(&cluster, "token");
    run(&cluster, "access add billing --allow read:l");
    cluster.ok(&["access", "token", "billing", "--valid", "1s", "--save", &name]);
    let list = || with_token(&cluster, &file, &["log", "list"]);
    cluster.wait("the expiry", |_| !list().status.success());
    let refusal = String::from_utf8(list().stderr).expect("text");
    assert!(!refusal.contains("--certificate"), "{refusal}");

    let profile = format!(
        "endpoints = [\"{}\"]\nca = \"certs/ca.pem\"\n\
         certificate = \"certs/client-root.pem\"\nkey = \"certs/client-root.key\"\n",
        cluster.address(1)
    );
    fs::write(cluster.path("admin.toml"), profile).expect("a file");
    let command = quoted_command(&refusal).replace(" FILE ", &format!(" {name} "));
    let command = command.replace("ADMIN_PROFILE", &path(&cluster, "admin.toml"));
    // The shell still has the expired token.
    cluster.paste_ok(&format!("QUORATE_TOKEN_FILE={name} {command}"));
    assert!(list().status.success());
}

#[test]
fn an_expired_certificate_raises_the_alarm_at_a_node_and_through_a_kafka_gateway() {
    let cluster = Cluster::secured_as(CLUSTER_ID, 1);
    let gateway = gateway_with_tls(&cluster);
    let read = |name: &str| fs::read_to_string(cluster.path(name)).expect("a file");
    let authority = Issued { certificate: read("certs/ca.pem"), key: read("certs/ca.key") };
    let authority = Authority::open(&authority).expect("an authority");
    for (name, address) in [("direct", cluster.address(1)), ("streams", gateway.address.clone())] {
        run(&cluster, &format!("access add {name} --allow read:l"));
        let certificate = Certificate::issue(&cluster, name, name);
        let identity = Identity::client(CLUSTER_ID.parse().expect("an id"), name).expect("a name");
        // Certificates are backdated, so this one was valid a minute ago.
        let then = UnixTime::since_unix_epoch(Duration::from_secs(UnixTime::now().as_secs() - 60));
        let issued = authority.issue(&Wanted { identity, addresses: Vec::new(), days: 0 });
        let issued = issued.expect("a certificate");
        fs::write(&certificate.file, issued.certificate).expect("a file");
        fs::write(&certificate.key, issued.key).expect("a file");
        let expired_by = UnixTime::now().as_secs() + 1;
        cluster.wait("its expiry", |_| UnixTime::now().as_secs() >= expired_by);
        let present = || assert!(!certificate.connect(&address, then).is_served());
        wait_for_alarm(&cluster, "credential_expired", &format!("of {name} expired on"), present);
    }
}

#[test]
fn the_issuer_of_a_gateways_client_is_announced_until_the_certificate_is_revoked() {
    let cluster = Cluster::secured_as(CLUSTER_ID, 1);
    run(&cluster, "access add gateway --allow delegate\naccess add billing --allow read:l");
    let gateway = Certificate::issue(&cluster, "gateway", "gateway");
    let now = UnixTime::now().as_secs();
    let id = CertificateId { digest: [7; 8], not_after: now + 300 * DAY };
    let issuer = Validity { not_before: now - 1000 * DAY, not_after: now + 20 * DAY + DAY / 2 };
    let present = || {
        block_on(async {
            let builder = gateway.builder(&cluster).acting_for("billing");
            let builder = builder.acting_for_certificate(Presented {
                id,
                not_before: now,
                issuer,
                issued: now,
            });
            builder.build().expect("valid files").who_am_i().await.expect("it is valid");
        });
    };
    let text = format!("An issuer of the certificate {id} of billing expires in 20 days");
    let advice = wait_for_alarm(&cluster, "credential_expires", &text, present);
    assert!(cluster.quorate(&["status"]).status.success(), "it is only a warning");
    cluster.paste_ok(quoted_command(&advice));
    cluster.wait("the alarm to clear", |cluster| alarms(cluster, "credential_expires").is_empty());
}
