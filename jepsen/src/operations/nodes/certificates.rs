//! Replaces certificates, as docs/operating/security.md describes it.

use std::{fs, path::Path};

use anyhow::Result;
use quorate_jepsen_core::ids::Node;

use super::Operator;
use crate::{
    finding::Finding,
    world::{commands, disk::replace_file},
};

pub(super) async fn renew(operator: &Operator<'_>) -> Result<()> {
    renew_all(operator, &operator.site.own("ca.key")).await
}

pub(super) async fn replace_authority(operator: &Operator<'_>) -> Result<()> {
    let site = &operator.site;
    let cluster = site.api(operator.order[0])?.status().await?.cluster_id;
    let cluster = uuid::Uuid::from_slice(&cluster)?.to_string();
    let new = site.own("new");
    let mut init = site.cli(&["cert", "init", "--force", "--cluster-id", &cluster, "--dir"])?;
    init.arg(&new);
    commands::run(init).await?;
    let authority = fs::read_to_string(new.join("ca.pem"))?;
    let both = authority.clone() + &fs::read_to_string(site.own("ca.pem"))?;
    trust(operator, &both).await?;
    renew_all(operator, &new.join("ca.key")).await?;
    trust(operator, &authority).await?;
    fs::copy(new.join("ca.key"), site.own("ca.key"))?;
    // Only a new connection shows whether the nodes accept each other.
    operator.restart(operator.order[0]).await
}

async fn trust(operator: &Operator<'_>, authorities: &str) -> Result<()> {
    replace_file(&operator.site.own("ca.pem"), authorities)?;
    for node in &operator.order {
        replace_file(&operator.site.machine(*node).dir().join("ca.pem"), authorities)?;
        reload(operator, *node).await?;
    }
    Ok(())
}

async fn renew_all(operator: &Operator<'_>, authority_key: &Path) -> Result<()> {
    let context = operator.context;
    let site = &operator.site;
    let first = operator.order[0];
    let before = site.certificate(first)?;
    site.machine(first).set_reserved(true);
    context.begin(operator.place).await;
    renew_node(operator, first, authority_key).await?;

    // The victims of the fault get their turn when it has ended, unless they have left by then.
    let mut victims = Vec::new();
    for node in operator.order[1..].iter().copied() {
        if site.machine(node).is_healthy() {
            renew_node(operator, node, authority_key).await?;
        } else {
            victims.push(node);
        }
    }
    context.healed().await;
    for node in victims.into_iter().filter(|node| site.nodes().contains(node)) {
        renew_node(operator, node, authority_key).await?;
    }
    if site.certificate(first)?.fingerprint == before.fingerprint {
        let what = format!("n{first} has its old certificate after `cert renew` has succeeded");
        return Err(Finding { name: "renewal-lost", what }.into());
    }
    renew_clients(operator, authority_key).await
}

async fn renew_node(operator: &Operator<'_>, node: Node, authority_key: &Path) -> Result<()> {
    let site = &operator.site;
    let machine = site.machine(node);
    machine.set_reserved(true);
    let file = site.certificate_path(node);
    let renew = async || site.renew_certificate(node, &file, authority_key).await;
    operator.insist("renewing a certificate", renew).await?;
    operator.context.note(format!("n{node} has a new certificate"));
    operator.context.critical().await;
    reload(operator, node).await?;
    machine.set_reserved(false);
    Ok(())
}

/// Renews the certificates of the administrator and of the services.
async fn renew_clients(operator: &Operator<'_>, authority_key: &Path) -> Result<()> {
    let site = &operator.site;
    for entry in fs::read_dir(site.own(""))?.collect::<Result<Vec<_>, _>>()? {
        let file = entry.path();
        let name = entry.file_name().to_string_lossy().into_owned();
        // The guests' certificates are revoked, so `cert renew` would refuse them.
        let is_of_client = name.starts_with("client-") && !name.starts_with("client-guest-");
        if is_of_client && file.extension().is_some_and(|suffix| suffix == "pem") {
            site.renew_certificate(operator.order[0], &file, authority_key).await?;
        }
    }
    Ok(())
}

/// Has a node read its files, and waits until they are in force. Sometimes it is restarted instead.
async fn reload(operator: &Operator<'_>, node: Node) -> Result<()> {
    let context = operator.context;
    if !context.is_disturbed() && context.seed().one_in(4) {
        return operator.restart(node).await;
    }
    let reload = async || operator.site.reload_certificates(node).await;
    operator.insist("reloading certificates", reload).await?;
    operator.check_appends("certificates-refused").await
}
