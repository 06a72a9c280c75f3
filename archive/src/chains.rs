//! Which chains an archive has, where they end, and the marks on them.

use futures::future::try_join_all;
use prost::Message;
use serde::Serialize;

use crate::{
    Archive, Damage, Error, Result,
    error::split_damage,
    format::{Header, Heartbeat, Mark},
    layout,
};

const DELETING: &str = "deleting";
const DAMAGED: &str = "damaged";
const ACCEPTED: &str = "accepted-";

/// How far past a missing round the search for the end looks. The last is the length of the longest
/// period; beyond that, an index proves that rounds are missing.
const PROBES: [u64; 12] = [2, 3, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 2048];
/// How many rounds in a row may be damaged before a search for a readable one gives up.
pub(crate) const DETOUR: usize = 16;

/// A full copy, and the rounds that followed it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Chain {
    /// Higher for newer chains.
    pub number: u64,
    /// 0 until the full copy is complete.
    pub last_round: u64,
    /// When the first readable round was completed, or 0.
    pub first_ms: u64,
    /// When the last readable round was completed, or 0.
    pub last_ms: u64,
    /// Everything that was acknowledged before this time is in the chain, or in one of its gaps.
    /// 0 until the chain has a cut of every group.
    pub current_ms: u64,
    /// The gaps of the rounds up to this one are accepted.
    pub accepted_through: u64,
    /// The damage that was marked, or that shows at either end.
    pub damaged: Option<String>,
}

/// The chain and the kind of each mark.
pub(crate) struct Marks(pub(crate) Vec<(u64, String)>);

impl Marks {
    fn of(&self, chain: u64) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |mark| mark.0 == chain).map(|mark| mark.1.as_str())
    }

    fn has(&self, chain: u64, kind: &str) -> bool {
        self.of(chain).any(|found| found == kind)
    }
}

impl Archive {
    /// The chains, oldest first, without those that are being deleted. Damage is not an error.
    pub async fn chains(&self) -> Result<Vec<Chain>> {
        let (numbers, marks) = self.list().await?;
        let heartbeat = self.heartbeat().await?;
        let mut chains = Vec::new();
        for number in numbers {
            let last_round = self.last_round(number).await?;
            let accepted = marks.of(number).filter_map(|k| k.strip_prefix(ACCEPTED)?.parse().ok());
            let accepted_through = accepted.max().unwrap_or(0);
            let mut chain = Chain { number, last_round, accepted_through, ..Chain::default() };
            if marks.has(number, DAMAGED) {
                let mark = self.advisory::<Mark>(layout::mark(number, DAMAGED)).await?;
                chain.damaged = Some(mark.map_or_else(|| "it is marked".into(), |mark| mark.note));
            }
            if let Some(first) = self.readable(&mut chain, 1..=last_round).await? {
                chain.first_ms = first.completed_ms;
            }
            if let Some(last) = self.readable(&mut chain, (1..=last_round).rev()).await? {
                let idle = heartbeat.filter(|h| (h.chain, h.round) == (number, last.round));
                chain.last_ms = last.completed_ms;
                chain.current_ms = last.requested_ms.max(idle.map_or(0, |h| h.current_ms));
            }
            chains.push(chain);
        }
        Ok(chains)
    }

    /// The first of these rounds that can be read. Damage on the way is noted in the chain.
    async fn readable(
        &self,
        chain: &mut Chain,
        rounds: impl Iterator<Item = u64>,
    ) -> Result<Option<Header>> {
        for round in rounds.take(DETOUR) {
            match split_damage(self.header(chain.number, round).await)? {
                Ok(header) => return Ok(Some(header)),
                Err(damage) => chain.damaged.get_or_insert_with(|| damage.to_string()),
            };
        }
        Ok(None)
    }

    pub(crate) async fn marks(&self) -> Result<Marks> {
        let parse = |name: &String| {
            let (chain, kind) = name.split_once('.')?;
            Some((chain.parse().ok()?, kind.to_owned()))
        };
        Ok(Marks(self.store.list(layout::MARKS).await?.iter().filter_map(parse).collect()))
    }

    async fn list(&self) -> Result<(Vec<u64>, Marks)> {
        let (marks, names) = futures::try_join!(self.marks(), self.store.list(""))?;
        let mut numbers: Vec<u64> = names.iter().filter_map(|name| name.parse().ok()).collect();
        numbers.retain(|&n| names.contains(&layout::chain(n)) && !marks.has(n, DELETING));
        numbers.sort_unstable();
        Ok((numbers, marks))
    }

    /// The numbers of [`chains`](Self::chains).
    pub(crate) async fn chain_numbers(&self) -> Result<Vec<u64>> {
        Ok(self.list().await?.0)
    }

    /// Fails unless the chain may be read. `round` is for the error.
    pub(crate) async fn check_live(&self, chain: u64, round: u64) -> Result<()> {
        if self.chain_numbers().await?.contains(&chain) {
            return Ok(());
        }
        self.check_present().await?;
        Err(Error::NoSuchRound { chain, round })
    }

    /// The last round that exists or, according to the heartbeat or an index, has existed.
    pub(crate) async fn last_round(&self, chain: u64) -> Result<u64> {
        let heartbeat = self.heartbeat().await?.filter(|heartbeat| heartbeat.chain == chain);
        let mut last = heartbeat.map_or(0, |heartbeat| heartbeat.round);
        loop {
            last = self.last_round_from(chain, last).await?;
            let Ok(header) = split_damage(self.header(chain, last).await)? else { return Ok(last) };
            match split_damage(self.index(chain, header.next_period()).await)? {
                Ok(index) if index.header().round > last => last = index.header().round,
                _ => return Ok(last),
            }
        }
    }

