//! Loading the state at a round or a time: an index, and the rounds after it.

use futures::{StreamExt, stream::FuturesOrdered};
use quorate_proto::placement::was_restored;

use crate::{
    Archive, Damage, Error, Point, Result,
    archive::Loaded,
    chains::DETOUR,
    codec,
    error::split_damage,
    format::{Header, Index, Round},
    layout, task,
};

/// Rounds are fetched in parallel, up to this many and about this size in all.
const PARALLEL_ROUNDS: u64 = 32;
const PARALLEL_BYTES: u64 = 2 << 20;

/// What a replay does about the indexes of the periods that it passes.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Indexes {
    Leave,
    Rewrite,
}

/// A round of which only the header is decoded.
#[derive(Clone, PartialEq, prost::Message)]
struct Head {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
}

/// What the object of a round can be decoded as.
pub(crate) trait Headed: prost::Message + Default + 'static {
    fn head(&self) -> Option<&Header>;
}

impl Headed for Head {
    fn head(&self) -> Option<&Header> {
        self.header.as_ref()
    }
}

impl Headed for Round {
    fn head(&self) -> Option<&Header> {
        self.header.as_ref()
    }
}

impl Archive {
    /// The state at a round.
    pub async fn point(&self, chain: u64, round: u64) -> Result<Point> {
        self.check_live(chain, round).await?;
        match self.load_point(chain, round, Indexes::Leave).await {
            Err(Error::Damaged(_)) if round == 0 || round > self.last_round(chain).await? => {
                Err(Error::NoSuchRound { chain, round })
            }
            result => result,
        }
    }

    /// The state at the most current round that was completed at or before a time, in any chain.
    /// `None` if there is no round that early.
    pub async fn point_at(&self, time_ms: u64) -> Result<Option<Point>> {
        let (mut candidates, mut first_damage) = (Vec::new(), None);
        for chain in self.chain_numbers().await?.into_iter().rev() {
            match split_damage(self.round_at(chain, time_ms).await)? {
                Ok(header) => candidates.extend(header),
                // An older chain would silently give an older state.
                Err(damage) if candidates.is_empty() => return Err(damage.into()),
                Err(damage) => tracing::warn!(%damage, "an older chain is damaged"),
            }
        }
        // Chains count by number, because an older one may have times from a wrong clock. But a
        // full copy is completed long after its cut, so the previous chain may be more current.
        if let [newer, older, ..] = &candidates[..]
            && self.is_ahead(older, newer)
        {
            candidates.swap(0, 1);
        }
        for Header { chain, round, .. } in candidates {
            // Only a newer chain makes up for damage.
            if first_damage.as_ref().is_some_and(|damage: &Damage| damage.chain > chain) {
                continue;
            }
            match split_damage(self.load_point(chain, round, Indexes::Leave).await)? {
                Ok(point) => return Ok(Some(point)),
                Err(damage) => first_damage.get_or_insert(damage),
            };
        }
        first_damage.map_or(Ok(None), |damage| Err(damage.into()))
    }

    /// Whether one round has later cuts of the same cluster than the other.
    fn is_ahead(&self, one: &Header, other: &Header) -> bool {
        let pairs = || one.positions.iter().zip(&other.positions);
        self.manifest().cluster_of(one.chain) == self.manifest().cluster_of(other.chain)
            && one.cuts_requested_ms() > other.cuts_requested_ms()
            && pairs().all(|(one, other)| one.log_index >= other.log_index)
            && pairs().any(|(one, other)| one.log_index > other.log_index)
    }

    /// The state one round later, in the same chain. `None` at its end.
    pub async fn next_point(&self, point: &Point) -> Result<Option<Point>> {
        let &Header { chain, round, .. } = point.header();
        if self.last_round(chain).await? <= round {
            return Ok(None);
        }
        let mut next = point.clone();
        self.replay(&mut next, round + 1, Indexes::Leave).await?;
        Ok(Some(next))
    }

    /// The last round of a chain that was completed at or before a time.
    pub(crate) async fn round_at(&self, chain: u64, time_ms: u64) -> Result<Option<Header>> {
        self.search_rounds(chain, time_ms == u64::MAX, &|header| header.completed_ms > time_ms)
            .await
    }

    /// The last round that has a group as it was before the restore in place that led to `term`.
    pub async fn round_before_restore(&self, group: u32, term: u64) -> Result<Option<Header>> {
        let is_too_late = |header: &Header| {
            header.positions.get(group as usize).is_some_and(|end| !was_restored(end.term, term))
        };
        for chain in self.chain_numbers().await?.into_iter().rev() {
            let found = self.search_rounds(chain, false, &is_too_late).await?;
            // A chain that began during the outage lacks the group.
            if let Some(header) = found.filter(|header| header.current_ms_of(group).is_some()) {
                return Ok(Some(header));
            }
        }
        Ok(None)
    }

