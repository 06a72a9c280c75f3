//! `quorate cert check` and `renew` ask the cluster for revocations. No renewal undoes one.

use std::process::Output;

use super::{CLUSTER_ID, Certificate, path, run};
use crate::cluster::{Cluster, text};

const DOUBT: &str = "can't tell whether";

fn is_renewed(cluster: &Cluster, certificate: &Certificate) -> bool {
    cluster.json(&["cert", "show", certificate.name()])[0]["id"] != certificate.id
}

/// All that a command has printed. It must have exited with this code.
#[track_caller]
fn printed(output: &Output, code: i32) -> String {
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    text(&output.stdout) + &text(&output.stderr)
}

#[test]
fn a_revoked_certificate_fails_the_check_and_is_left_out_of_a_renewal() {
    let cluster = Cluster::secured_as(CLUSTER_ID, 1);
    let lost = Certificate::issue(&cluster, "lost", "billing");
    let kept = Certificate::issue(&cluster, "kept", "billing");
    run(&cluster, &format!("access add billing --allow read:l\ncert revoke {}", lost.name()));
    for command in ["check", "renew"] {
        let both = printed(&cluster.quorate(&["cert", command, lost.name(), kept.name()]), 1);
        assert_eq!(both.matches("is revoked in the cluster").count(), 1, "{both}");
        assert!(!both.contains(DOUBT), "{both}");
    }
    assert!(is_renewed(&cluster, &kept) && kept.works_at(&cluster));

    // Their owner may not see the principals.
    for command in ["check", "renew"] {
        let refused = printed(&lost.quorate(&cluster, &["cert", command, lost.name()]), 1);
        assert!(refused.contains("was revoked; get a new one"), "{refused}");
        let accepted = printed(&kept.quorate(&cluster, &["cert", command, kept.name()]), 0);
        assert!(!accepted.contains(DOUBT), "{accepted}");
    }
    assert!(!is_renewed(&cluster, &lost) && !lost.works_at(&cluster));
}

#[test]
fn without_the_clusters_answer_a_certificate_is_renewed_only_by_force() {
    let mut cluster = Cluster::secured_as(CLUSTER_ID, 1);
    let billing = Certificate::issue(&cluster, "billing", "billing");
    let guest = Certificate::issue(&cluster, "guest", "guest");
    let other = path(&cluster, "other");
    run(&cluster, &format!("cert init --dir {other}\ncert client billing --dir {other}"));
    let foreign = format!("{other}/client-billing.pem");
    let missing = path(&cluster, "missing.toml");
    for (command, code) in [("check", 0), ("renew", 1)] {
        let doubts = |output: Output, why: &str| {
            let all = printed(&output, code);
            assert!(all.contains(DOUBT) && all.contains(why), "{all}");
        };
        doubts(guest.quorate(&cluster, &["cert", command, billing.name()]), "no rule allows");
        doubts(cluster.quorate(&["cert", command, &foreign]), "another one is selected");
        doubts(
            cluster.quorate(&["cert", command, billing.name(), "--profile", &missing]),
            &missing,
        );
    }
    assert!(!is_renewed(&cluster, &billing));

    cluster.kill_node(1);
    let node = path(&cluster, "certs/node-1.pem");
    let renew = ["cert", "renew", guest.name(), &node, "--timeout", "200ms"];
    let refusal = printed(&cluster.quorate(&renew), 1);
    assert!(
        refusal.contains(&format!("renewed {node}")) && refusal.contains("--force"),
        "{refusal}"
    );
    assert!(!is_renewed(&cluster, &guest));
    cluster.ok(&[&renew[..], &["--force"]].concat());
    assert!(is_renewed(&cluster, &guest));
}
