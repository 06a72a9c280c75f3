//! `quorate cert revoke`.

use quorate_client::{ErrorKind, TailEvent};
use quorate_tls::UnixTime;

use super::{CLUSTER_ID, Certificate, gateway_with_tls, path, run};
use crate::{
    advice::listed_commands,
    cluster::{Cluster, TIMEOUT, text},
    sites::block_on,
};

fn with_billing(nodes: usize) -> Cluster {
    let cluster = Cluster::secured_as(CLUSTER_ID, nodes);
    run(&cluster, "log create l\naccess add billing --allow read,append:l");
    cluster
}

#[test]
fn a_revoked_certificate_is_refused_on_open_streams_and_a_renewed_one_takes_over() {
    let cluster = with_billing(3);
    let lost = Certificate::issue(&cluster, "lost", "billing");
    let renewed = Certificate::issue(&cluster, "renewed", "billing");
    block_on(async {
        let finder = lost.builder(&cluster).build().expect("valid files");
        let owner = renewed.builder(&cluster).build().expect("valid files");
        finder.append("l", ["first"]).await.expect("it is valid");
        owner.append("l", ["second"]).await.expect("it is valid");
        let mut tail = finder.tail("l").from_offset(2).open().await.expect("it is valid");

        run(&cluster, &format!("cert revoke {}\ncert renew {}", lost.name(), renewed.name()));
        cluster.ok(&["cert", "revoke", "--principal", "billing", "--id", &renewed.id]);
        owner.append("l", ["third"]).await.expect("it connects again, with the new certificate");
        let refusal = finder.append("l", ["revoked"]).await.expect_err("it is revoked");
        assert_eq!(refusal.kind(), ErrorKind::NotAuthenticated, "{refusal}");
        let ended = async {
            loop {
                match tail.next().await {
                    Ok(event) => assert!(!matches!(event, TailEvent::Batch(_)), "it got a record"),
                    Err(refusal) => return refusal,
                }
            }
        };
        let refusal = tokio::time::timeout(TIMEOUT, ended).await.expect("the tail ends");
        assert_eq!(refusal.kind(), ErrorKind::NotAuthenticated, "{refusal}");
    });
    assert_eq!(cluster.ok(&["read", "l"]), "first\nsecond\nthird\n");
    for listing in
        [&["access", "list"][..], &["access", "show", "billing"], &["read", "_quorate/audit"]]
    {
        assert!(cluster.ok(listing).contains(&lost.id), "{listing:?}");
    }
}

#[test]
fn a_revocation_outlasts_its_principal_a_split_and_a_restart() {
    let mut cluster = with_billing(1);
    let lost = Certificate::issue(&cluster, "lost", "billing");
    let earlier = Certificate::issue(&cluster, "earlier", "billing");
    assert!(lost.works_at(&cluster) && earlier.works_at(&cluster));
    run(&cluster, &format!("cert revoke {}\naccess revoke billing", lost.name()));
    assert!(cluster.fails(&["access", "token", "billing"], 1).contains("no principal is named"));
    run(&cluster, "group split --until 2\naccess add billing --allow read:l");
    let kept = Certificate::issue(&cluster, "kept", "billing");
    cluster.restart_in(Vec::new());
    assert!(kept.works_at(&cluster) && !lost.works_at(&cluster) && !earlier.works_at(&cluster));
    cluster.fails(&["cert", "renew", earlier.name()], 1);

    // A token doesn't make up for it.
    run(&cluster, &format!("access token billing --save {}", path(&cluster, "token")));
    let with_token = ["log", "list", "--token-file", &path(&cluster, "token")];
    assert!(kept.quorate(&cluster, &with_token).status.success());
    assert!(text(&lost.quorate(&cluster, &with_token).stderr).contains("was revoked"));
}