    /// The last round of a chain that is not too late. It is a binary search that steps around
    /// damaged rounds, unless the result depends on them.
    async fn search_rounds(
        &self,
        chain: u64,
        begins_at_end: bool,
        is_too_late: &(dyn Fn(&Header) -> bool + Sync),
    ) -> Result<Option<Header>> {
        let (mut found, mut low, mut high) = (None, 1, self.last_round(chain).await? + 1);
        'search: while low < high {
            let middle = if begins_at_end { high - 1 } else { low.midpoint(high) };
            for round in (middle..high).take(DETOUR).chain((low..middle).rev().take(DETOUR)) {
                match split_damage(self.header(chain, round).await)? {
                    Ok(header) if is_too_late(&header) => high = round,
                    Ok(header) => (found, low) = (Some(header), round + 1),
                    Err(_) => continue,
                }
                continue 'search;
            }
            let header = self.header(chain, low).await?;
            if is_too_late(&header) {
                break;
            }
            (found, low) = (Some(header), low + 1);
        }
        Ok(found)
    }

    pub(crate) async fn load_point(&self, chain: u64, round: u64, mode: Indexes) -> Result<Point> {
        let header = self.header(chain, round).await?;
        let mut point = self.last_index(chain, header.next_period().saturating_sub(1)).await?;
        self.replay(&mut point, round, mode).await?;
        Ok(point)
    }

    /// The newest readable index up to this period, or else the state before the first round.
    pub(crate) async fn last_index(&self, chain: u64, period: u64) -> Result<Point> {
        for period in (1..=period).rev() {
            if let Ok(point) = split_damage(self.index(chain, period).await)? {
                return Ok(point);
            }
        }
        Ok(Point::empty(chain))
    }

    /// Applies the rounds up to `last`.
    pub(crate) async fn replay(&self, point: &mut Point, last: u64, mode: Indexes) -> Result<()> {
        self.replay_until(point, last, u64::MAX, mode).await
    }

    /// Applies the rounds up to the end of a period, which must have ended.
    pub(crate) async fn replay_period(&self, point: &mut Point, period: u64) -> Result<()> {
        self.replay_until(point, u64::MAX, period, Indexes::Leave).await
    }

    async fn replay_until(
        &self,
        point: &mut Point,
        last_round: u64,
        last_period: u64,
        mode: Indexes,
    ) -> Result<()> {
        let chain = point.header().chain;
        let mut parallel = 2;
        while point.header().round < last_round && point.header().next_period() <= last_period {
            let first = point.header().round + 1;
            let fetch = |number| {
                let archive = self.clone();
                task::spawn(async move { (number, archive.round(chain, number).await) })
            };
            let fetches: Vec<_> =
                (first..=last_round.min(first + parallel - 1)).map(fetch).collect();
            let mut rounds = FuturesOrdered::from_iter(fetches);
            while point.header().next_period() <= last_period
                && let Some((number, round)) = rounds.next().await
            {
                let Loaded { message, hash, stored_bytes } = round?;
                parallel = (PARALLEL_BYTES / stored_bytes).clamp(2, PARALLEL_ROUNDS);
                point.apply(message, hash).map_err(|problem| bad_round(chain, number, &problem))?;
                if mode == Indexes::Rewrite && point.header().ends_period {
                    self.write_index(point).await;
                }
            }
        }
        Ok(())
    }

    pub(crate) async fn round(&self, chain: u64, number: u64) -> Result<Loaded<Round>> {
        self.either_copy(chain, number).await
    }

    pub(crate) async fn header(&self, chain: u64, round: u64) -> Result<Header> {
        let head = self.either_copy::<Head>(chain, round).await?.message;
        Ok(head.header.expect("loading checks the header"))
    }

    /// A round, or its copy if it is damaged. If both are, the error names the round.
    async fn either_copy<M: Headed>(&self, chain: u64, number: u64) -> Result<Loaded<M>> {
        let original = self.round_in(layout::round(chain, number), chain, number).await;
        let damage = match split_damage(original)? {
            Ok(round) => return Ok(round),
            Err(damage) => damage,
        };
        let copy = self.round_in(layout::round_copy(chain, number), chain, number).await;
        split_damage(copy)?.map_err(|_| damage.into())
    }

    /// Reads an object that must have this round.
    pub(crate) async fn round_in<M: Headed>(
        &self,
        name: String,
        chain: u64,
        number: u64,
    ) -> Result<Loaded<M>> {
        let round = self.load::<M>(name.clone(), chain, Some(number)).await?;
        if round.message.head().is_none_or(|h| (h.chain, h.round) != (chain, number)) {
            return Err(Damage::new(name, "it is another round", chain, Some(number)).into());
        }
        Ok(round)
    }

    pub(crate) async fn index(&self, chain: u64, period: u64) -> Result<Point> {
        let name = layout::index(chain, period);
        let index = self.load::<Index>(name.clone(), chain, None).await?.message;
        let is_this = |h: &Header| (h.chain, h.period, h.ends_period) == (chain, period, true);
        if !index.header.as_ref().is_some_and(is_this) {
            return Err(Damage::new(name, "it is another index", chain, None).into());
        }
        Ok(task::blocking(move || Point::from_index(index)).await)
    }

    /// A failure only slows readers down, until a writer or a verifier writes the index again.
    pub(crate) async fn write_index(&self, point: &Point) {
        let (name, point) =
            (layout::index(point.header().chain, point.header().period), point.clone());
        let seal = move || {
            let index = point.into_index();
            codec::seal(&index, codec::format_for(&index.logs))
        };
        let (object, _) = task::blocking(seal).await;
        if let Err(error) = self.store.put(&name, object).await {
            tracing::warn!(%error, object = %name, "can't write an index");
        }
    }
}

pub(crate) fn bad_round(chain: u64, round: u64, problem: &str) -> Damage {
    Damage::new(layout::round(chain, round), problem, chain, Some(round))
}
