//! One export for each group of the cluster, and their cuts.

use std::time::Duration;

use futures::{
    StreamExt,
    future::try_join_all,
    stream::{self, LocalBoxStream},
};
use quorate_archive::{Archive, Error};
use quorate_client::{Client, copy::Export};
use quorate_kit::{exit::Failure, output::units};
use quorate_proto::{
    copy::v1::{Cut, CutEnd, ExportResponse, KnownLog, Open, Opened},
    route::Layout,
    v1::LogInfo,
};

use super::problem::Problem;

/// After an error, or a cut that was not read to its end, it must be dropped.
pub struct Exports {
    /// By group.
    streams: Vec<Export>,
    timeout: Duration,
}

/// What a cut without batches shows.
#[derive(Default)]
pub struct Changes {
    /// Names and incarnations. A new log of the same name may be in `logs`.
    pub deleted: Vec<(String, u64)>,
    pub logs: Vec<LogInfo>,
    /// Each group's position.
    pub ends: Vec<(u32, CutEnd)>,
}

impl Exports {
    /// `positions` are those of the last round, by group, or none. `known` returns the logs of a
    /// group that the caller has. Group 0 is opened before the layout is known; splits only take logs
    /// away from it, and the node ignores those.
    pub async fn open(
        client: &Client,
        patterns: &[String],
        positions: &[CutEnd],
        known: impl Fn(u32, Option<Layout>) -> Vec<KnownLog>,
    ) -> Result<Self, Problem> {
        let open = |group: u32, layout| {
            let log_index = positions.get(group as usize).map_or(0, |end| end.log_index);
            client.export(
                Open { group, patterns: patterns.to_vec(), log_index, ..Open::default() },
                known(group, layout),
            )
        };
        let mut streams = vec![open(0, None).await?];
        let layout = streams[0].opened().layout();
        let others = (1..layout.groups()).map(|group| open(group, Some(layout)));
        streams.extend(try_join_all(others).await?);
        if streams.iter().any(|export| export.opened().groups != layout.groups()) {
            return Err(Problem::Split);
        }
        if streams.iter().any(|export| export.opened().salvaged.is_some()) {
            let what = "the node is being salvaged, and may have records that were never committed";
            let advice = "restore from it with quorate restore --survivors";
            return Err(Failure::refused(what).advise(advice).into());
        }
        // The node has the client's timeout to get a linearizable view, and then scans it.
        Ok(Self { streams, timeout: client.timeout().saturating_mul(2) })
    }

    pub fn cluster(&self) -> &Opened {
        self.streams[0].opened()
    }

    /// Checks that the nodes continue the archive's history. `positions` are as for [`Self::open`].
    pub fn check(&self, archive: &Archive, positions: &[CutEnd]) -> Result<(), Problem> {
        let manifest = archive.manifest();
        for (group, opened) in self.streams.iter().map(Export::opened).enumerate() {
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
            let terms = opened.term_at_index.zip(positions.get(group).map(|end| end.term));
            if terms.is_some_and(|(term, archived)| term != archived) {
                return Err(other_history(archive, &format!("group {group} has other entries")));
            }
        }
        Ok(())
    }

    /// Requests a cut of every group. The stream has the responses with their groups, and ends when
    /// all cuts are complete.
    pub fn cut(
        &mut self,
        without_batches: bool,
    ) -> LocalBoxStream<'_, Result<(u32, ExportResponse), Problem>> {
        let timeout = self.timeout;
        let cuts = self.streams.iter_mut().zip(0..).map(|(export, group)| {
            export.request(Cut { without_batches });
            stream::try_unfold(Some(export), move |export| next(export, group, timeout))
                .boxed_local()
        });
        stream::select_all(cuts).boxed_local()
    }

    /// Takes a cut without batches.
    pub async fn changes(&mut self) -> Result<Changes, Problem> {
        let mut changes = Changes::default();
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
    timeout: Duration,
) -> Result<Option<((u32, ExportResponse), Option<&mut Export>)>, Problem> {
    let Some(export) = export else { return Ok(None) };
    let response = tokio::time::timeout(timeout, export.next()).await;
    let response = response.map_err(|_| Problem::Stalled(timeout))??;
    let rest = response.end.is_none().then_some(export);
    Ok(Some(((group, response), rest)))
}

/// A cluster that was created again from the same configuration has the archive's cluster id.
pub fn other_history(archive: &Archive, evidence: &str) -> Problem {
    let what = format!(
        "{} is the archive of another cluster with the same id: {evidence}",
        archive.location()
    );
    let advice = "use quorate restore to get its logs back, and archive this cluster to an empty \
                  folder or prefix";
    Failure::refused(what).advise(advice).into()
}
