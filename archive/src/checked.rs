//! What is known about whether a chain can be read back.

use crate::{Archive, Damage, Point, Result, error::split_damage, format::Verification, layout};

impl Archive {
    /// The chain's last complete verification, and the failure since then. All is empty if there is
    /// no readable record of either.
    pub async fn verification(&self, chain: u64) -> Result<Verification> {
        let loaded = self.load::<Verification>(layout::checked(chain), chain, None).await;
        Ok(split_damage(loaded)?.map(|loaded| loaded.message).unwrap_or_default())
    }

    /// Records that all rounds up to this one were read back without damage.
    pub async fn record_verification(
        &self,
        chain: u64,
        round: u64,
        completed_ms: u64,
    ) -> Result<()> {
        self.check_live(chain, round).await?;
        let verification = Verification { round, completed_ms, failure: String::new() };
        self.save(&layout::checked(chain), &verification).await
    }

    /// Records why the chain can't be read back. An empty text ends the failure.
    pub async fn record_failed_verification(&self, chain: u64, why: &str) -> Result<()> {
        let last = self.verification(chain).await?;
        self.check_live(chain, last.round).await?;
        self.save(&layout::checked(chain), &Verification { failure: why.to_owned(), ..last }).await
    }

    /// Reads one byte of the oldest data that is easy to find in a point's chain. A bucket's rules
    /// expire old objects first, or move them to cold storage.
    pub async fn probe(&self, point: &Point) -> Result<()> {
        let chain = point.header().chain;
        let first_period = match point.header().period {
            0 | 1 => None,
            _ => split_damage(self.index(chain, 1).await)?.ok(),
        };
        let periods = first_period.iter().chain([point]);
        let blocks = periods.flat_map(|period| period.blocks.values().flatten());
        let Some(oldest) = blocks.min_by_key(|block| block.round) else { return Ok(()) };
        let name = layout::data(chain, &oldest.object_sha256);
        if self.store.get_range(&name, 0..1).await?.is_some() {
            return Ok(());
        }
        self.check_live(chain, oldest.round).await?;
        Err(Damage::new(name, Damage::MISSING, chain, Some(oldest.round)).into())
    }
}
