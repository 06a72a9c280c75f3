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
        let client = sdk::listening_client(&global.open_site(file)?, |_| {})?;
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

    /// A difference that needs attention: only one site has the link, or a bound on loss.
    pub fn attention(&self, link: &Link) -> Option<String> {
        let name = shell::operand(&link.name);
        if !self.names.contains(&link.name) {
            return Some(format!(
                "The other site has no such link, so no runner can copy. If it was deleted there, \
                 end it here too with `quorate mirror delete --keep-copies {name}`."
            ));
        }
        let own_ms = bound_of(&link.groups);
        let other_ms = self.other_bound_ms(link)?;
        (own_ms == 0 || other_ms == 0).then(|| {
            format!(
                "{} Give both the same with `quorate mirror set --max-loss TIME --from {} {name}`.",
                difference(own_ms, other_ms),
                self.profile
            )
        })
    }

    /// Two bounds that differ may be meant to.
    pub fn remark(&self, link: &Link) -> Option<String> {
        let own_ms = bound_of(&link.groups);
        let other_ms = self.other_bound_ms(link)?;
        (own_ms > 0 && other_ms > 0).then(|| difference(own_ms, other_ms))
    }
}

fn difference(own_ms: u64, other_ms: u64) -> String {
    format!(
        "--max-loss is {} here and {} at the other site, and only the source's applies.",
        describe(own_ms),
        describe(other_ms)
    )
}
