//! Compares the links of this site with those of the other sites that the caller has named.

use std::path::Path;

use bytes::Bytes;
use quorate_client::copy::LinkStatus;
use quorate_kit::{
    exit::Failure,
    options::Global,
    output::{Output, records::escaped},
    sdk, shell,
    target::Target,
};

use super::{bounds::describe, sites::DIAGNOSIS_TIMEOUT};
use crate::{Link, links::bound_of};

/// What one node of another site knows about its links.
pub(super) struct Peer {
    /// As a word for a shell.
    profile: String,
    cluster_id: Bytes,
    /// Every caller sees all names, but only the rows of the links that it has a permission for.
    names: Vec<String>,
    rows: Vec<LinkStatus>,
}

impl Peer {
    /// Asks the other sites in `global`. One that doesn't answer is left out with a note, because
    /// the status is needed most when a site is down.
    pub async fn all(global: &Global, output: Output) -> Vec<Self> {
        let mut peers = Vec::new();
        for file in &global.other_sites.profiles {
            let answer = tokio::time::timeout(DIAGNOSIS_TIMEOUT, Box::pin(Self::ask(file, global)));
            match answer.await.unwrap_or_else(|_| Err(Failure::refused("it did not answer"))) {
                Ok(peer) => peers.push(peer),
                Err(failure) => output.note(&format!(
                    "Can't compare the links with the site of {}: {}",
                    file.display(),
                    escaped(Target::of_profile(file).qualify(&failure.what).as_bytes())
                )),
            }
        }
        peers
    }

    async fn ask(file: &Path, global: &Global) -> Result<Self, Failure> {
        let site = global.open_site(file)?.allowing_previous_release();
        let client = sdk::listening_client(&site, |_| {})?;
        let caller = client.who_am_i().await?;
        let answer = client.list_available_links(false).await?;
        Ok(Self {
            profile: shell::path(file),
            cluster_id: answer.cluster_id,
            names: caller.links.into_iter().map(|link| link.name).collect(),
            rows: answer.links,
        })
    }

    /// Whether this is the other site of the link.
    pub fn is_of(&self, link: &Link) -> bool {
        self.cluster_id == link.peer_cluster_id
    }

    /// This site's bound on loss, unless it is that of `link`, or hidden from the caller.
    fn other_bound_ms(&self, link: &Link) -> Option<u64> {
        let rows: Vec<_> = self.rows.iter().filter(|row| row.id == link.id).cloned().collect();
        Some(bound_of(&rows)).filter(|ms| !rows.is_empty() && *ms != bound_of(&link.groups))
    }

    /// Only one site has the link.
    pub fn attention(&self, link: &Link) -> Option<String> {
        (!self.names.contains(&link.name)).then(|| {
            format!(
                "The other site has no such link, so no runner can copy. If it was deleted there, \
                 end it here too with `quorate mirror delete --keep-copies {}`.",
                shell::operand(&link.name)
            )
        })
    }

    /// Bounds on loss that differ may be meant to, and a rejoin or a switch carries one over.
    pub fn remark(&self, link: &Link) -> Option<String> {
        let other_ms = self.other_bound_ms(link)?;
        Some(format!(
            "--max-loss is {} here and {} at the other site, and only the source's applies. To give \
             both the same, run `quorate mirror set --max-loss TIME --from {} {}`.",
            describe(bound_of(&link.groups)),
            describe(other_ms),
            self.profile,
            shell::operand(&link.name)
        ))
    }
}
