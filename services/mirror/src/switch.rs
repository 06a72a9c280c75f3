//! The planned switch: catch up, drain Kafka's transactions, seal the source, copy the rest, and open the copy.
//!
//! Terms only rise, so a seal can't be taken back. To *lift* it for an unfinished transaction, the copy is sealed in
//! the next term without having been opened, and an ordinary switch leads back to the old source.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::future::join;
use quorate_client::copy::{Change, LinkNotice, LinkRole, LinkStatus, OpenLink};
use tokio::time::Instant;

use crate::{
    Error, Event, Mirror, Result, Transactions,
    drain::{Drain, name_ids},
    links::limits_of,
    run::Run,
    site::{Site, is_copy, is_sealed},
};

/// The source is sealed once catching up takes less than this, or after so many rounds. Writers then pause for about as
/// long as another round takes.
const QUICK: Duration = Duration::from_millis(500);
const ROUNDS: usize = 5;

/// A runner that starts at the same moment may take the run back. It yields when it is superseded.
const ATTEMPTS: usize = 3;

/// How often a switch seals the source and finds unfinished transactions, before it gives up.
const SEALS: usize = 3;

/// The result of a switch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Switched {
    pub term: u64,
    /// How long this call left the logs without a writing site. `None`: the site was the source already.
    pub paused: Option<Duration>,
    /// An interrupted switch had sealed the source, so the writers have paused for longer than `paused`.
    pub resumed: bool,
    /// `None`: the site was the source already.
    pub transactions: Option<Transactions>,
}

/// The source is sealed, and the copy has its final cuts.
struct Sealed {
    began: Instant,
    epoch_floor: u64,
    /// `None`: they were not checked.
    transactions: Option<Transactions>,
}

/// How an attempt has ended.
enum Attempt {
    Switched(Switched),
    /// The copy was not opened, because the transactions of these ids need the source.
    Blocked {
        copy: Box<Site>,
        ids: BTreeSet<String>,
        began: Instant,
        resumed: bool,
    },
}

impl Mirror {
    /// Makes `here` the source, without loss. It needs no runner, and takes over from one.
    ///
    /// # Errors
    /// [`Error::Transactions`] if Kafka's transactions don't end within the timeout of the other site's client.
    pub async fn switch(&self) -> Result<Switched> {
        self.switch_noting(&AtomicBool::new(false), false).await
    }

    /// Like [`Self::switch`]. `sealing` is set while it may have stopped writers. If it `insists`, unfinished
    /// transactions only delay it.
    pub(crate) async fn switch_noting(
        &self,
        sealing: &AtomicBool,
        insists: bool,
    ) -> Result<Switched> {
        let drain = Drain::new(self, insists);
        let switched = tokio::select! {
            biased;
            switched = Box::pin(self.switch_draining(sealing, &drain)) => switched,
            never = drain.keep_renewing() => match never {},
        };
        if switched.is_ok() {
            drain.end(&self.here).await;
        } else if !sealing.load(Ordering::Relaxed) {
            drain.end(&self.other).await;
        }
        switched
    }

    async fn switch_draining(&self, sealing: &AtomicBool, drain: &Drain<'_>) -> Result<Switched> {
        let mut earlier_pauses = Duration::ZERO;
        let mut was_resumed = false;
        let mut unfinished = String::new();
        for _ in 0..SEALS {
            match Box::pin(self.attempt(sealing, Some(drain))).await? {
                Attempt::Switched(mut switched) => {
                    switched.paused = switched.paused.map(|paused| paused + earlier_pauses);
                    switched.resumed |= was_resumed;
                    return Ok(switched);
                }
                Attempt::Blocked { copy, ids, began, resumed } => {
                    unfinished = name_ids(&ids);
                    Box::pin(self.lift_seal(&copy)).await?;
                    sealing.store(false, Ordering::Relaxed);
                    earlier_pauses += began.elapsed();
                    was_resumed |= resumed;
                    self.emit(Event::Draining(format!(
                        "lifted the seal, so that the Kafka transactions of {unfinished} can end"
                    )));
                }
            }
        }
        Err(Error::Transactions(format!(
            "Kafka transactions were unfinished after each of {SEALS} seals, last those of {unfinished}. \
             Refusing new ones needs the permission append:_kafka/*"
        )))
    }

    /// Makes the other site the source again. `copy` has its final cuts.
    async fn lift_seal(&self, copy: &Site) -> Result<()> {
        let term = copy.term() + 2;
        copy.change(Change::Seal(term), |row| row.term < term).await?;
        // Another command may have opened the copy meanwhile, so the way back copies too.
        let back = Self {
            here: self.other.clone(),
            other: self.here.clone(),
            listener: Arc::new(drop::<Event>),
            ..self.clone()
        };
        back.attempt(&AtomicBool::new(true), None).await.map(drop)
    }

    async fn attempt(&self, sealing: &AtomicBool, drain: Option<&Drain<'_>>) -> Result<Attempt> {
        let mut left = ATTEMPTS;
        loop {
            left -= 1;
            match self.try_switch(sealing, drain).await {
                Err(error) if error.is_outdated() && left > 0 => {}
                result => return result,
            }
        }
    }

