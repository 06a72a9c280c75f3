//! Reading what is intact in a damaged archive.

use futures::{StreamExt, TryStreamExt, stream};

use crate::{
    Archive, Damage, Error, Located, Point, Result, Span,
    blocks::{self, CHUNK_BYTES, PARALLEL_CHUNKS},
    error::split_damage,
    history::{Indexes, bad_round},
    rows, task,
};

/// A state that may lack the changes of some rounds.
#[derive(Clone, Debug)]
pub struct Salvaged {
    /// Its blocks may have holes, which [`Archive::survey`] finds.
    pub point: Point,
    /// The rounds that have no intact copy.
    pub lost: Vec<Damage>,
}

/// What reading some blocks has shown.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// The offsets of all blocks that have an address, including the damaged ones.
    pub addressed: Vec<Span>,
    /// An object may appear more than once, with different records.
    pub damage: Vec<Damage>,
}

impl Archive {
    /// Like [`point`](Self::point), but skips the rounds that are lost.
    pub async fn salvage(&self, chain: u64, round: u64) -> Result<Salvaged> {
        let mut loaded = split_damage(self.point(chain, round).await)?;
        let mut readable = round;
        let mut point = loop {
            match loaded {
                Ok(point) => break point,
                Err(damage) => readable = damage.round.unwrap_or(readable).clamp(1, readable) - 1,
            }
            if readable == 0 {
                return self.salvage_without_full_copy(chain, round).await;
            }
            loaded = split_damage(self.load_point(chain, readable, Indexes::Leave).await)?;
        };
        let lost = self.replay_past_damage(&mut point, round).await?;
        Ok(Salvaged { point, lost })
    }

    /// The end of the previous chain stands in for a lost first round.
    async fn salvage_without_full_copy(&self, chain: u64, round: u64) -> Result<Salvaged> {
        let mut previous = None;
        for older in self.chain_numbers().await?.into_iter().rev() {
            if older < chain && previous.is_none() {
                let last = self.last_round(older).await?;
                previous = split_damage(self.load_point(older, last, Indexes::Leave).await)?.ok();
            }
        }
        let mut point = previous.clone().unwrap_or_default().before_chain(chain);
        let mut lost = self.replay_past_damage(&mut point, round).await?;
        if point.header().round == 0 {
            point = previous.ok_or_else(|| Error::from(lost.remove(0)))?;
        }
        Ok(Salvaged { point, lost })
    }

    /// Like [`point_at`](Self::point_at), but skips the rounds that are lost.
    pub async fn salvage_at(&self, time_ms: u64) -> Result<Option<Salvaged>> {
        let damage = match split_damage(self.point_at(time_ms).await)? {
            Ok(point) => return Ok(point.map(|point| Salvaged { point, lost: Vec::new() })),
            Err(damage) => damage,
        };
        let round = match split_damage(self.round_at(damage.chain, time_ms).await)? {
            Ok(header) => header.map(|header| header.round),
            Err(damage) => damage.round,
        };
        let Some(round) = round else { return Err(damage.into()) };
        let salvaged = self.salvage(damage.chain, round).await?;
        let header = salvaged.point.header();
        if header.completed_ms > time_ms && header.chain == damage.chain && round > 1 {
            // An index has shown that the damaged round is too late anyway.
            return self.salvage(damage.chain, round - 1).await.map(Some);
        }
        Ok(Some(salvaged).filter(|salvaged| salvaged.point.header().completed_ms <= time_ms))
    }

    /// Applies the readable rounds up to `last`, and returns the others. A round has the whole state
    /// of each log that it changes, so it makes sense without its predecessor.
    pub(crate) async fn replay_past_damage(
        &self,
        point: &mut Point,
        last: u64,
    ) -> Result<Vec<Damage>> {
        let chain = point.header().chain;
        let mut lost = Vec::new();
        if split_damage(self.replay(point, last, Indexes::Leave).await)?.is_ok() {
            return Ok(lost);
        }
        for number in point.header().round + 1..=last {
            match split_damage(self.round(chain, number).await)? {
                Ok(round) if number > point.header().round + 1 => {
                    point.merge(round.message, round.hash);
                }
                Ok(round) => {
                    let problem = point.apply(round.message, round.hash).err();
                    lost.extend(problem.map(|problem| bad_round(chain, number, &problem)));
                }
                Err(damage) => {
                    match split_damage(self.index(chain, point.header().next_period()).await)? {
                        Ok(index) if index.header().round == number => {
                            *point = index;
                            lost.clear();
                        }
                        _ => lost.push(damage),
                    }
                }
            }
        }
        Ok(lost)
    }

    /// Checks the blocks that [`batches`](Self::batches) would read. `progress` gets their sizes.
    pub async fn survey(
        &self,
        point: &Point,
        spans: Vec<Span>,
        progress: &mut dyn FnMut(u64),
    ) -> Result<Survey> {
        let mut survey = Survey::default();
        let mut periods = self.blocks(point, spans);
        while let Some(blocks) = periods.try_next().await? {
            self.survey_blocks(point, blocks, &mut survey, progress).await?;
        }
        Ok(survey)
    }

    /// The same for [`stored_rows`](Self::stored_rows).
    pub async fn survey_rows(
        &self,
        point: &Point,
        spans: &[Span],
        progress: &mut dyn FnMut(u64),
    ) -> Result<Survey> {
        let mut survey = Survey::default();
        self.survey_blocks(point, rows::locate(point, spans), &mut survey, progress).await?;
        Ok(survey)
    }

    async fn survey_blocks(
        &self,
        point: &Point,
        located: Vec<Located>,
        survey: &mut Survey,
        progress: &mut dyn FnMut(u64),
    ) -> Result<()> {
        let chain = point.header().chain;
        survey.addressed.extend(blocks::spans(located.iter().collect()));
        let check = |chunk: Vec<Located>| {
            let archive = self.clone();
            let bytes = blocks::size(&chunk) as u64;
            task::spawn(async move {
                archive.fetch_intact(chain, chunk).await.map(|(_, damage)| (bytes, damage))
            })
        };
        let chunks = stream::iter(blocks::chunks(located, CHUNK_BYTES));
        let mut checks = chunks.map(check).buffered(PARALLEL_CHUNKS);
        let known = survey.damage.len();
        while let Some((bytes, damage)) = checks.try_next().await? {
            progress(bytes);
            survey.damage.extend(damage);
        }
        if survey.damage.len() > known {
            // Neither a deleted chain nor an unmounted folder is damage.
            self.check_live(chain, point.header().round).await?;
        }
        Ok(())
    }
}
