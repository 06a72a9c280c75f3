//! One cluster's rows of a link, and what they allow.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::future::{BoxFuture, join, join_all, try_join_all};
use quorate_client::{
    Client, LogInfo,
    copy::{
        Change, ChangeLinkResponse, CursorState, Cut, CutEnd, LinkKey, LinkNotice, LinkRole,
        LinkStatus, ListLinksResponse, Open,
    },
};
use quorate_proto::{
    kafka::TRANSACTION_CURSOR_PREFIX,
    patterns,
    route::{AUDIT_LOG, Layout},
    topics::is_site_local,
};

use crate::{Error, Mirror, Result};

/// Keeping a link's copies takes two steps in each group: a promotion, and the deletion. That
/// promotion begins this term, which no failover reaches, so that nothing takes it for one and
/// seals the other site. It is exact as a JSON number.
pub(crate) const ENDING_TERM: u64 = 1 << 52;

pub(crate) struct Site {
    pub client: Client,
    pub name: String,
    pub cluster_id: Bytes,
    pub groups: u32,
    /// After another split, changes and listings fail until the site is read again.
    pub layout: Layout,
    /// Sorted by group. Some are missing while the link is half created or half deleted.
    pub rows: Vec<LinkStatus>,
    /// The unavailable groups, which have no rows here. Empty after a linearizable [`Self::read`].
    pub missing_groups: Vec<u32>,
    pub nodes: Vec<String>,
    /// The rows of the site's other links, as far as the caller may see them.
    pub others: Vec<LinkStatus>,
}

/// A site's logs of a link, without their records.
#[derive(Default)]
pub(crate) struct Listing {
    pub logs: BTreeMap<String, LogInfo>,
    /// For each available group, in order.
    pub ends: Vec<CutEnd>,
    pub commits: Vec<CommitCursor>,
}

/// The cursor that records how much of a Kafka transaction a partition has.
#[derive(Clone, Debug)]
pub struct CommitCursor {
    pub log: String,
    pub cursor: CursorState,
}

pub(crate) fn is_copy(row: &LinkStatus) -> bool {
    row.role() == LinkRole::Copy
}

/// Whether the group's copies were promoted for the deletion of their link.
pub(crate) fn is_ending(row: &LinkStatus) -> bool {
    row.forced && row.term == ENDING_TERM
}

/// Whether the source has been sealed for a successor that is a copy in `term`.
pub(crate) fn is_sealed(row: &LinkStatus, term: u64) -> bool {
    is_copy(row) && row.term == term + 1
}

/// Whether `wider` matches every name that `pattern` does, apart from a topic's first log.
pub(crate) fn covers(wider: &str, pattern: &str) -> bool {
    wider == pattern || patterns::matches(wider, pattern)
}

/// Whether some name matches both patterns.
pub(crate) fn overlap(one: &str, other: &str) -> bool {
    covers(one, other) || covers(other, one)
}

