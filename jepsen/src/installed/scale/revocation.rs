//! A principal loses its permissions (G12), also at the nodes that only relay its reads.

use anyhow::{Context as _, Result};
use quorate_client::{Client, Consistency, ErrorKind, TailEvent, Tailer};

use super::stage::{Stage, in_all_groups, until};
use crate::installed::{Finding, site::EVENTUALLY};

/// Checks that a call was refused because of its caller.
fn refused<T>(what: &str, result: quorate_client::Result<T>) -> Result<()> {
    let what = match result {
        Err(why) if matches!(why.kind(), ErrorKind::NotAuthenticated | ErrorKind::NotAllowed) => {
            return Ok(());
        }
        Err(why) => return Err(why).context(what.to_owned()),
        Ok(_) => format!("{what} has succeeded"),
    };
    Err(Finding { name: "revocation-ignored", what }.into())
}

async fn next_batch(tail: &mut Tailer) -> quorate_client::Result<()> {
    while !matches!(tail.next().await?, TailEvent::Batch(_)) {}
    Ok(())
}

impl Stage {
    pub(super) async fn revoke(&self) -> Result<()> {
        self.run("access add guest --allow read,append:probe/*").await?;
        let token = self.run("access token guest --valid 1h").await?;
        let urls: Vec<_> = self.members.keys().map(|n| &self.site.endpoints.urls()[*n]).collect();
        let guest = Client::builder().endpoints(urls.clone()).ca_file(self.site.own("ca.pem"));
        let guest = guest.token(token.trim()).build()?;
        let (logs, mut tails) = (in_all_groups("probe"), Vec::new());
        for log in &logs {
            let last = guest.append(log, ["before"]).await?.first_offset;
            for url in &urls {
                let (node, at) = (guest.pinned_to(&guest.node_at(url)?), format!("{log} at {url}"));
                let open = async || {
                    node.read(log).open().await?.collect().await?;
                    let mut tail = node.tail(log).from_offset(last).open().await?;
                    next_batch(&mut tail).await?;
                    Ok(tail)
                };
                tails.push((until(&at, EVENTUALLY, open).await?, node, log, at));
            }
        }
        self.run("access revoke guest").await?;
        for log in &logs {
            refused(&format!("appending to {log}"), guest.append(log, ["revoked"]).await)?;
            self.client.append(log, ["after"]).await?;
        }
        for (mut tail, node, log, at) in tails {
            let next = tokio::time::timeout(EVENTUALLY, next_batch(&mut tail)).await;
            let what = format!("the open tail of {at}");
            refused(&what, next.with_context(|| what.clone())?)?;
            refused(&format!("appending to {at}"), node.append(log, ["revoked"]).await)?;
            let read = node.read(log).consistency(Consistency::eventual());
            refused(&format!("reading {at}"), read.open().await)?;
            refused(&format!("tailing {at}"), node.tail(log).open().await)?;
        }
        Ok(())
    }
}
