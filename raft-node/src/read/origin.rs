//! What a node can prove about the age of its copies of another site's logs.
//!
//! A ticket names a moment on this node's boot clock. A mirror's runner takes one, then asks the source for cuts, copies
//! them, and returns the ticket with the age that the source reported. Everything that the writing site acknowledged
//! before the ticket's moment, less that age, is then at or below an entry of each group here. That is a
//! [`Proof`] like those of probes, and no clock of another machine is compared with this one.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use quorate_proto::admin::v1::RunnerStatus;
use quorate_state_machine::{
    planted,
    types::{GroupId, LogIndex, Term},
};
use tokio::sync::watch;

use super::proofs::{Proof, Proofs};
use crate::clock::{BootInstant, Clock, SuspendDetector};

/// A runner that works reports several times a second, so an older report is from one that is gone.
const REPORT_COUNTS: Duration = Duration::from_secs(3);

/// A group, and the generation of one of its links.
pub type CopyId = (GroupId, u64);

/// The proofs of all links of a node.
pub struct Origins {
    clock: Arc<dyn Clock>,
    known: Mutex<Known>,
    proven: watch::Sender<()>,
}

struct Known {
    /// Part of every ticket. Another process, or this one after its clock has stood still, has another number.
    series: u64,
    suspensions: SuspendDetector,
    copies: BTreeMap<CopyId, Tracked>,
}

#[derive(Default)]
struct Tracked {
    proofs: Proofs,
    runner: Option<(BootInstant, RunnerStatus)>,
}

