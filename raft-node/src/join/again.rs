//! `init` or `join` with `--services` on a machine that has its node already. The node's files stay
//! as they are, and the services get the certificates that they lack.

use quorate_proto::admin::v1::JoinRequest;
use quorate_tls::{material, pinned};

use super::{
    Done, Failed,
    args::{BASE_PORT, NodeArgs},
    by_token,
    command::LocalAuthority,
    files::{AUTHORITY, Folder, PROFILE},
    services::{
        Installation, Principal, Services,
        certificates::{self, Requests},
    },
    token::JoinToken,
};
use crate::{
    clock::{Clock, SystemClock},
    config::Config,
    member::{host, host_of},
};

/// Repeats `join` if there is a `token`, or else `init`. The services need the certificates of
/// `principals`.
pub(super) async fn run(
    node: &NodeArgs,
    token: Option<&JoinToken>,
    services: &Services,
    principals: &[Principal],
) -> Result<Done, Failed> {
    let folder = Folder::choose(None)?;
    let config = folder.configuration()?;
    check_same_node(&folder, &config, node, token)?;
    let due = certificates::due(&folder, principals, SystemClock.wall_ms());
    let requests = Requests::new(&due)?;
    let issued = match token {
        _ if due.is_empty() => Vec::new(),
        None => {
            let authority = LocalAuthority::open(&folder, &config)?.authority;
            requests.sign(&authority, config.cluster_id, &host(&node.address))?
        }
        Some(token) => {
            let request = JoinRequest {
                secret: token.secret.to_vec().into(),
                client_address: config.advertise_client().to_owned(),
                services: requests.to_send(),
                ..JoinRequest::default()
            };
            by_token::ask(token, request).await?.services
        }
    };
    let output = format!(
        "this machine has a node of cluster {} already\n{}",
        config.cluster_id,
        requests.store(&folder, &issued)?
    );
    let services = Some(Installation { services: services.clone(), is_first: token.is_none() });
    Ok(Done { output, run: None, unfinished: None, services })
}

fn check_same_node(
    folder: &Folder,
    config: &Config,
    node: &NodeArgs,
    token: Option<&JoinToken>,
) -> Result<(), Failed> {
    let address = host_of(config.advertise_client());
    if address != host(&node.address) {
        return Err(Failed::wrong(format!(
            "the node on this machine has the address {address}: repeat the command with --address {address}"
        )));
    }
    let has_port = config.advertise_client().ends_with(&format!(":{}", node.base_port));
    if node.base_port != BASE_PORT && !has_port {
        return Err(Failed::wrong("--base-port doesn't move a node that exists: leave it out"));
    }
    if node.zone.is_some() && node.zone != config.zone {
        return Err(Failed::wrong(
            "--zone doesn't move a node that exists: change zone in its configuration, and restart it",
        ));
    }
    let Some(token) = token else {
        if folder.path(PROFILE).exists() {
            return Ok(());
        }
        return Err(Failed::wrong(
            "this machine has joined a cluster: repeat quorate-node join, not init",
        ));
    };
    let ca = folder.path(AUTHORITY);
    let authorities =
        material::text(&ca).map_err(|why| Failed::wrong(format!("{}: {why}", ca.display())))?;
    if pinned::fingerprints(&authorities).contains(&token.authority) {
        return Ok(());
    }
    Err(Failed::wrong(format!(
        "this machine has a node of cluster {}, and the join token names another authority. Create a \
         token in that cluster: quorate-node join-token",
        config.cluster_id
    )))
}
