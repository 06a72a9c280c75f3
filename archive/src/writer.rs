//! Extending a chain. Any number of writers may try: creating a round's object commits it, and only
//! one creation succeeds.

use quorate_proto::{
    copy::v1::{HistoryPoint, KnownLog},
    route::{self, Layout},
    v1::LogInfo,
};

use crate::{
    Archive, Damage, Draft, Error, Point, Result, codec,
    format::{Gap, Header, Heartbeat, Round},
    history::{Indexes, bad_round},
    layout, planted, task,
    uploads::Uploads,
};

const HEARTBEAT_INTERVAL_MS: u64 = 60_000;

/// How a round has ended.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// The round is in the archive.
    Committed(Committed),
    /// Nothing has changed, so the last round is still current.
    Idle,
    /// The chain has moved on, through another writer or a request whose answer was lost. Open a
    /// new [`Writer`], and new `Export` streams.
    Lost,
}

/// What a round has added.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Committed {
    /// Its number.
    pub round: u64,
    /// The logs that are new, or whose records, settings or cursors have changed.
    pub changed_logs: Vec<String>,
    /// The gaps that it has found.
    pub gaps: Vec<Gap>,
    /// A log has gained records before its former start. Only a full copy gets those.
    pub needs_new_chain: bool,
    /// The number of records.
    pub records: u64,
    /// The size of their batches, and of the rows of tables.
    pub raw_bytes: u64,
    /// The same after compression.
    pub stored_bytes: u64,
}

/// Adds rounds to one chain.
#[derive(Debug)]
pub struct Writer {
    pub(crate) archive: Archive,
    /// The cluster's groups, each of which has a cut in a round.
    pub(crate) groups: u32,
    point: Point,
    pub(crate) uploads: Uploads,
    current_ms: u64,
    /// The latest time that a round or our heartbeat proves to a reader.
    published_ms: u64,
}

impl Writer {
    /// Continues a chain after its last round, and writes missing indexes on the way. A chain that
    /// is damaged there can't be continued.
    pub async fn open(archive: &Archive, chain: u64) -> Result<Self> {
        archive.check_live(chain, 1).await?;
        let point = match archive.last_round(chain).await? {
            0 => Point::empty(chain),
            last => archive.load_point(chain, last, Indexes::Rewrite).await?,
        };
        let current_ms = point.header().requested_ms;
        let groups = archive.manifest().groups;
        Ok(Self {
            archive: archive.clone(),
            groups,
            point,
            uploads: Uploads::default(),
            current_ms,
            published_ms: current_ms,
        })
    }

    /// The number of the chain.
    #[must_use]
    pub fn chain(&self) -> u64 {
        self.point.header().chain
    }

    /// The committed state. Before the first round, it is round 0 and has no logs.
    #[must_use]
    pub fn point(&self) -> &Point {
        &self.point
    }

    /// Sets the number of groups for the next rounds. After splits, it is above the manifest's.
    pub fn set_groups(&mut self, groups: u32) {
        self.groups = groups;
    }

    /// What to open a group's `Export` with. Without the cluster's layout, these are the logs that the group had in the
    /// last round.
    #[must_use]
    pub fn known(&self, group: u32, layout: Option<Layout>) -> Vec<KnownLog> {
        let group_of =
            |log: &LogInfo| layout.map_or(log.group, |layout| layout.group_of(&log.name));
        let logs = self.point.logs().filter(|log| group_of(&log.info) == group);
        let committed = logs.map(|log| KnownLog {
            name: log.info.name.clone(),
            incarnation: log.info.incarnation,
            next_offset: log.info.next_offset,
            fingerprint: if log.lacks_rows() { 0 } else { log.fingerprint },
            start_offset: log.contiguous_from,
            lacks_rows: log.lacks_rows(),
            lineage: log.info.lineage.clone(),
            created_ms: log.info.created_ms,
            last_timestamp_ms: log.info.last_timestamp_ms,
            ..KnownLog::default()
        });
        let uploaded = self.uploads.known().filter(|log| match layout {
            Some(layout) => layout.group_of(&log.name) == group,
            None => route::group_of(&log.name, self.groups) == group,
        });
        committed
            .chain(uploaded)
            .filter(|log| !self.archive.manifest().excludes(&log.name))
            .collect()
    }

    /// Before the first round, adds what earlier attempts have uploaded to [`known`](Self::known), and
    /// returns its size. If there is any, the exports must not follow forks, and are good only for
    /// that round.
    pub async fn resume(&mut self) -> Result<u64> {
        if self.point.header().round == 0 {
            self.uploads = Uploads::load(&self.archive, self.chain()).await?;
        }
        Ok(self.uploads.raw_bytes())
    }

    /// The points that the groups must have passed, for the exports to continue what is stored.
    #[must_use]
    pub fn history(&self) -> Vec<HistoryPoint> {
        match self.point.header() {
            Header { round: 0, .. } => self.uploads.history(),
            last => last.history.clone(),
        }
    }

    /// When the last committed or idle round with all groups was requested.
    #[must_use]
    pub fn current_ms(&self) -> u64 {
        self.current_ms
    }

