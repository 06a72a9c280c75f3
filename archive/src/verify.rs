//! Checking a chain, object by object.

use std::collections::VecDeque;

use crate::{
    Archive, Damage, Located, Point, Result,
    archive::Loaded,
    blocks, codec,
    error::split_damage,
    format::{Heartbeat, Mark, Round},
    history::{Indexes, bad_round},
    layout, task,
};

/// What one step has checked.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Step {
    /// The size of the round or data object.
    pub bytes: u64,
    /// The damage that it has found.
    pub findings: Vec<Damage>,
}

/// A walk through a chain that checks the hashes of all objects, the links between rounds, the
/// indexes, the checksums of batches and rows, and that no offset is left out.
#[derive(Debug)]
pub struct Verifier {
    archive: Archive,
    chain: u64,
    last_round: u64,
    /// The last round that was read, and its data objects that are still to be checked.
    round: u64,
    objects: VecDeque<Vec<Located>>,
    /// The state at that round. `None` from a damaged round to the next index.
    point: Option<Point>,
    /// The period of the next round.
    period: u64,
    repairs_indexes: bool,
    unreported: Vec<Damage>,
}

impl Verifier {
    /// Prepares to check the rounds after `after_round` that the chain has now.
    pub async fn new(archive: &Archive, chain: u64, after_round: u64) -> Result<Self> {
        archive.check_live(chain, after_round + 1).await?;
        // Only a listing finds the rounds after a hole of any size.
        let listed = archive.store.highest(&layout::rounds(chain)).await?;
        let last_round = listed.max(archive.last_round(chain).await?);
        let round = after_round.min(last_round);
        let mut unreported = Vec::new();
        let point = if round == 0 {
            let begun = archive.load::<Mark>(layout::begun(chain), chain, None).await;
            unreported.extend(split_damage(begun)?.err());
            if archive.chain_numbers().await?.last() == Some(&chain) {
                unreported.extend(archive.manifest_damage().await?);
                let heartbeat = archive.load::<Heartbeat>(layout::HEARTBEAT.into(), chain, None);
                let damage = split_damage(heartbeat.await)?.err();
                unreported.extend(damage.filter(|damage| damage.problem != Damage::MISSING));
            }
            Some(Point::empty(chain))
        } else {
            // Damage up to here was the concern of an earlier walk.
            split_damage(archive.load_point(chain, round, Indexes::Leave).await)?.ok()
        };
        Ok(Self {
            archive: archive.clone(),
            chain,
            last_round,
            round,
            objects: VecDeque::new(),
            period: point.as_ref().map_or(0, |point| point.header().next_period()),
            point,
            repairs_indexes: false,
            unreported,
        })
    }

    /// Rewrites the indexes and the copies of rounds that are missing or damaged.
    /// They are still reported.
    #[must_use]
    pub fn repair_indexes(self) -> Self {
        Self { repairs_indexes: true, ..self }
    }

    /// The round at which the walk ends.
    #[must_use]
    pub fn last_round(&self) -> u64 {
        self.last_round
    }

    /// The last round that is completely checked. A new walk can resume after it.
    #[must_use]
    pub fn verified_round(&self) -> u64 {
        self.round - u64::from(!self.objects.is_empty())
    }

    /// Checks the next round or data object. `None` at the end. It may be called again after an
    /// error.
    pub async fn step(&mut self) -> Result<Option<Step>> {
        let bytes = if let Some(blocks) = self.objects.front().cloned() {
            self.check_data(blocks).await?
        } else if self.round < self.last_round {
            self.check_round().await?
        } else if self.unreported.is_empty() {
            return Ok(None);
        } else {
            0
        };
        if !self.unreported.is_empty() {
            // The objects of a chain that is being deleted are not damaged.
            self.archive.check_live(self.chain, self.round).await?;
        }
        Ok(Some(Step { bytes, findings: std::mem::take(&mut self.unreported) }))
    }

    async fn check_data(&mut self, blocks: Vec<Located>) -> Result<u64> {
        let chain = self.chain;
        let name = layout::data(chain, &blocks[0].block.object_sha256);
        let object = self.archive.store.get(&name).await?;
        let bytes = object.as_ref().map_or(0, |object| object.len() as u64);
        let finding = task::blocking(move || {
            blocks::unpack(chain, &blocks, object.as_ref(), 0, drop).err().or_else(|| {
                let first = &blocks[0].block;
                (codec::sha256(object.as_ref()?) != first.object_sha256)
                    .then(|| blocks::bad_data(chain, first, "its hash is wrong"))
            })
        });
        self.unreported.extend(finding.await);
        self.objects.pop_front();
        Ok(bytes)
    }

