//! Carries each site's revocations to the other. The nodes decide what those change.
//!
//! It is no part of a run: it also has to work at a standby, and while a link copies nothing because it has diverged or
//! waits for a rejoin. It covers both directions, because operators may revoke at either site after a switch.

use std::{convert::Infallible, time::Duration};

use futures::future::join;
use quorate_client::{Client, ErrorKind, copy::LinkKey};
use tokio::time::{Instant, sleep};

use crate::{Error, Event, Mirror, Result, site::Site};

/// The time between two checks for new revocations.
const POLL: Duration = Duration::from_secs(1);

/// How often unchanged revocations are sent again. The receiving site may have copied a principal since, or have a new
/// leader that has to pass them on.
const REPEAT: Duration = Duration::from_secs(10);

/// What the receiving site has got.
struct Sent {
    key: LinkKey,
    version: u64,
    at: Instant,
}

impl Mirror {
    pub(crate) async fn keep_carrying_revocations(&self) -> Infallible {
        let inward = self.keep_carrying(&self.other, &self.here, "from");
        let outward = self.keep_carrying(&self.here, &self.other, "to");
        join(inward, outward).await.0
    }

    async fn keep_carrying(&self, from: &Client, to: &Client, direction: &str) -> Infallible {
        let mut sent = None;
        let mut reported = None;
        loop {
            match self.carry(from, to, sent.take()).await {
                Ok(latest) => {
                    sent = latest;
                    reported = None;
                }
                Err(error) if is_reported_by_runner(&error) || reported == error.kind() => {}
                Err(error) => {
                    reported = error.kind();
                    let why = match error.kind() {
                        Some(ErrorKind::Unsupported) => "both sites have to be upgraded".to_owned(),
                        _ => error.to_string(),
                    };
                    self.emit(Event::Problem(format!(
                        "revocations are not carried {direction} the other site: {why}"
                    )));
                }
            }
            sleep(POLL).await;
        }
    }

    /// `None`: the link doesn't exist.
    async fn carry(&self, from: &Client, to: &Client, sent: Option<Sent>) -> Result<Option<Sent>> {
        let sent = sent.filter(|sent| sent.at.elapsed() < REPEAT);
        let key = match &sent {
            Some(sent) => sent.key.clone(),
            None => match Site::read(from, &self.name, false).await? {
                site if site.rows.is_empty() => return Ok(None),
                site => site.key(),
            },
        };
        let known_version = sent.as_ref().map(|sent| sent.version);
        let listed = from.list_revocations(&key, known_version).await?;
        let version = listed.version;
        if known_version == Some(version) {
            return Ok(sent);
        }
        let principals = to.carry_revocations(&key, listed).await?;
        if !principals.is_empty() {
            self.emit(Event::Revoked { principals });
        }
        Ok(Some(Sent { key, version, at: Instant::now() }))
    }
}

/// Whether the error also stops the copying of logs, or passes with the next attempt.
fn is_reported_by_runner(error: &Error) -> bool {
    error.is_outage()
        || error.is_outdated()
        || matches!(
            error.kind(),
            Some(ErrorKind::NotAuthenticated | ErrorKind::NotAllowed | ErrorKind::ShuttingDown)
        )
}
