//! Keeps `--keep` from deleting the chains that a restore reads.

use std::{collections::BTreeSet, convert::Infallible, time::Duration};

use quorate_archive::{Archive, Error};
use quorate_client::{Client, Consistency, ErrorKind};
use quorate_kit::{exit::Failure, listing::Listing, output::Output};

use super::{
    label::{self, Label},
    plan::Plan,
};
use crate::store_args::failure;

/// Far below the week for which a pin lasts.
const RENEW_EVERY: Duration = Duration::from_secs(6 * 3600);

/// The pins of one restore.
#[derive(Default)]
pub(super) struct Pins {
    /// With the restore's nonce, once a pin is written.
    archive: Option<(Archive, u64)>,
    chains: BTreeSet<u64>,
    is_refused: bool,
}

impl Pins {
    /// Pins the chains that the plan reads. If the store refuses that, the plan gets a note.
    pub async fn cover(&mut self, plan: &mut Plan) -> Result<(), Failure> {
        let Some(archived) = &plan.archived else { return Ok(()) };
        let rounds = plan.logs.iter().flat_map(|log| &log.parts).filter_map(|part| part.round);
        for (chain, _) in rounds.chain([archived.round]) {
            if self.is_refused || !self.chains.insert(chain) {
                continue;
            }
            match archived.archive.pin(chain, plan.label.nonce).await {
                Ok(()) => self.archive = Some((archived.archive.clone(), plan.label.nonce)),
                Err(gone @ Error::NoSuchRound { .. }) => return Err(failure(gone)),
                Err(_) => {
                    self.is_refused = true;
                    plan.notes.push(format!(
                        "chain {chain} can't be pinned, because writing below marks/ has failed. \
                         Only an archiver of the target cluster sees this restore; if another one \
                         runs with --keep, run it without that until the restore is finished"
                    ));
                }
            }
        }
        Ok(())
    }

    pub async fn keep_renewing(&self, output: Output) -> Infallible {
        loop {
            tokio::time::sleep(RENEW_EVERY).await;
            let Some((archive, nonce)) = &self.archive else { continue };
            for chain in &self.chains {
                if let Err(error) = archive.pin(*chain, *nonce).await {
                    output.note(&format!("warning: can't pin chain {chain}: {}", failure(error)));
                }
            }
        }
    }

    pub async fn release(&self, output: Output) {
        if let Some((archive, nonce)) = &self.archive
            && let Err(error) = archive.unpin(*nonce).await
        {
            let why = failure(error);
            output.note(&format!("warning: the archive's chains stay pinned for a week: {why}"));
        }
    }
}

/// The newest chain from which an unfinished restore into this cluster reads, or 0. It may read older
/// chains too. This also finds a restore that can't write to the store.
pub(crate) async fn chain_being_restored(
    client: &Client,
    archive: &Archive,
) -> Result<u64, quorate_client::Error> {
    let listed = match Listing::of(client, "", &Consistency::linearizable()).await {
        // An archiver of only some logs then relies on the pins.
        Err(error) if error.kind() == ErrorKind::NotAllowed => return Ok(0),
        listed => listed?,
    };
    let id = label::archive(&archive.manifest().id);
    let labels = listed.logs.iter().filter_map(|log| Label::parse(&log.copying));
    Ok(labels.filter(|label| label.archive == id).map(|label| label.chain).max().unwrap_or(0))
}
