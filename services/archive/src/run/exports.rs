//! One export for each available group of the cluster, and their cuts.
//!
//! An export that can't be opened in time is tried again in the background, so that its group delays
//! no cut of the others.

use std::{collections::BTreeMap, time::Duration};

use futures::{
    StreamExt,
    stream::{self, LocalBoxStream},
};
use quorate_archive::{Archive, Error, format::Header};
use quorate_client::{Client, ErrorKind, copy::Export};
use quorate_kit::{exit::Failure, output::units, shell};
use quorate_proto::{
    copy::v1::{Cut, CutEnd, ExportResponse, KnownLog, Open, Opened},
    placement::was_restored,
    route::Layout,
    v1::LogInfo,
};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout_at},
};

use super::problem::Problem;
use crate::groups::{self, Missing};

/// The pause before an export is tried again.
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// What opens an export. It stays valid while its group is missing, because no round changes the
/// group's logs.
struct Request {
    open: Open,
    known: Vec<KnownLog>,
}

struct Attempt {
    request: Request,
    result: Result<Export, quorate_client::Error>,
}

/// After an error, or a cut that was not read to its end, it must be dropped.
pub struct Exports {
    client: Client,
    layout: Layout,
    /// What the exports are opened with.
    positions: Vec<CutEnd>,
    /// By group. Never empty.
    streams: BTreeMap<u32, Export>,
    /// Exports that are open, but get no cuts for now.
    set_aside: BTreeMap<u32, Export>,
    /// One for each of the other groups.
    attempts: JoinSet<Attempt>,
}

/// What a cut without batches shows.
#[derive(Default)]
pub struct Changes {
    /// Names and incarnations. A new log of the same name may be in `logs`.
    pub deleted: Vec<(String, u64)>,
    pub logs: Vec<LogInfo>,
    /// Each group's position.
    pub ends: Vec<(u32, CutEnd)>,
    pub missing: Missing,
}

impl Exports {
    /// Exports whose first cut has all logs.
    pub async fn without_past(client: &Client, patterns: &[String]) -> Result<Self, Problem> {
        let open = Open { patterns: patterns.to_vec(), ..Open::default() };
        Self::open(client, open, &Header::default(), |_, _| Vec::new()).await
    }

    /// `common` is what all groups are opened with, and `last` the round that they must continue.
    /// `known` returns the logs of a group that the caller has. Once a group has answered, it waits
    /// for the others for at most half of the client's timeout.
    pub async fn open(
        client: &Client,
        common: Open,
        last: &Header,
        known: impl Fn(u32, Option<Layout>) -> Vec<KnownLog>,
    ) -> Result<Self, Problem> {
        let layout = groups::layout(client, &common.patterns).await?;
        let positions = &last.positions;
        let mut this = Self {
            client: client.clone(),
            layout,
            positions: positions.to_vec(),
            streams: BTreeMap::new(),
            set_aside: BTreeMap::new(),
            attempts: JoinSet::new(),
        };
        for group in 0..layout.groups() {
            let log_index = positions.get(group as usize).map_or(0, |end| end.log_index);
            let history = last.history.iter().find(|point| point.group == group).copied();
            let open = Open { group, log_index, history, ..common.clone() };
            this.attempt(Request { open, known: known(group, Some(layout)) }, Duration::ZERO);
        }
        let first = this.attempts.join_next().await.expect("a cluster has a group");
        this.settle(first.expect("opening an export doesn't panic"))?;
        let deadline = Instant::now() + client.timeout() / 2;
        while let Ok(Some(ended)) = timeout_at(deadline, this.attempts.join_next()).await {
            this.settle(ended.expect("opening an export doesn't panic"))?;
        }
        Ok(this)
    }

    fn attempt(&mut self, request: Request, after: Duration) {
        let client = self.client.clone();
        self.attempts.spawn(async move {
            sleep(after).await;
            let result = client.export(request.open.clone(), request.known.clone()).await;
            Attempt { request, result }
        });
    }

    fn settle(&mut self, Attempt { request, result }: Attempt) -> Result<(), Problem> {
        let export = match result.map_err(Problem::from) {
            Ok(export) => export,
            Err(problem) if problem.is_transient() && !self.streams.is_empty() => {
                self.attempt(request, RETRY_AFTER);
                return Ok(());
            }
            Err(problem) => return Err(problem),
        };
        if export.opened().groups != self.layout.groups() {
            return Err(Problem::Split);
        }
        if export.opened().salvaged.is_some() {
            let what = "the node is being salvaged, and may have records that were never committed";
            let advice =
                "restore from it with quorate --profile NEW_CLUSTER --no-env restore --survivors";
            return Err(Failure::refused(what).advise(advice).into());
        }
        self.streams.insert(request.open.group, export);
        Ok(())
    }

    /// Includes the groups that have returned, and checks all as [`Self::check`] does.
    pub fn include_returned(&mut self, archive: &Archive) -> Result<(), Problem> {
        while let Some(ended) = self.attempts.try_join_next() {
            self.settle(ended.expect("opening an export doesn't panic"))?;
        }
        self.check(archive)
    }