    async fn check_round(&mut self) -> Result<u64> {
        let (chain, number) = (self.chain, self.round + 1);
        let names = [layout::round(chain, number), layout::round_copy(chain, number)];
        let original = self.archive.round_in::<Round>(names[0].clone(), chain, number);
        let copy = self.archive.round_in::<Round>(names[1].clone(), chain, number);
        let (original, copy) = futures::join!(original, copy);
        let mut redundant = None;
        let round = match (split_damage(original)?, split_damage(copy)?) {
            // Earlier releases wrote no copy, and neither does an archiver that dies after its commit.
            (Ok(round), Err(damage)) => {
                self.repair(&names[0], &names[1]).await;
                redundant = Some(damage).filter(|damage| damage.problem != Damage::MISSING);
                Ok(round)
            }
            (Err(damage), Ok(round)) => {
                self.repair(&names[1], &names[0]).await;
                redundant = Some(damage);
                Ok(round)
            }
            (round, _) => round,
        };
        let header = round.as_ref().ok().and_then(|round| round.message.header.clone());
        let period = header.as_ref().map_or(self.period, |header| header.period);
        // For a damaged round, the index tells what it contained.
        let index = match header.as_ref().is_none_or(|header| header.ends_period) {
            true => Some(split_damage(self.archive.index(chain, period).await)?),
            false => None,
        };
        // No request has failed, so the step takes effect.
        self.unreported.extend(redundant.map(|damage| Damage { round: None, ..damage }));
        self.round = number;
        self.period = header.map_or(period, |header| header.next_period());
        match round {
            Ok(round) => {
                let bytes = round.stored_bytes;
                self.apply(round);
                if let Some(index) = index {
                    self.compare(period, index).await;
                }
                Ok(bytes)
            }
            Err(damage) => {
                self.skip(damage, index.and_then(Result::ok));
                Ok(0)
            }
        }
    }

    /// Replaces one copy of a round with the other. After a failure, the next walk tries again.
    async fn repair(&self, intact: &str, damaged: &str) {
        if !self.repairs_indexes {
            return;
        }
        let store = &self.archive.store;
        let copied = match store.get(intact).await {
            Ok(Some(object)) => store.put(damaged, object).await,
            other => other.map(drop),
        };
        if let Err(error) = copied {
            tracing::warn!(%error, object = %damaged, "can't repair a round");
        }
    }

    fn apply(&mut self, Loaded { message, hash, .. }: Loaded<Round>) {
        let logs = message.blocks.iter();
        let batches = logs.flat_map(|l| blocks::locate(&l.log, l.incarnation, &l.blocks));
        let tables = message.logs.iter().filter_map(|log| log.info().zip(log.rows.as_ref()));
        let rows = tables.flat_map(|(info, rows)| rows.locate(&info.name, info.incarnation));
        self.queue(batches.chain(rows).collect());
        if let Some(Err(problem)) = self.point.as_mut().map(|point| point.apply(message, hash)) {
            self.point = None;
            self.unreported.push(bad_round(self.chain, self.round, &problem));
        }
    }

    fn skip(&mut self, mut damage: Damage, index: Option<Point>) {
        let mut found = Vec::new();
        for ((log, incarnation), blocks) in index.iter().flat_map(|index| &index.blocks) {
            let of_round = blocks.iter().filter(|block| block.round == self.round);
            found.extend(blocks::locate(log, *incarnation, of_round));
        }
        for log in index.iter().flat_map(Point::logs) {
            let rows = log.rows.iter().flat_map(|r| r.locate(&log.info.name, log.info.incarnation));
            found.extend(rows.filter(|located| located.block.round == self.round));
        }
        damage.affected = blocks::spans(found.iter().collect());
        self.unreported.push(damage);
        self.queue(found);
        self.point = index.filter(|index| index.header().round == self.round);
        self.period += u64::from(self.point.is_some());
    }

    async fn compare(&mut self, period: u64, index: Result<Point, Damage>) {
        let damage = match (index, &self.point) {
            (Ok(index), Some(point)) if index != *point => {
                let name = layout::index(self.chain, period);
                Damage::new(name, "it differs from its rounds", self.chain, None)
            }
            (Ok(index), _) => {
                self.point = Some(index);
                return;
            }
            (Err(damage), _) => damage,
        };
        self.unreported.push(damage);
        if let Some(point) = self.point.as_ref().filter(|_| self.repairs_indexes) {
            self.archive.write_index(point).await;
        }
    }

    fn queue(&mut self, mut blocks: Vec<Located>) {
        blocks::sort(&mut blocks);
        let objects = blocks.chunk_by(|a, b| a.block.object_sha256 == b.block.object_sha256);
        self.objects = objects.map(<[Located]>::to_vec).collect();
    }
}