#[test]
fn nobody_revokes_the_certificate_in_use_or_that_of_a_stronger_principal() {
    let cluster = with_billing(1);
    let root = path(&cluster, "certs/client-root.pem");
    assert!(cluster.fails(&["cert", "revoke", &root], 1).contains("lock yourself out"));
    assert!(
        cluster
            .fails(&["cert", "revoke", &path(&cluster, "certs/ca.pem")], 1)
            .contains("authority")
    );
    cluster.fails(&["cert", "revoke", "--principal", "billing", "--id", "12345678"], 2);

    run(&cluster, "access add clerk --allow access");
    let clerk = Certificate::issue(&cluster, "clerk", "clerk");
    assert_eq!(clerk.quorate(&cluster, &["cert", "revoke", &root]).status.code(), Some(1));
    // Unless it is an administrator's, a revocation counts only for the principal that the certificate names.
    let id = cluster.json(&["cert", "show", &root])[0]["id"].take();
    let args = ["cert", "revoke", "--principal", "nobody", "--id", id.as_str().expect("an id")];
    assert!(cluster.fails(&args, 1).contains("no principal is named \"nobody\""));
    assert!(clerk.quorate(&cluster, &[&args[..], &["--force"]].concat()).status.success());
    let as_clerk = [&args[..3], &["clerk"], &args[4..]].concat();
    assert!(clerk.quorate(&cluster, &as_clerk).status.success());
    let misnamed = Certificate::issue(&cluster, "misnamed", "billing");
    assert!(misnamed.works_at(&cluster));
    cluster.ok(&["cert", "revoke", "--principal", "clerk", "--id", &misnamed.id]);
    assert!(!misnamed.works_at(&cluster));

    let second = Certificate::issue(&cluster, "second", "root");
    cluster.ok(&["log", "list"]);
    assert!(second.quorate(&cluster, &["cert", "revoke", &root]).status.success());
    assert!(cluster.fails(&["log", "list"], 1).contains("was revoked"));
}

#[test]
fn a_kafka_gateway_closes_the_connections_of_a_revoked_certificate() {
    let cluster = with_billing(1);
    let gateway = gateway_with_tls(&cluster);
    let lost = Certificate::issue(&cluster, "lost", "billing");
    let kept = Certificate::issue(&cluster, "kept", "billing");
    let connect =
        |certificate: &Certificate| certificate.connect(&gateway.address, UnixTime::now());
    let mut finder = connect(&lost);
    let mut owner = connect(&kept);
    assert!(finder.is_served() && owner.is_served());
    cluster.ok(&["cert", "revoke", lost.name()]);
    assert!(!connect(&lost).is_served());
    assert!(!finder.receives(), "an idle connection is closed too");
    assert!(owner.is_served());
}

#[test]
fn revocations_follow_principals_to_another_cluster_and_through_an_archive() {
    let old = with_billing(1);
    let lost = Certificate::issue(&old, "lost", "billing");
    let administrator = Certificate::issue(&old, "administrator", "root");
    let archive = path(&old, "archive");
    run(&old, &format!("cert revoke {}\ncert revoke {}", lost.name(), administrator.name()));
    run(&old, &format!("archive run --once --to {archive}"));
    let profile = path(&old, "profile.toml");
    let files =
        "ca = 'certs/ca.pem'\ncertificate = 'certs/client-root.pem'\nkey = 'certs/client-root.key'";
    std::fs::write(&profile, format!("endpoints = ['{}']\n{files}", old.endpoints()))
        .expect("a file");

    let restore = ["restore", "--archive", &archive, "--yes", "--logs", "l"];
    let ways: [&dyn Fn(&Cluster); 3] = [
        &|new| run(new, &format!("access copy --from {profile}")),
        &|new| run(new, &format!("{} --principals", restore.join(" "))),
        &|new| drop(new.paste_ok(&listed_commands(&new.ok(&restore)))),
    ];
    for (number, carry) in ways.into_iter().enumerate() {
        let new = Cluster::secured_as(&format!("{number}{}", &CLUSTER_ID[1..]), 1);
        // A new cluster stores its administrators a moment after its start, which a copy would take for a conflict.
        run(&new, "access add monitor --allow observe");
        carry(&new);
        for (name, certificate) in [("billing", &lost), ("root", &administrator)] {
            let revoked = new.json(&["access", "show", name])["revoked_certificates"].take();
            assert_eq!(revoked, serde_json::json!([certificate.id]), "way {number}");
        }
    }
}