    /// Has the next cuts leave out exactly these open groups, as long as one group remains.
    pub fn leave_out(&mut self, groups: &[u32]) {
        self.streams.append(&mut self.set_aside);
        for group in groups {
            if self.streams.len() > 1 {
                self.set_aside.extend(self.streams.remove_entry(group));
            }
        }
    }

    /// The groups that the next cut leaves out.
    pub fn missing(&self) -> Missing {
        let groups = (0..self.layout.groups()).filter(|group| !self.streams.contains_key(group));
        Missing { layout: self.layout, groups: groups.collect() }
    }

    pub fn cluster(&self) -> &Opened {
        self.streams.values().next().expect("at least one export is open").opened()
    }

    /// Checks that the nodes continue the archive's history.
    pub fn check(&self, archive: &Archive) -> Result<(), Problem> {
        let positions = &self.positions;
        let manifest = archive.manifest();
        for (&group, export) in &self.streams {
            let opened = export.opened();
            if !manifest.is_of(&opened.cluster_id) {
                return Err(Problem::Store(Error::OtherCluster {
                    location: archive.location().to_owned(),
                    archive: manifest.cluster_id.clone(),
                    cluster: units::hex(&opened.cluster_id),
                }));
            }
            if opened.groups.saturating_sub(opened.splits) != manifest.groups
                || (opened.groups as usize) < positions.len()
            {
                return Err(other_history(archive, "the number of groups differs"));
            }
            // A group that was never archived has no position.
            let position = positions.get(group as usize).filter(|end| end.log_index > 0);
            let terms = opened.term_at_index.zip(position.map(|end| end.term));
            if terms.is_some_and(|(term, archived)| term != archived) && !self.is_restored(group) {
                return Err(other_history(archive, &format!("group {group} has other entries")));
            }
        }
        Ok(())
    }

    /// Whether an open group was restored in place after the round that its export continues.
    pub fn is_restored(&self, group: u32) -> bool {
        let both = self.positions.get(group as usize).zip(self.term(group));
        both.is_some_and(|(archived, term)| was_restored(archived.term, term))
    }

    /// The term in which a group's export was opened.
    pub fn term(&self, group: u32) -> Option<u64> {
        self.streams.get(&group).map(|export| export.opened().term)
    }

    /// Requests a cut of every available group. The stream has the responses with their groups, and
    /// ends when all cuts are complete.
    pub fn cut(
        &mut self,
        without_batches: bool,
    ) -> LocalBoxStream<'_, Result<(u32, ExportResponse), Problem>> {
        // The node has the client's timeout to get a linearizable view, and then scans it.
        let timeout = self.client.timeout().saturating_mul(2);
        let open = self.streams.keys().copied();
        let restored: Vec<u32> = open.filter(|group| self.is_restored(*group)).collect();
        let cuts = self.streams.iter_mut().map(|(&group, export)| {
            export.request(Cut { without_batches });
            let is_restored = restored.contains(&group);
            stream::try_unfold(Some(export), move |export| {
                next(export, group, is_restored, timeout)
            })
            .boxed_local()
        });
        stream::select_all(cuts).boxed_local()
    }

    /// Takes a cut without batches.
    pub async fn changes(&mut self) -> Result<Changes, Problem> {
        let mut changes = Changes { missing: self.missing(), ..Changes::default() };
        let mut cut = self.cut(true);
        while let Some((group, response)) = cut.next().await.transpose()? {
            for change in response.changes {
                if change.deleted {
                    changes.deleted.push((change.name, change.incarnation));
                }
                changes.logs.extend(change.state.and_then(|state| state.info));
            }
            changes.ends.extend(response.end.map(|end| (group, end)));
        }
        Ok(changes)
    }
}

/// The next response of a cut, and the export again unless that was the last.
async fn next(
    export: Option<&mut Export>,
    group: u32,
    is_restored: bool,
    timeout: Duration,
) -> Result<Option<((u32, ExportResponse), Option<&mut Export>)>, Problem> {
    let Some(export) = export else { return Ok(None) };
    let response = export.next_within(timeout).await.map_err(|error| match error.kind() {
        ErrorKind::Deadline => Problem::Stalled(timeout),
        ErrorKind::Corrupt => Problem::Unreadable(group, error),
        // A mirror's copies keep their incarnations, and are behind until their runner has caught up.
        ErrorKind::BadPosition if is_restored => Problem::Unreadable(group, error),
        _ => Problem::Cluster(error),
    })?;
    let rest = response.end.is_none().then_some(export);
    Ok(Some(((group, response), rest)))
}

/// A cluster that was created again from the same configuration has the archive's cluster id.
pub fn other_history(archive: &Archive, evidence: &str) -> Problem {
    let what = format!(
        "{} is the archive of another cluster with the same id: {evidence}",
        archive.location()
    );
    let advice = format!(
        "archive this cluster to an empty folder or prefix; if it lacks logs of that archive, \
         `quorate restore --archive {} --prefix restored/` copies them",
        shell::word(archive.location())
    );
    Failure::refused(what).advise(advice).into()
}