    /// The last round, given one that is known to have existed, or 0. Rounds are dense, so it
    /// needs no listing.
    pub(crate) async fn last_round_from(&self, chain: u64, mut last: u64) -> Result<u64> {
        let exists =
            |round: u64| async move { self.store.exists(&layout::round(chain, round)).await };
        let has_copy =
            |round: u64| async move { self.store.exists(&layout::round_copy(chain, round)).await };
        if last == 0 && !exists(1).await? && !has_copy(1).await? {
            // Either the chain is new and the listing is empty, or its beginning is lost.
            return self.store.highest(&layout::rounds(chain)).await;
        }
        loop {
            let mut step = 1;
            while exists(last + step).await? {
                last += step;
                step *= 2;
            }
            while step > 1 {
                step /= 2;
                if exists(last + step).await? {
                    last += step;
                }
            }
            let found = try_join_all(PROBES.map(|distance| exists(last + distance))).await?;
            match found.iter().rposition(|&exists| exists) {
                Some(probe) => last += PROBES[probe],
                None if has_copy(last + 1).await? => last += 1,
                None => return Ok(last),
            }
        }
    }

    /// Begins the chain that follows `after`, the newest that the caller has seen, or 0. Archivers
    /// that have seen the same chains thus begin the same one.
    pub async fn begin_chain(&self, after: u64) -> Result<u64> {
        self.check_present().await?;
        self.save(&layout::begun(after + 1), &Mark::default()).await?;
        Ok(after + 1)
    }

    /// Deletes a chain, provided that a newer one has a round. If this is interrupted, the chain
    /// is hidden, and [`finish_deletions`](Self::finish_deletions) removes the rest.
    /// Returns false, and deletes nothing, if the chain is [pinned](Self::pin).
    pub async fn delete_chain(&self, chain: u64) -> Result<bool> {
        let mut is_replaced = false;
        for newer in self.chain_numbers().await? {
            is_replaced |= newer > chain && self.store.exists(&layout::round(newer, 1)).await?;
        }
        if !is_replaced {
            let problem = format!("chain {chain} can't be deleted before a newer one is complete");
            return Err(Error::BadOption { problem });
        }
        if self.is_pinned(chain).await? {
            return Ok(false);
        }
        self.save(&layout::mark(chain, DELETING), &Mark::default()).await?;
        // A restore also writes its mark before it looks for ours, so at least one sees the other.
        if self.is_pinned(chain).await? {
            self.store.delete(&layout::mark(chain, DELETING)).await?;
            return Ok(false);
        }
        self.finish_deletions().await.map(|()| true)
    }

    /// Completes the deletions that were interrupted.
    pub async fn finish_deletions(&self) -> Result<()> {
        let Marks(marks) = self.marks().await?;
        for (chain, kind) in &marks {
            if kind != DELETING {
                continue;
            }
            self.store.delete_folder(&layout::rounds(*chain)).await?;
            self.store.delete_folder(&layout::chain(*chain)).await?;
            for (marked, kind) in &marks {
                if marked == chain && kind != DELETING {
                    self.store.delete(&layout::mark(*chain, kind)).await?;
                }
            }
            self.store.delete(&layout::mark(*chain, DELETING)).await?;
        }
        Ok(())
    }

    /// Records that an operator has seen the gaps up to a round.
    pub async fn accept_gaps(&self, chain: u64, through_round: u64) -> Result<()> {
        let name = layout::mark(chain, &format!("{ACCEPTED}{through_round:012}"));
        self.save(&name, &Mark { round: through_round, note: String::new() }).await
    }

    /// Records damage in [`Chain::damaged`].
    pub async fn mark_damaged(&self, damage: &Damage) -> Result<()> {
        self.check_live(damage.chain, damage.round.unwrap_or(0)).await?;
        let mark = Mark { round: damage.round.unwrap_or(0), note: damage.to_string() };
        self.save(&layout::mark(damage.chain, DAMAGED), &mark).await
    }

    /// Removes the mark of [`mark_damaged`](Self::mark_damaged).
    pub async fn clear_damage(&self, chain: u64) -> Result<()> {
        self.store.delete(&layout::mark(chain, DAMAGED)).await
    }

    /// The last sign of an idle archiver. `None` if there is none, or it is damaged.
    pub async fn heartbeat(&self) -> Result<Option<Heartbeat>> {
        self.advisory(layout::HEARTBEAT.to_owned()).await
    }

    /// The round after which continuous verification resumes.
    pub async fn verified(&self, chain: u64) -> Result<u64> {
        Ok(self.advisory::<Mark>(layout::verified(chain)).await?.map_or(0, |mark| mark.round))
    }

    /// Sets [`verified`](Self::verified).
    pub async fn set_verified(&self, chain: u64, round: u64) -> Result<()> {
        self.check_live(chain, round).await?;
        self.save(&layout::verified(chain), &Mark { round, note: String::new() }).await
    }

    async fn advisory<M: Message + Default + 'static>(&self, name: String) -> Result<Option<M>> {
        Ok(split_damage(self.load(name, 0, None).await)?.ok().map(|loaded| loaded.message))
    }
}
