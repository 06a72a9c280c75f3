//! A principal loses its permissions or its certificate (G12), also at the nodes that only relay its reads.

use std::time::Duration;

use anyhow::{Context as _, Result};
use quorate_client::{Client, Consistency, ErrorKind, TailEvent, Tailer};
use quorate_local::Deadline;

use super::admin::{Admin, probes};
use crate::{finding::Finding, nemesis::strike::OWN_LOGS, wait::TIMEOUT};

const REPEAT_EVERY: Duration = Duration::from_millis(100);

/// An open tail of one log at one node.
struct Reader {
    node: Client,
    log: String,
    tail: Tailer,
    /// The log and the node, for messages.
    at: String,
}

pub(super) async fn revoke(admin: &Admin<'_>) -> Result<()> {
    let site = &admin.site;
    let name = format!("guest-{}", admin.context.world.recorder.process());
    admin.run(&format!("access add {name} --allow read,append:{OWN_LOGS}*")).await?;
    let guest = Client::builder().endpoints(site.urls()).ca_file(site.own("ca.pem"));
    let has_certificate = admin.context.seed().one_in(2);
    let (guest, revocation) = if has_certificate {
        admin.run(&format!("cert client {name} --dir {}", site.own("").display())).await?;
        let file = site.own(&format!("client-{name}.pem"));
        let revocation = format!("cert revoke {}", file.display());
        (guest.certificate_files(&file, file.with_extension("key")), revocation)
    } else {
        let token = admin.run(&format!("access token {name} --valid 1h")).await?;
        (guest.token(token.trim()), format!("access revoke {name}"))
    };
    let guest = guest.build()?;
    let mut readers = Vec::new();
    for log in probes() {
        let last = guest.append(&log, ["before"]).await?.first_offset;
        for url in site.urls() {
            let node = guest.pinned_to(&guest.node_at(&url)?);
            let at = format!("{log} at {url}");
            for tail in [node.tail(&log), node.tail(&log).shared()] {
                let open = async || {
                    node.read(&log).open().await?.collect().await?;
                    let mut tail = tail.clone().from_offset(last).open().await?;
                    next_batch(&mut tail).await?;
                    Ok(tail)
                };
                let tail = admin.context.until(&at, open).await?;
                readers.push(Reader { node: node.clone(), log: log.clone(), tail, at: at.clone() });
            }
        }
    }

    admin.run(&revocation).await?;
    let root = site.client()?;
    for log in probes() {
        refused(&format!("appending to {log}"), guest.append(&log, ["revoked"]).await)?;
        root.append(&log, ["after"]).await?;
    }
    for Reader { node, log, mut tail, at } in readers {
        let next = tokio::time::timeout(TIMEOUT, next_batch(&mut tail)).await;
        let what = format!("the open tail of {at}");
        match next.with_context(|| what.clone())? {
            // A node closes the connections of a revoked certificate.
            Err(why) if has_certificate && why.kind() == ErrorKind::Unavailable => {}
            next => refused(&what, next)?,
        }
        // So a call may have to be repeated on a new connection, until it gets a final answer. Nor does a
        // node give one while it can't confirm that its rules are current.
        let mut deadline = Deadline::after(TIMEOUT);
        loop {
            let read = node.read(&log).consistency(Consistency::eventual());
            let results = [
                ("appending to", node.append(&log, ["revoked"]).await.map(drop)),
                ("reading", read.open().await.map(drop)),
                ("tailing", node.tail(&log).open().await.map(drop)),
            ];
            let may_repeat = !deadline.has_passed();
            let mut is_final = true;
            for (call, result) in results {
                match result {
                    Err(why) if may_repeat && why.kind() == ErrorKind::Unavailable => {
                        is_final = false
                    }
                    result => refused(&format!("{call} {at}"), result)?,
                }
            }
            if is_final {
                break;
            }
            tokio::time::sleep(REPEAT_EVERY).await;
        }
    }
    Ok(())
}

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