    /// Both sites. If a lift has sealed only some groups of the copy, it seals the others first.
    async fn sites_for_switch(&self) -> Result<(Site, Site)> {
        let (here, other) = self.sites(true).await?;
        for (copy, source) in [(&here, &other), (&other, &here)] {
            let term = source.term();
            let is_half_sealed = source.is_all(LinkRole::Copy)
                && copy.rows.iter().any(|row| is_sealed(row, term))
                && copy.rows.iter().any(|row| is_copy(row) && row.term + 1 == term);
            if is_half_sealed {
                copy.change(Change::Seal(term + 1), |row| row.term <= term).await?;
                return self.sites(true).await;
            }
        }
        Ok((here, other))
    }

    async fn try_switch(&self, sealing: &AtomicBool, drain: Option<&Drain<'_>>) -> Result<Attempt> {
        let (new, old) = self.sites_for_switch().await?;
        if new.is_forced() || old.is_forced() {
            return Err(Error::State(format!(
                "a site of link {:?} was promoted by force; let the other one rejoin first",
                self.name
            )));
        }
        if new.is_all(LinkRole::Source) && new.feeds(&old) {
            let done =
                Switched { term: new.term(), paused: None, resumed: false, transactions: None };
            return Ok(Attempt::Switched(done));
        }
        if let Some(link) = old.neighbour(LinkRole::Copy, &old.rows[0].patterns) {
            return Err(Error::State(format!(
                "the other site is a mirror too, through link {link:?}. Nothing was changed; switch \
                 that link there first"
            )));
        }
        let term = new.rows.iter().map(|row| row.term).min().unwrap_or_default();
        let opened = |row: &LinkStatus| !is_copy(row) && row.term == term + 1;
        let resumed = old.rows.iter().any(|row| is_sealed(row, term));
        let Sealed { began, epoch_floor, mut transactions } = if old.feeds(&new) {
            new.check_permissions()?;
            // The limits may have been set at the source alone.
            let limits = limits_of(&old.rows[0]);
            new.change(Change::SetLimits(limits), |row| limits_of(row) != limits).await?;
            let suspended_ms = old.rows[0].suspended_max_loss_ms();
            let differs =
                |row: &LinkStatus| row.suspended_max_loss_ms.is_some_and(|ms| ms != suspended_ms);
            new.change(Change::SuspendMaxLossMs(suspended_ms), differs).await?;
            let run = Run::start(self, &old, &new, "mirror switch").await?;
            let sealed = tokio::select! {
                biased;
                sealed = self.seal_and_copy(&run, &old, &new, sealing, drain) => sealed,
                error = run.work() => Err(error),
            };
            if sealed.is_err() {
                run.leave().await;
            }
            sealed?
        } else if old.rows.iter().all(|row| is_sealed(row, term))
            && new.rows.iter().all(|row| opened(row) || is_copy(row) && row.term == term)
        {
            // A group is open only after the final cuts of all groups were copied.
            let ends = old.list().await?.ends;
            let epoch_floor = ends.iter().map(|end| end.epoch_floor).max().unwrap_or_default();
            Sealed { began: Instant::now(), epoch_floor, transactions: None }
        } else {
            return Err(Error::State(format!(
                "a switch of link {:?} to the other site was interrupted, or the lifting of its seal \
                 was; run the switch at the other site first",
                self.name
            )));
        };
        if drain.is_some_and(|drain| !drain.is_optional)
            && let Some(Transactions::Unfinished(ids)) = transactions
        {
            return Ok(Attempt::Blocked { copy: Box::new(new), ids, began, resumed });
        }
        new.change(Change::Open(OpenLink { term: term + 1, epoch_floor }), is_copy).await?;
        if self.faults.has("open_before_seal") {
            self.seal(&old, term + 1).await?;
        }
        let paused = Some(began.elapsed());
        if let Some(drain) = drain
            && matches!(transactions, None | Some(Transactions::Ended))
        {
            let latest = drain.check_after_move().await;
            if transactions.is_none() || matches!(latest, Transactions::Unfinished(_)) {
                transactions = Some(latest);
            }
        }
        Ok(Attempt::Switched(Switched { term: term + 1, paused, resumed, transactions }))
    }

    /// Seals the source, and waits for its final cuts.
    async fn seal_and_copy(
        &self,
        run: &Run<'_>,
        old: &Site,
        new: &Site,
        sealing: &AtomicBool,
        drain: Option<&Drain<'_>>,
    ) -> Result<Sealed> {
        for _ in 0..ROUNDS {
            let began = Instant::now();
            run.catch_up().await?;
            if began.elapsed() < QUICK {
                break;
            }
        }
        // No commit can finish in a group that an interrupted switch has sealed.
        if let Some(drain) = drain
            && !old.rows.iter().any(is_copy)
        {
            drain.wait(run).await?;
        }
        new.notify(LinkNotice::Switching, |_| true).await?;
        sealing.store(true, Ordering::Relaxed);
        let began = Instant::now();
        if !self.faults.has("open_before_seal") {
            // Of two switches over different links of one source, group 0 lets only one pass. Otherwise each could
            // seal some groups, and neither could ever end.
            let term = new.term() + 1;
            old.change(Change::Seal(term), |row| row.group == 0 && row.term < term).await?;
            self.seal(old, term).await?;
        }
        let epoch_floor = run.catch_up().await?;
        let check = async { Some(drain?.check().await) };
        let (copy, transactions) = join(Site::read(&new.client, &self.name, true), check).await;
        // Empty cuts write nothing, so they would not have noticed a runner with an older cut.
        run.check(&copy?.rows)?;
        Ok(Sealed { began, epoch_floor, transactions })
    }
}