    /// Begins a round. `requested_ms` is a time before any of its cuts was requested.
    pub fn begin(&mut self, requested_ms: u64) -> Draft<'_> {
        Draft::new(self, requested_ms)
    }

    /// Publishes [`current_ms`](Self::current_ms). Idle rounds do so once a minute.
    pub async fn heartbeat(&mut self) -> Result<()> {
        let (chain, round, current_ms) = (self.chain(), self.point.header().round, self.current_ms);
        self.archive.save(layout::HEARTBEAT, &Heartbeat { chain, round, current_ms }).await?;
        self.published_ms = current_ms;
        Ok(())
    }

    /// Until when idle rounds, also those of an earlier writer, have found no change in any group.
    pub(crate) async fn idle_until_ms(&self) -> Result<u64> {
        let Header { chain, round, .. } = *self.point.header();
        let heartbeat = self.archive.heartbeat().await?;
        let heartbeat = heartbeat.filter(|beat| beat.chain == chain && beat.round == round);
        Ok(self.current_ms.max(heartbeat.map_or(0, |beat| beat.current_ms)))
    }

    /// The end of the previous chain, if it can be read. Damage there has an alarm of its own.
    pub(crate) async fn predecessor(&self) -> Result<Option<Point>> {
        let numbers = self.archive.chain_numbers().await?;
        let loaded = async {
            // A chain may have been closed before its first round.
            for chain in numbers.into_iter().rev() {
                let last =
                    if chain < self.chain() { self.archive.last_round(chain).await? } else { 0 };
                if last > 0 {
                    return self.archive.point(chain, last).await.map(Some);
                }
            }
            Ok(None)
        };
        match loaded.await {
            Err(Error::Damaged(_) | Error::NoSuchRound { .. }) => Ok(None),
            loaded => loaded,
        }
    }

    /// Whether our last round is the chain's. Without this check, a writer that was paused could
    /// fill the place of a missing round, or continue a deleted chain.
    async fn is_at_end(&self) -> Result<bool> {
        let (store, chain, round) = (&self.archive.store, self.chain(), self.point.header().round);
        let ours =
            if round == 0 { layout::MANIFEST.to_owned() } else { layout::round(chain, round) };
        let (next, later) = (layout::round(chain, round + 1), layout::round(chain, round + 2));
        match futures::try_join!(store.exists(&ours), store.exists(&next), store.exists(&later))? {
            (true, has_next, has_later) => Ok(!has_next && !has_later),
            (false, ..) => {
                self.archive.check_present().await?;
                self.archive.check_live(chain, round).await?;
                // Our own uploads make a deleted chain appear in listings again.
                if !store.exists(&layout::begun(chain)).await?
                    && store.highest(&layout::rounds(chain)).await? == 0
                {
                    return Err(Error::NoSuchRound { chain, round });
                }
                Err(bad_round(chain, round, Damage::MISSING).into())
            }
        }
    }

    /// Ends a round that has found no change.
    pub(crate) async fn confirm(&mut self, requested_ms: u64) -> Result<Outcome> {
        if !self.is_at_end().await? {
            return Ok(Outcome::Lost);
        }
        if self.point.header().lacking().next().is_some() {
            // A heartbeat speaks for all groups.
            return Ok(Outcome::Idle);
        }
        self.current_ms = requested_ms;
        // A clock that was set back must not stop the heartbeat.
        if requested_ms.abs_diff(self.published_ms) >= HEARTBEAT_INTERVAL_MS
            && let Err(error) = self.heartbeat().await
        {
            tracing::warn!(%error, "can't write the heartbeat");
        }
        Ok(Outcome::Idle)
    }

    /// Stores the round's copy, and removes the notes of a first copy. The round stands without either.
    async fn after_commit(&mut self, object: bytes::Bytes) {
        let Header { chain, round, .. } = *self.point.header();
        let store = &self.archive.store;
        if let Err(error) = store.put(&layout::round_copy(chain, round), object).await {
            tracing::warn!(%error, chain, round, "can't write the copy of a round");
        }
        self.uploads = Uploads::default();
        if round == 1
            && let Err(error) = store.delete_folder(&layout::uploads(chain)).await
        {
            tracing::warn!(%error, chain, "the notes of the first copy stay in the archive");
        }
    }

    /// Stores a checked round whose data is stored. False if its number is taken.
    pub(crate) async fn commit(&mut self, round: Round) -> Result<bool> {
        let name = layout::round(self.chain(), self.point.header().round + 1);
        let seal = move || (codec::seal(&round, codec::format_for(&round.logs)), round);
        let ((object, hash), round) = task::blocking(seal).await;
        if planted::is("round_overwritten") {
            self.archive.store.put(&name, object.clone()).await?;
        } else if !self.is_at_end().await?
            || !self.archive.store.create(&name, object.clone()).await?
        {
            return Ok(false);
        }
        self.point.apply(round, hash).expect("the draft has checked the round");
        self.current_ms = self.point.header().requested_ms;
        self.published_ms = self.current_ms;
        self.after_commit(object).await;
        if self.point.header().ends_period {
            self.archive.write_index(&self.point).await;
        }
        Ok(true)
    }
}
