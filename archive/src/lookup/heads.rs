//! The last round of each chain, kept up to date on demand.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

use crate::{Archive, Damage, Point, Result, error::split_damage, history::Indexes};

/// Bounds how long a deleted chain is still offered.
const MAX_AGE: Duration = Duration::from_secs(60);
/// Beyond this many rounds, starting from an index is faster than catching up.
const MAX_CATCH_UP: u64 = 256;

/// What was known at one time.
#[derive(Default)]
pub(super) struct Snapshot {
    /// The last readable state of each chain that has one, newest chain first.
    pub(super) points: Vec<Arc<Point>>,
    /// Damage that hides rounds, so that a negative answer could be wrong.
    pub(super) damage: Option<Damage>,
}

#[derive(Default)]
pub(super) struct Heads {
    /// With the time at which its refresh began.
    latest: Mutex<Option<(Instant, Arc<Snapshot>)>>,
    refreshing: tokio::sync::Mutex<()>,
}

impl Heads {
    pub(super) fn recent(&self) -> Option<Arc<Snapshot>> {
        let (time, snapshot) = self.latest.lock().clone()?;
        (time.elapsed() < MAX_AGE).then_some(snapshot)
    }

    /// A snapshot that is newer than this call. Simultaneous calls share one refresh.
    pub(super) async fn refresh(&self, archive: &Archive) -> Result<Arc<Snapshot>> {
        let asked = Instant::now();
        let _turn = self.refreshing.lock().await;
        let old = match self.latest.lock().clone() {
            Some((time, snapshot)) if time > asked => return Ok(snapshot),
            latest => latest.map(|(_, snapshot)| snapshot).unwrap_or_default(),
        };
        let (began, mut new) = (Instant::now(), Snapshot::default());
        // An unmounted folder must not look like an archive whose chains have expired.
        let (mut chains, ()) =
            futures::try_join!(archive.chain_numbers(), archive.check_present())?;
        while let Some(chain) = chains.pop() {
            let known = old.points.iter().find(|point| point.header().chain == chain).cloned();
            new.add(archive, chain, known).await?;
        }
        let new = Arc::new(new);
        *self.latest.lock() = Some((began, new.clone()));
        Ok(new)
    }
}

impl Snapshot {
    async fn add(
        &mut self,
        archive: &Archive,
        chain: u64,
        known: Option<Arc<Point>>,
    ) -> Result<()> {
        let known_round = known.as_ref().map_or(0, |point| point.header().round);
        let mut last = archive.last_round_from(chain, known_round).await?;
        while last > known_round {
            let point = match &known {
                Some(known) if last - known_round <= MAX_CATCH_UP && self.damage.is_none() => {
                    let mut point = Point::clone(known);
                    archive.replay(&mut point, last, Indexes::Leave).await.map(|()| point)
                }
                _ => archive.load_point(chain, last, Indexes::Leave).await,
            };
            match split_damage(point)? {
                Ok(point) => {
                    self.points.push(Arc::new(point));
                    return Ok(());
                }
                Err(damage) => {
                    last = damage.round.unwrap_or(last).min(last) - 1;
                    self.damage.get_or_insert(damage);
                }
            }
        }
        self.points.extend(known);
        Ok(())
    }
}
