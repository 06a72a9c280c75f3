//! What a node of a source knows about its contact with each mirror.
//!
//! A runner reports to every node, which takes no Raft entry. A confirmation is a contact too, and
//! reaches all replicas of its group. A cut asks for one if a bound on loss depends on it, or if
//! no runner reports. A group that writes entries anyway also asks
//! from time to time, so that a restarted node knows how long the mirror has been silent. Times are
//! measured on the boot clock.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use quorate_proto::admin::v1::{LinkContact, RunnerStatus};
use quorate_state_machine::{
    mirror::{Contact, Link, LinkName, Role},
    store::ReadView,
    types::{GroupId, TimestampMs},
    view::ViewError,
};

use crate::clock::{BootInstant, Clock};

/// A contact is renewed this many times within a link's limit.
const RENEWALS: u64 = 4;

/// The longest time between two renewals.
const RENEWAL_MS: u64 = 15_000;

/// After its start, a node may apply old confirmations for this long. A wrong wall clock has no
/// effect on later ones.
const REPLAY_MS: u64 = 30_000;

/// A runner reports to a node that has started within this time. Until then, an old contact is no
/// sign of silence.
const FIRST_REPORT_MS: u64 = 5000;

/// A group, and the generation of one of its links.
pub type SourceId = (GroupId, u64);

/// The contacts of all links of a node.
pub struct Contacts {
    clock: Arc<dyn Clock>,
    started: BootInstant,
    links: Mutex<BTreeMap<SourceId, Watched>>,
}

struct Watched {
    since: BootInstant,
    heard: Option<BootInstant>,
    token_expires_ms: u64,
    stored: Option<Stored>,
    lag: Option<Lag>,
}

/// How far the mirror was behind at the runner's last report.
struct Lag {
    link: LinkName,
    ms: u64,
    /// Since when the runner has reported that it can't copy everything.
    failing_since: Option<BootInstant>,
}

impl Watched {
    fn new(since: BootInstant) -> Self {
        Self { since, heard: None, token_expires_ms: 0, stored: None, lag: None }
    }
}

/// The group's row about the contact, with its age when this node first saw it.
struct Stored {
    contact: Contact,
    seen: BootInstant,
    age_ms: u64,
}

