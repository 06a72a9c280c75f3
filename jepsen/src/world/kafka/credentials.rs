//! The principals, tokens and certificates of the gateways and of their clients.

use std::{fs, path::PathBuf};

use anyhow::{Context as _, Result};

use super::Gateways;
use crate::world::{cluster::Cluster, commands};

/// The principal of the gateways.
const GATEWAY: &str = "kafka";
const GATEWAY_RULES: [&str; 2] =
    ["read,append,create,delete,fence,trim,configure:_kafka/*", "delegate"];

/// The principal of Kafka's clients.
pub(super) const CLIENT: &str = "kafka-client";
const CLIENT_RULES: [&str; 1] = ["read,append,create,configure,delete:*"];

/// The file with the token of Kafka's clients, at the site that has issued it.
#[must_use]
pub fn client_token(issuer: &Cluster) -> PathBuf {
    issuer.own(&format!("{CLIENT}.token"))
}

/// The gateways' certificate from the authority of this site.
pub(super) fn certificate(site: &Cluster) -> PathBuf {
    site.own(&format!("client-{GATEWAY}.pem"))
}

pub(super) async fn add_principals(site: &Cluster) -> Result<()> {
    site.add_principal(GATEWAY, &GATEWAY_RULES).await?;
    site.add_principal(CLIENT, &CLIENT_RULES).await?;
    Ok(())
}

/// Carries both principals to another site, with their tokens.
pub(super) async fn copy_principals(from: &Cluster, to: &Cluster) -> Result<()> {
    if !to.is_secured() {
        return Ok(());
    }
    let mut copy = to.cli(&["access", "copy", "--principal", GATEWAY, "--principal", CLIENT])?;
    copy.arg("--from").arg(from.profile());
    commands::run(copy).await.map(drop)
}

impl Gateways {
    /// Issues the gateways' certificate at a site, and returns a profile that names it.
    pub(super) async fn issue_profile(&self, site: &Cluster) -> Result<PathBuf> {
        if !site.is_secured() {
            return Ok(site.profile());
        }
        let mut issue = site.cli(&["cert", "client", GATEWAY, "--force", "--dir"])?;
        issue.arg(site.own(""));
        for address in self.addresses() {
            issue.arg("--address").arg(address.ip().to_string());
        }
        commands::run(issue).await.context("issuing the gateways' certificate")?;
        // These include the spare machines, because all of today's members may be replaced.
        let urls = site.endpoints().urls();
        let text = format!(
            "endpoints = {urls:?}\nca = 'ca.pem'\n\
             certificate = 'client-{GATEWAY}.pem'\nkey = 'client-{GATEWAY}.key'\n"
        );
        let profile = site.own("gateway.toml");
        fs::write(&profile, text)?;
        Ok(profile)
    }
}