impl Site {
    /// Unless `linearizable`, the rows may be outdated, and groups may be missing.
    pub fn read<'a>(
        client: &'a Client,
        name: &'a str,
        linearizable: bool,
    ) -> BoxFuture<'a, Result<Self>> {
        Box::pin(async move {
            let answer = match linearizable {
                true => client.list_links(true).await?,
                false => client.list_available_links(false).await?,
            };
            Ok(Self::of(client, name, answer))
        })
    }

    /// A linearizable read that leaves out the groups without a majority.
    pub fn read_available<'a>(client: &'a Client, name: &'a str) -> BoxFuture<'a, Result<Self>> {
        Box::pin(async move {
            let site = Self::of(client, name, client.list_available_links(true).await?);
            if site.missing_groups.is_empty() {
                return Ok(site);
            }
            // Without placement, all groups have the same voters, so the others will follow.
            let is_outage = site.layout.heir() != 0
                && !site.rows.is_empty()
                && !crate::status::missing_groups(client).await?.is_empty();
            if is_outage { Ok(site) } else { Self::read(client, name, true).await }
        })
    }

    fn of(client: &Client, name: &str, answer: ListLinksResponse) -> Self {
        let (rows, others) = answer.links.into_iter().partition(|row| row.name == name);
        Self {
            client: client.clone(),
            name: name.to_owned(),
            cluster_id: answer.cluster_id,
            groups: answer.groups,
            layout: Layout::new(answer.groups, answer.splits).with_heir(answer.heir),
            rows,
            missing_groups: answer.missing_groups,
            nodes: answer.nodes.into_iter().map(|node| node.address).collect(),
            others,
        }
    }

    /// Leaves out the groups that have no majority, so that a run can write to the others.
    pub async fn leave_out_missing(&mut self) -> Result<()> {
        // Without placement, all groups have the same voters.
        if self.layout.heir() == 0 {
            return Ok(());
        }
        let missing = crate::status::missing_groups(&self.client).await?;
        self.rows.retain(|row| !missing.contains(&row.group));
        if self.rows.is_empty() {
            return Err(Error::State("no group of the copy has a majority".to_owned()));
        }
        let has_no_row = |group: &u32| self.rows.iter().all(|row| row.group != *group);
        self.missing_groups = (0..self.groups).filter(has_no_row).collect();
        Ok(())
    }

    /// Names the cluster in messages.
    pub fn address(&self) -> String {
        self.client.endpoints()[0].to_string()
    }

    /// Another link that has this role here, for some of the logs that match `patterns`.
    pub fn neighbour(&self, role: LinkRole, patterns: &[String]) -> Option<&str> {
        let is_shared = |a: &String| patterns.iter().any(|b| overlap(a, b));
        let mut others = self.others.iter().filter(|row| row.role() == role);
        others.find(|row| row.patterns.iter().any(is_shared)).map(|row| row.name.as_str())
    }

    /// Whether all logs that match `patterns` are copies through other links, so that this site writes none of them.
    pub fn only_passes_on(&self, patterns: &[String]) -> bool {
        let copied = || self.others.iter().filter(|row| is_copy(row)).flat_map(|row| &row.patterns);
        patterns.iter().all(|pattern| copied().any(|copied| covers(copied, pattern)))
    }

    /// Fails unless every available group has the link, and its deletion has not begun.
    pub fn complete(self) -> Result<Self> {
        let (name, node) = (&self.name, &self.client.endpoints()[0]);
        if self.rows.is_empty() {
            return Err(Error::NoLink(format!(
                "the cluster at {node} has no link {name:?}, or the caller lacks `replicate` on \
                 its logs"
            )));
        }
        if self.rows.iter().any(is_ending) {
            return Err(Error::State(format!(
                "link {name:?} is being deleted at {node}; if that was interrupted, repeat it there \
                 with --keep-copies"
            )));
        }
        if self.rows.len() + self.missing_groups.len() != self.groups as usize {
            return Err(Error::State(format!(
                "only some groups of the cluster at {node} have link {name:?}: repeat the \
                 interrupted create or delete"
            )));
        }
        Ok(self)
    }

    /// The site must have a row.
    pub fn key(&self) -> LinkKey {
        self.key_of(&self.rows[0])
    }

    fn key_of(&self, row: &LinkStatus) -> LinkKey {
        self.key_with(row.id, &row.patterns)
    }

    /// A key for calls to this site.
    pub fn key_with(&self, id: u64, patterns: &[String]) -> LinkKey {
        LinkKey {
            name: self.name.clone(),
            id,
            patterns: patterns.to_vec(),
            splits: self.layout.splits(),
        }
    }

    /// The link's patterns on which the caller lacks `replicate` here.
    pub fn refused_patterns(&self) -> Vec<String> {
        let refused: BTreeSet<_> = self.rows.iter().flat_map(|row| &row.refused_patterns).collect();
        refused.into_iter().cloned().collect()
    }

    /// Fails with the missing permissions, unless the caller may replicate the whole link here.
    pub fn check_permissions(&self) -> Result<()> {
        let refused = self.refused_patterns();
        if refused.is_empty() {
            return Ok(());
        }
        Err(Error::State(format!(
            "nothing was changed: at {}, the caller lacks `replicate` on {}",
            self.address(),
            refused.join(", ")
        )))
    }

    /// The highest term of any group.
    pub fn term(&self) -> u64 {
        self.rows.iter().map(|row| row.term).max().unwrap_or_default()
    }

    /// Whether a forced promotion began the latest term, and the rejoin has not ended.
    pub fn is_forced(&self) -> bool {
        let term = self.term();
        self.rows.iter().any(|row| row.forced && row.term == term && !is_ending(row))
    }

    /// Whether the other site is known to have gone back in time.
    pub fn has_diverged(&self) -> bool {
        self.rows.iter().any(|row| row.diverged)
    }

    /// Whether all groups have this role, in one term.
    pub fn is_all(&self, role: LinkRole) -> bool {
        let term = self.term();
        self.rows.iter().all(|row| row.role() == role && row.term == term)
    }

    /// Whether this site's logs may be copied to `target`.
    pub fn feeds(&self, target: &Self) -> bool {
        let term = target.term();
        let writes = |row: &LinkStatus| !is_copy(row) && row.term == term && !row.forced;
        target.is_all(LinkRole::Copy)
            && self.rows.iter().all(|row| writes(row) || is_sealed(row, term))
    }

    /// Whether this site was promoted by force, and `old` must give way.
    pub fn overrules(&self, old: &Self) -> bool {
        let term = self.term();
        self.is_forced()
            && old.rows.iter().all(|row| row.term < term || row.term == term && is_copy(row))
    }

    /// Makes a change in the groups whose rows are `wanted`. One group's failure doesn't stop the others.
    pub async fn change(
        &self,
        change: Change,
        wanted: impl Fn(&LinkStatus) -> bool,
    ) -> Result<Vec<ChangeLinkResponse>> {
        let mut calls = Vec::new();
        for row in self.rows.iter().filter(|row| wanted(row)) {
            let (group, key, change) = (row.group, self.key_of(row), change.clone());
            calls.push(async move { self.client.change_link(group, &key, change).await });
        }
        Ok(join_all(calls).await.into_iter().collect::<Result<_, _>>()?)
    }

    /// Leaves a notice for this copy's status.
    pub async fn notify(
        &self,
        notice: LinkNotice,
        wanted: impl Fn(&LinkStatus) -> bool,
    ) -> Result<()> {
        self.change(Change::Notice(notice.into()), wanted).await.map(drop)
    }

    /// A linearizable view of one group's logs.
    pub async fn list_group(&self, group: u32, patterns: &[String]) -> Result<Listing> {
        let open = Open { group, patterns: patterns.to_vec(), ..Open::default() };
        let mut export = self.client.export(open, Vec::new()).await?;
        if export.opened().groups > self.groups {
            return Err(Error::Split);
        }
        export.request(Cut { without_batches: true });
        let is_own = |log: &LogInfo| is_site_local(&log.name) && log.mirror.is_empty();
        let mut listing = Listing::default();
        loop {
            let response = export.next().await?;
            for change in response.changes {
                let info = change.state.and_then(|state| state.info);
                if let Some(info) = info.filter(|info| info.name != AUDIT_LOG && !is_own(info)) {
                    listing.logs.insert(info.name.clone(), info);
                }
                for cursor in change.cursors {
                    if cursor.name.starts_with(TRANSACTION_CURSOR_PREFIX) {
                        listing.commits.push(CommitCursor { log: change.name.clone(), cursor });
                    }
                }
            }
            if let Some(end) = response.end {
                listing.ends.push(end);
                return Ok(listing);
            }
        }
    }

    pub async fn list(&self) -> Result<Listing> {
        self.list_matching(&self.rows[0].patterns).await
    }

    pub fn list_matching<'a>(&'a self, patterns: &'a [String]) -> BoxFuture<'a, Result<Listing>> {
        Box::pin(async move {
            let available = (0..self.groups).filter(|group| !self.missing_groups.contains(group));
            let groups = try_join_all(available.map(|group| self.list_group(group, patterns)));
            let mut all = Listing::default();
            for Listing { logs, ends, commits } in groups.await? {
                all.logs.extend(logs);
                all.ends.extend(ends);
                all.commits.extend(commits);
            }
            Ok(all)
        })
    }
}