impl Origins {
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        let (suspensions, copies) = Default::default();
        let known = Mutex::new(Known { series: rand::random(), suspensions, copies });
        Self { clock, known, proven: watch::Sender::new(()) }
    }

    fn valid(&self) -> MutexGuard<'_, Known> {
        let mut known = self.known.lock();
        if known.suspensions.check(self.clock.clock_offset()) {
            known.series = known.series.wrapping_add(1);
            known.copies.values_mut().for_each(|tracked| tracked.proofs.drop_all());
        }
        known
    }

    /// A ticket for this moment.
    #[must_use]
    pub fn ticket(&self) -> Bytes {
        let series = self.valid().series;
        let micros = self.clock.boot().since(BootInstant::default()).as_micros() as u64;
        [series, micros].map(u64::to_be_bytes).concat().into()
    }

    /// Takes a runner's proof that `ticket`'s round is at or below `index`. `applied`: the group's last entry here. A
    /// ticket that is not one of this series proves nothing.
    pub fn prove(
        &self,
        copy: CopyId,
        (ticket, source_age): (&[u8], Duration),
        index: LogIndex,
        applied: LogIndex,
    ) {
        let (mut known, now) = (self.valid(), self.clock.boot());
        let Some(micros) = ticket.strip_prefix(&known.series.to_be_bytes()) else { return };
        let Ok(micros) = micros.try_into().map(u64::from_be_bytes) else { return };
        let issued = match planted::is("ticket_after_cut") {
            true => now.since(BootInstant::default()),
            false => Duration::from_micros(micros),
        };
        // A moment before this machine's start can't be expressed, and the nearest one would understate the age.
        let Some(moment) =
            issued.checked_sub(source_age).filter(|_| BootInstant::at(issued) <= now)
        else {
            return;
        };
        let proofs = &mut known.copies.entry(copy).or_default().proofs;
        proofs.confirm(proofs.begin_probe(BootInstant::at(moment)), index, Term(0));
        proofs.prune(applied);
        drop(known);
        self.proven.send_replace(());
    }

    /// Notes that the link's runner is alive; `None`: that it has left.
    pub fn report(&self, copy: CopyId, report: Option<RunnerStatus>) {
        let now = self.clock.boot();
        self.valid().copies.entry(copy).or_default().runner = report.map(|report| (now, report));
    }

    /// Forgets the links of a group that are not copies in one of these generations any more.
    pub fn keep_only(&self, group: GroupId, generations: &[u64]) {
        self.valid()
            .copies
            .retain(|(of, generation), _| *of != group || generations.contains(generation));
    }

    /// The newest proof that holds for a state with the entries up to `applied`.
    #[must_use]
    pub fn proof(&self, copy: CopyId, applied: LogIndex) -> Option<Proof> {
        self.valid().copies.get(&copy)?.proofs.applied(applied)
    }

    /// The age of such a state, as of now. `None`: unknown.
    #[must_use]
    pub fn age(&self, copy: CopyId, applied: LogIndex) -> Option<Duration> {
        self.proof(copy, applied).map(|proof| self.clock.boot().since(proof.sent))
    }

    /// The runner's last report, and how long ago it came.
    #[must_use]
    pub fn runner(&self, copy: CopyId) -> Option<(Duration, RunnerStatus)> {
        let (at, report) = self.valid().copies.get(&copy)?.runner.clone()?;
        Some((self.clock.boot().since(at), report))
    }

    /// Whether a runner has reported within this time, and has no problem.
    #[must_use]
    pub fn has_working_runner(&self, copy: CopyId, within: Duration) -> bool {
        self.runner(copy)
            .is_some_and(|(silent, report)| silent <= within && report.problem.is_empty())
    }

    /// The groups that hold up the runner, such as "group 2 of the source". The text of its problem
    /// is not for readers, because it may name other logs and the source's addresses.
    #[must_use]
    pub fn missing_groups(&self, copy: CopyId) -> Option<String> {
        let (_, report) = self.runner(copy).filter(|(silent, _)| *silent <= REPORT_COUNTS)?;
        let of_source = report.failing_source_groups().map(|groups| groups + " of the source");
        of_source.or_else(|| report.failing_copy_groups().map(|groups| groups + " of the copy"))
    }

    /// Changes with each new proof.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<()> {
        self.proven.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::ManualClock;

    const COPY: CopyId = (GroupId(0), 7);

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn started() -> (Arc<ManualClock>, Origins) {
        let clock = Arc::new(ManualClock::default());
        clock.set_wall_ms(1_700_000_000_000);
        clock.advance(ms(10_000));
        (clock.clone(), Origins::new(clock))
    }

    #[test]
    fn the_age_counts_from_the_ticket_and_includes_that_of_the_source() {
        let (clock, origins) = started();
        let ticket = origins.ticket();
        clock.advance(ms(100));
        origins.prove(COPY, (&ticket, ms(30)), LogIndex(5), LogIndex(4));
        assert_eq!(origins.age(COPY, LogIndex(4)), None, "the round is not applied yet");
        assert_eq!(origins.age(COPY, LogIndex(5)), Some(ms(130)));
        assert_eq!(origins.age((GroupId(0), 8), LogIndex(5)), None, "another generation");
        clock.advance(ms(1000));
        assert_eq!(origins.age(COPY, LogIndex(9)), Some(ms(1130)), "it grows without a runner");
        origins.keep_only(GroupId(0), &[8]);
        assert_eq!(origins.age(COPY, LogIndex(9)), None);
    }

    #[test]
    fn foreign_damaged_and_future_tickets_prove_nothing() {
        let (clock, origins) = started();
        let ticket = origins.ticket();
        let future = [&ticket[..8], &u64::MAX.to_be_bytes()[..]].concat();
        let foreign = Origins::new(clock).ticket();
        for wrong in [&[][..], &ticket[..12], &future, &foreign] {
            origins.prove(COPY, (wrong, ms(0)), LogIndex(1), LogIndex(1));
        }
        origins.prove(COPY, (&ticket, ms(u64::MAX)), LogIndex(1), LogIndex(1));
        assert_eq!(origins.age(COPY, LogIndex(1)), None);
    }

    #[test]
    fn a_suspension_ends_proofs_and_tickets() {
        let (clock, origins) = started();
        let ticket = origins.ticket();
        origins.prove(COPY, (&ticket, ms(0)), LogIndex(1), LogIndex(1));
        assert_eq!(origins.age(COPY, LogIndex(1)), Some(ms(0)));
        clock.set_wall_ms(clock.wall_ms() + 60_000);
        origins.prove(COPY, (&ticket, ms(0)), LogIndex(1), LogIndex(1));
        assert_eq!(origins.age(COPY, LogIndex(1)), None);
    }
}
