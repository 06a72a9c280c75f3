//! `quorate-node salvage` on a cluster from `init` and `join`.

use std::{fs, os::unix::fs::MetadataExt as _};

use quorate_client::{Client, Consistency, ErrorKind};

use super::{Machines, first_node, until};
use crate::service::salvage::Salvage;

#[tokio::test]
async fn a_secured_survivor_is_read_over_tls_with_the_token_of_this_run_only() {
    let machines = Machines::new();
    let (mut first, token) = first_node(&machines).await;
    let mut second = machines.start(2, &["join", &token]);
    let (root, dir) = (machines.client(), machines.dir(2));
    root.create_log("orders", true).await.unwrap();
    root.append("orders", ["first"]).await.unwrap();
    let certificate = ["client-root.pem", "client-root.key"].map(|name| machines.dir(1).join(name));
    let trusting =
        |endpoint: &str| Client::builder().endpoints([endpoint]).ca_file(dir.join("ca.pem"));
    let as_root =
        |endpoint: &str| trusting(endpoint).certificate_files(&certificate[0], &certificate[1]);
    until("node 2 has the record", &[&first, &second], async || {
        let client = as_root(&format!("127.0.0.1:{}", machines.ports.first() + 1)).build();
        let Ok(client) = client else { return false };
        let log = client.describe_log("orders", &Consistency::default()).await;
        log.is_ok_and(|(_, header)| header.served_by == 2)
    })
    .await;
    first.kill().unwrap();
    second.kill().unwrap();

    let earlier = Salvage::start(&dir.join("node.toml"), &[]).await;
    let old_token = fs::read_to_string(earlier.profile().with_file_name("token")).unwrap();
    earlier.stop().await;
    let salvage = Salvage::start(&dir.join("node.toml"), &[]).await;
    let endpoint = salvage.endpoint();
    let profile = fs::read_to_string(salvage.profile()).unwrap();
    let expected = format!("endpoints = [{endpoint:?}]\nca = \"ca.pem\"\ntoken_file = \"token\"\n");
    assert!(endpoint.starts_with("https://") && profile == expected, "{profile}");
    let token = salvage.profile().with_file_name("token");
    assert_eq!(fs::metadata(&token).unwrap().mode() & 0o777, 0o600);
    assert_eq!(salvage.values("orders").await.unwrap(), ["first"]);
    assert_eq!(salvage.export(0).await.unwrap().1, 1);
    let append = salvage.client().append("orders", ["second"]).await.unwrap_err();
    assert_eq!(append.kind(), ErrorKind::Unsupported, "{append}");

    for other in [trusting(endpoint), as_root(endpoint), trusting(endpoint).token(old_token)] {
        let log = other.build().unwrap().describe_log("orders", &Consistency::default()).await;
        assert_eq!(log.unwrap_err().kind(), ErrorKind::NotAuthenticated);
    }
    salvage.stop().await;
    assert!(!token.exists());
}