impl Mirror {
    /// `here` and `other`, whose rows, if they have any, belong to one link between them.
    pub(crate) async fn peers(&self, linearizable: bool) -> Result<(Site, Site)> {
        let read = |client| Site::read(client, &self.name, linearizable);
        let (here, other) = join(read(&self.here), read(&self.other)).await;
        let (here, other, name) = (here?, other?, &self.name);
        let joins = |site: &Site, peer: &Site| {
            site.rows.iter().all(|row| row.peer_cluster_id == peer.cluster_id)
        };
        let ids: Vec<u64> = here.rows.iter().chain(&other.rows).map(|row| row.id).collect();
        let why = if here.cluster_id == other.cluster_id {
            "both sites have the same cluster id; a link joins two different clusters".to_owned()
        } else if !joins(&here, &other) || !joins(&other, &here) {
            format!(
                "link {name:?} leads to another cluster. Check the addresses of both sites; in a chain, each link needs a name of its own"
            )
        } else if ids.iter().any(|id| *id != ids[0]) {
            format!("there are two different links named {name:?}; delete one at its site alone")
        } else {
            return Ok((here, other));
        };
        Err(Error::Mismatch(why))
    }

    /// The same, if every group of both has the link with the same patterns.
    pub(crate) async fn sites(&self, linearizable: bool) -> Result<(Site, Site)> {
        let (here, other) = self.peers(linearizable).await?;
        let here = here.complete()?;
        let other = other.complete()?;
        if crate::topics::agree(&here, &other) {
            Ok((here, other))
        } else {
            Err(Error::HalfExtended)
        }
    }
}