impl Contacts {
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { started: clock.boot(), clock, links: Mutex::default() }
    }

    /// Notes a runner's report that it reaches the mirror, whose oldest cut is `cut_age_ms` old.
    pub fn report(&self, group: GroupId, link: &Link, runner: &RunnerStatus, cut_age_ms: u64) {
        let source = (group, link.generation);
        let now = self.clock.boot();
        let mut links = self.links.lock();
        let watched = links.entry(source).or_insert_with(|| Watched::new(now));
        watched.heard = Some(now);
        watched.token_expires_ms = runner.token_expires_ms;
        // A run that leaves out some logs or groups of the mirror still completes its cuts.
        let failed_before = watched.lag.as_ref().and_then(|lag| lag.failing_since);
        let failing_since = (!runner.problem.is_empty()).then(|| failed_before.unwrap_or(now));
        let failing_ms = failing_since.map_or(0, |since| now.since(since).as_millis() as u64);
        let ms = cut_age_ms.max(failing_ms);
        watched.lag = Some(Lag { link: link.key.name.clone(), ms, failing_since });
    }

    /// How far the mirror of a link may have been behind at the last report of a runner. That covers
    /// all groups of this site, also those that are down.
    #[must_use]
    pub fn reported_lag_ms(&self, link: &str) -> Option<u64> {
        let links = self.links.lock();
        let lags = links.values().filter_map(|watched| watched.lag.as_ref());
        lags.filter(|lag| lag.link.as_str() == link).map(|lag| lag.ms).max()
    }

    /// Forgets the links and groups that have left this node.
    pub fn keep_only(&self, present: &[SourceId]) {
        self.links.lock().retain(|source, _| present.contains(source));
    }

    /// The contact of a link in `view`. `None` at a copy.
    ///
    /// # Errors
    /// The state can't be read.
    pub fn of(
        &self,
        group: GroupId,
        view: &ReadView,
        link: &Link,
    ) -> Result<Option<LinkContact>, ViewError> {
        if link.role != Role::Source {
            return Ok(None);
        }
        let row = view.contact(&link.key)?;
        let mut links = self.links.lock();
        let now = self.clock.boot();
        let ms_since = |earlier: BootInstant| now.since(earlier).as_millis() as u64;
        let source = (group, link.generation);
        let is_new = !links.contains_key(&source);
        let watched = links.entry(source).or_insert_with(|| Watched::new(now));
        let age_in_view = |contact: Contact| view.moment().ms_since(contact.at);
        if watched.stored.as_ref().map(|stored| stored.contact) != row {
            watched.stored = None;
            if let Some(contact) = row {
                // Only the wall clock knows the age of what a starting replica finds or replays.
                let by_wall_ms = view.age_at(contact.at, TimestampMs(self.clock.wall_ms()));
                let uptime_ms = ms_since(self.started);
                let is_replayed = uptime_ms < by_wall_ms.min(REPLAY_MS) && watched.heard.is_none();
                let is_old = is_new || is_replayed;
                let age_ms = if is_old { by_wall_ms } else { age_in_view(contact) };
                watched.stored = Some(Stored { contact, seen: now, age_ms });
                if !is_old && contact.confirmed_in.is_some() {
                    watched.heard = Some(now);
                }
            }
        }
        let bound = watched.stored.as_ref().filter(|_| link.limits.max_loss_ms > 0);
        let confirmed_ms = bound.map(|stored| {
            stored.age_ms.saturating_add(ms_since(stored.seen)).max(age_in_view(stored.contact))
        });
        let was_confirmed = bound.is_some_and(|stored| stored.contact.confirmed_in.is_some());
        // Without a bound, an idle group renews no contact, so only a missed renewal shows silence.
        let missed = watched.stored.as_ref().filter(|stored| {
            stored.contact.confirmed_in.is_some()
                && ms_since(watched.since) >= FIRST_REPORT_MS
                && is_outdated(view, link, stored.contact)
        });
        let missed_ms = missed.map(|stored| stored.age_ms.saturating_add(ms_since(stored.seen)));
        let recorded_ms = confirmed_ms.filter(|_| was_confirmed).or(missed_ms);
        let silent_ms = watched.heard.map(ms_since).or(recorded_ms);
        Ok(Some(LinkContact {
            silent_ms: silent_ms.unwrap_or_else(|| ms_since(watched.since)),
            none_yet: silent_ms.is_none(),
            confirmed_ms,
            token_expires_ms: watched.token_expires_ms,
        }))
    }

    /// Whether a cut of `view` should be confirmed although no append waits for that.
    ///
    /// # Errors
    /// The state can't be read.
    pub fn is_due(&self, group: GroupId, view: &ReadView, link: &Link) -> Result<bool, ViewError> {
        let Some(contact) = self.of(group, view, link)? else { return Ok(false) };
        let is_silent = contact.silent_ms >= period_ms(link.limits.max_age_ms);
        if is_silent {
            return Ok(true);
        }
        if link.limits.max_loss_ms == 0 {
            let recorded = view.contact(&link.key)?;
            return Ok(recorded.is_none_or(|recorded| is_outdated(view, link, recorded)));
        }
        // A contact from an earlier term is only as good as the new leader's wall clock.
        let term = view.applied().unwrap_or_default().term;
        Ok(view.contact(&link.key)?.is_none_or(|stored| stored.term != term)
            || contact.confirmed_ms >= Some(period_ms(link.limits.max_loss_ms)))
    }
}

/// The time between two renewals of a contact that must stay within `limit_ms`. 0 is no limit.
fn period_ms(limit_ms: u64) -> u64 {
    match limit_ms {
        0 => RENEWAL_MS,
        _ => (limit_ms / RENEWALS).min(RENEWAL_MS),
    }
}

/// Whether the group's latest entry is so much later than the contact that it needs a renewal.
fn is_outdated(view: &ReadView, link: &Link, contact: Contact) -> bool {
    let applied = view.applied().unwrap_or_default().index;
    // The entry of a slow confirmation must not ask for the next one.
    let has_later_entries = contact.confirmed_in < Some(applied);
    has_later_entries && view.moment().ms_since(contact.at) >= period_ms(link.limits.max_age_ms)
}
