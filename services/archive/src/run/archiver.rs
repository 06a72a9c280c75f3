//! The state that the parts of the archiver share.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use quorate_archive::{Archive, Chain, Damage, Fingerprint, Point};
use quorate_client::{Client, GetAccessResponse};
use quorate_kit::{options::Global, output::Output, service::Service};
use tokio::sync::{Notify, watch};

use super::{
    clock::Clock,
    holds::Holds,
    left_out::lacking_groups,
    problem::{Problem, Trouble, warn},
    report::Exposure,
    timing::Timing,
};
use crate::{args::RunArgs, chains};

pub struct Archiver {
    /// With the archive's patterns, which may have been extended to whole topics.
    pub args: RunArgs,
    pub timing: Timing,
    pub global: Global,
    pub output: Output,
    pub service: Service,
    pub archive: Archive,
    /// Of the store, at the start.
    pub fingerprint: Fingerprint,
    /// Of the holding cursors and the report.
    pub name: String,
    /// For everything but batches.
    pub client: Client,
    pub clock: Clock,
    /// The size of the logs at the start.
    pub bytes_at_start: u64,
    /// The time between the archive's last round and the start.
    pub downtime: Duration,

    /// The last listing, with the rounds and the damage since then.
    pub chains: watch::Sender<Vec<Chain>>,
    /// For each chain, the round of each unintended gap, in ascending order.
    pub gaps: RefCell<BTreeMap<u64, Vec<u64>>>,
    pub exposure: Cell<Exposure>,
    /// The groups that the last round lacked.
    pub missing_groups: RefCell<Vec<u32>>,
    /// The logs of other groups that it lacked, because of batches without an intact copy.
    pub unreadable_logs: RefCell<Vec<String>>,
    /// The groups of which the archive lacks logs for either reason, also after an earlier run.
    pub lacking_groups: RefCell<Vec<u32>>,
    pub holds: RefCell<Holds>,
    pub principals: RefCell<Option<GetAccessResponse>>,
    /// The last chain that lacks records which a log has gained before its start, or 0.
    pub outgrown_chain: Cell<u64>,
    /// Verification keeps failing.
    pub unverified: Cell<bool>,
    /// The chains whose damage the store has shown. `archive verify` may acquit them.
    pub marked: RefCell<BTreeSet<u64>>,
    pub holds_changed: Notify,
    pub damage_found: Notify,
    /// The topics that are archived in part.
    pub partial_topics: RefCell<BTreeSet<String>>,
    /// The patterns have to change, so the archiver starts over.
    pub outdated: Notify,
}

impl Archiver {
    pub fn chains(&self) -> Vec<Chain> {
        self.chains.borrow().clone()
    }

    /// The chains that get rounds.
    pub fn written(&self) -> Vec<u64> {
        let mut written = chains::written(&self.chains.borrow());
        written.retain(|chain| !self.archive.manifest().is_closed(*chain));
        written
    }

    pub fn trouble(&self, step: &'static str) -> Trouble {
        Trouble::new(self.service.step(), self.output, step, self.timing.max_backoff)
    }

    /// For a step that the operator may have left without its permission on purpose.
    pub fn optional_trouble(&self, step: &'static str) -> Trouble {
        Trouble::new(self.service.optional_step(), self.output, step, self.timing.max_backoff)
    }

    /// Notes a round that is in the store.
    pub fn reached(&self, number: u64, point: &Point) {
        let header = point.header();
        self.change_chain(number, |chain| {
            if chain.last_round == 0 && header.round > 0 {
                chain.first_ms = header.completed_ms;
            }
            chain.current_ms = chain.current_ms.max(header.requested_ms);
            chain.last_round = chain.last_round.max(header.round);
        });
        if header.round > 0 {
            self.lacking_groups.replace(lacking_groups(point));
        }
        let mut gaps = self.gaps.borrow_mut();
        let rounds = gaps.entry(number).or_default();
        let new = point.gaps().iter().filter(|gap| !gap.is_intended()).skip(rounds.len());
        rounds.extend(new.map(|gap| gap.round));
    }

    /// The number of gaps that nobody has accepted.
    pub fn open_gaps(&self) -> u64 {
        let gaps = self.gaps.borrow();
        let open = |chain: &Chain| {
            let rounds = gaps.get(&chain.number).map_or(&[][..], Vec::as_slice);
            rounds.len() - rounds.partition_point(|round| *round <= chain.accepted_through)
        };
        self.chains.borrow().iter().map(open).sum::<usize>() as u64
    }

    /// Ends the use of a chain, here and for later archivers.
    pub async fn condemn(&self, damage: &Damage) -> Result<(), Problem> {
        warn(self.output, &format!("chain {} is damaged: {damage}", damage.chain));
        self.change_chain(damage.chain, |chain| chain.damaged = Some(damage.to_string()));
        self.damage_found.notify_one();
        self.archive.mark_damaged(damage).await?;
        self.marked.borrow_mut().insert(damage.chain);
        Ok(())
    }

    pub fn forget_chain(&self, number: u64) {
        self.chains.send_modify(|chains| chains.retain(|chain| chain.number != number));
        self.gaps.borrow_mut().remove(&number);
    }

    fn change_chain(&self, number: u64, change: impl FnOnce(&mut Chain)) {
        self.chains.send_modify(|chains| {
            if let Some(chain) = chains.iter_mut().find(|chain| chain.number == number) {
                change(chain);
            }
        });
    }
}
