//! Remembers the tokens and client certificates that callers use shortly before their expiry, or after it.
//!
//! The node keeps this in memory, for its own callers. A call costs one atomic read: each token and each
//! connection gets here at most once a second ([`is_time_to_note`]).

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use parking_lot::Mutex;
use quorate_state_machine::access::PrincipalName;
use quorate_tls::presented::{self, LONGEST_WARNING, Presented, Validity};

use crate::alarms::credentials::{Credential, Expiring};

const HOUR_MS: u64 = 3_600_000;

/// How long a credential counts as in use after its last call. This covers a daily job.
const IN_USE_MS: u64 = 25 * HOUR_MS;

/// How long an expired credential counts as presented. Programs retry more often.
const PRESENTED_MS: u64 = 30_000;

/// The time that programs get to switch to a new credential. An old one that is still used after that
/// belongs to a program that was forgotten, so the new one's calls don't end its alarm.
const ROLLOUT_MS: u64 = HOUR_MS;

/// A replaced credential has had no call for this long. Streams and gateways are checked more often.
const QUIET_MS: u64 = 10_000;

/// Most credentials that are remembered: those that expire first.
const MAX_WATCHED: usize = 256;

/// Whether a second has passed since `noted_ms`, which is then updated.
pub(super) fn is_time_to_note(noted_ms: &AtomicU64, now_ms: u64) -> bool {
    let is_time = now_ms.abs_diff(noted_ms.load(Ordering::Relaxed)) >= 1000;
    if is_time {
        noted_ms.store(now_ms, Ordering::Relaxed);
    }
    is_time
}

/// When a credential is valid, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lifetime {
    /// `None`: it is not known, and counts as long ago.
    pub starts_ms: Option<u64>,
    pub ends_ms: u64,
}

impl Lifetime {
    fn of(validity: Validity) -> Self {
        Self { starts_ms: Some(validity.not_before * 1000), ends_ms: validity.not_after * 1000 }
    }

    fn length(self) -> Option<Duration> {
        self.starts_ms
            .map(|starts_ms| Duration::from_millis(self.ends_ms.saturating_sub(starts_ms)))
    }

    fn warning(self) -> Duration {
        self.length().map_or(LONGEST_WARNING, presented::warning)
    }

    pub(super) fn warns_from_ms(self) -> u64 {
        self.ends_ms.saturating_sub(self.warning().as_millis() as u64)
    }

    pub(super) fn is_short(self) -> bool {
        self.warning() < LONGEST_WARNING
    }
}

/// A use of a credential.
#[derive(Clone, Debug)]
pub(super) struct Use {
    pub principal: PrincipalName,
    pub credential: Credential,
    pub own: Lifetime,
    /// Of a certificate's issuer that expires first.
    pub issuer: Option<Lifetime>,
    /// It was refused, because it has expired.
    pub is_refused: bool,
    /// The certificate only admits the connection, and a token authenticates its calls.
    pub is_for_machine: bool,
    pub at_ms: u64,
}

impl Use {
    pub(super) fn of_token(
        principal: &PrincipalName,
        hash: [u8; 32],
        lifetime: Lifetime,
        at_ms: u64,
    ) -> Self {
        Self {
            principal: principal.clone(),
            credential: Credential::Token(hash),
            own: lifetime,
            issuer: None,
            is_refused: lifetime.ends_ms <= at_ms,
            is_for_machine: false,
            at_ms,
        }
    }

    pub(super) fn of_certificate(
        principal: &PrincipalName,
        certificate: &Presented,
        at_ms: u64,
    ) -> Self {
        Self {
            principal: principal.clone(),
            credential: Credential::Certificate(certificate.id),
            own: Lifetime::of(certificate.validity()),
            issuer: Some(Lifetime::of(certificate.issuer)),
            is_refused: false,
            is_for_machine: false,
            at_ms,
        }
    }

    /// The earliest expiry that is to be announced by now.
    fn expiring(&self, now_ms: u64) -> Option<Expiring> {
        let lifetimes = [(self.own, false)].into_iter().chain(self.issuer.map(|it| (it, true)));
        let due = lifetimes.filter(|(lifetime, _)| lifetime.warns_from_ms() <= now_ms);
        let (lifetime, is_issuer) = due.min_by_key(|(lifetime, _)| lifetime.ends_ms)?;
        Some(Expiring {
            principal: self.principal.clone(),
            credential: self.credential,
            is_issuer,
            is_refused: self.is_refused,
            ends_ms: lifetime.ends_ms,
            left: Duration::from_millis(lifetime.ends_ms.saturating_sub(now_ms)),
            lifetime: lifetime.length(),
        })
    }

    fn is_recent(&self, now_ms: u64) -> bool {
        let age_ms = now_ms.abs_diff(self.at_ms);
        match self.is_refused {
            true => age_ms < PRESENTED_MS,
            false => age_ms < IN_USE_MS && now_ms < self.own.ends_ms,
        }
    }

    fn is_replaced_by(&self, new: &Self) -> bool {
        let rollout_ends_ms =
            new.own.starts_ms.map_or(u64::MAX, |ms| ms.saturating_add(ROLLOUT_MS));
        new.principal == self.principal
            && new.credential.kind() == self.credential.kind()
            && !new.is_refused
            && new.own.ends_ms > self.own.ends_ms
            && self.at_ms <= rollout_ends_ms
            && new.at_ms.saturating_sub(self.at_ms) >= QUIET_MS
    }
}

/// The last use of each credential whose expiry is to be announced.
#[derive(Default)]
pub(super) struct Uses(Mutex<Vec<Use>>);

impl Uses {
    pub(super) fn note(&self, new: Use) {
        let mut watched = self.0.lock();
        watched.retain(|old| !old.is_replaced_by(&new));
        let is_same =
            |old: &Use| old.credential == new.credential && old.principal == new.principal;
        if let Some(old) =
            watched.iter_mut().find(|old| is_same(old) && old.is_refused == new.is_refused)
        {
            old.at_ms = new.at_ms;
            return;
        }
        let Some(expiring) = new.expiring(new.at_ms) else { return };
        watched.retain(|old| !is_same(old));
        let at = watched.partition_point(|old| old.own.ends_ms <= new.own.ends_ms);
        if at < MAX_WATCHED {
            watched.insert(at, new);
            watched.truncate(MAX_WATCHED);
            drop(watched);
            tracing::warn!("{}", expiring.sentence());
        }
    }

    /// For a token that the table lacks. Issuing a token removes the principal's expired ones, which
    /// must not end their alarm.
    pub(super) fn note_unknown_token(&self, hash: [u8; 32], now_ms: u64) {
        let is_it = |old: &&mut Use| old.is_refused && old.credential == Credential::Token(hash);
        if let Some(old) = self.0.lock().iter_mut().find(is_it) {
            old.at_ms = now_ms;
        }
    }

    /// What is to be announced, the earliest expiry first. Forgets what is unused or `is_withdrawn`.
    pub(super) fn expiring(
        &self,
        now_ms: u64,
        is_withdrawn: impl Fn(&Use) -> bool,
    ) -> Vec<Expiring> {
        let mut watched = self.0.lock();
        watched.retain(|old| old.is_recent(now_ms) && !is_withdrawn(old));
        let mut found: Vec<_> = watched.iter().filter_map(|old| old.expiring(now_ms)).collect();
        found.sort_by_key(|expiring| expiring.ends_ms);
        found
    }
}

#[cfg(test)]
mod tests {
    use quorate_tls::presented::CertificateId;

    use super::*;

    const DAY_MS: u64 = 24 * HOUR_MS;

    fn name() -> PrincipalName {
        PrincipalName::new("billing").unwrap()
    }

    /// A use of the token that was issued at `starts_ms`.
    fn token(starts_ms: u64, valid_ms: u64, at_ms: u64) -> Use {
        let mut hash = [0; 32];
        hash[..8].copy_from_slice(&starts_ms.to_be_bytes());
        let lifetime = Lifetime { starts_ms: Some(starts_ms), ends_ms: starts_ms + valid_ms };
        Use::of_token(&name(), hash, lifetime, at_ms)
    }

    fn count(uses: &Uses, now_ms: u64) -> usize {
        uses.expiring(now_ms, |_| false).len()
    }

    #[test]
    fn a_token_is_announced_three_weeks_ahead_while_it_is_used() {
        let uses = Uses::default();
        uses.note(token(0, 90 * DAY_MS, 69 * DAY_MS - 1));
        assert_eq!(count(&uses, 69 * DAY_MS), 0);
        uses.note(token(0, 90 * DAY_MS, 69 * DAY_MS));
        assert_eq!(count(&uses, 70 * DAY_MS), 1, "a daily job keeps the alarm raised");
        assert_eq!(count(&uses, 70 * DAY_MS + HOUR_MS), 0, "it is no longer used");
    }

    #[test]
    fn a_short_lived_token_is_announced_only_if_its_renewal_is_overdue() {
        let uses = Uses::default();
        let renewed_every_ms = 40 * 60_000;
        for now_ms in (0..DAY_MS).step_by(60_000) {
            uses.note(token(now_ms - now_ms % renewed_every_ms, HOUR_MS, now_ms));
            assert_eq!(count(&uses, now_ms), 0);
        }
        uses.note(token(DAY_MS, HOUR_MS, DAY_MS + 45 * 60_000));
        assert_eq!(count(&uses, DAY_MS + 45 * 60_000), 1);
        assert_eq!(count(&uses, DAY_MS + HOUR_MS), 0, "nobody presents it after its expiry");
    }

    #[test]
    fn a_new_token_ends_the_alarm_unless_another_program_still_has_the_old_one() {
        let renewal_ms = 80 * DAY_MS;
        for (last_use_ms, remaining) in [(renewal_ms + 60_000, 0), (renewal_ms + DAY_MS, 1)] {
            let uses = Uses::default();
            uses.note(token(0, 90 * DAY_MS, last_use_ms));
            uses.note(token(renewal_ms, 90 * DAY_MS, last_use_ms + 1000));
            assert_eq!(count(&uses, last_use_ms + 1000), 1, "both are in use");
            uses.note(token(renewal_ms, 90 * DAY_MS, last_use_ms + QUIET_MS));
            assert_eq!(count(&uses, last_use_ms + QUIET_MS), remaining);
        }
    }

    #[test]
    fn an_expired_token_is_reported_while_it_is_presented() {
        let uses = Uses::default();
        uses.note(token(0, DAY_MS, DAY_MS - 1));
        uses.note(token(0, DAY_MS, DAY_MS));
        uses.note_unknown_token([0; 32], DAY_MS + 20_000);
        let found = uses.expiring(DAY_MS + 40_000, |_| false);
        assert!(found.len() == 1 && found[0].is_refused, "{found:?}");
        assert_eq!(count(&uses, DAY_MS + 20_000 + PRESENTED_MS), 0);
    }

    #[test]
    fn an_issuer_is_announced_although_the_certificates_are_short_lived() {
        let day = 86_400;
        let id = CertificateId { digest: [1; 8], not_after: 351 * day };
        let issuer = Validity { not_before: 0, not_after: 365 * day };
        let certificate = Presented { id, not_before: 350 * day, issuer, issued: 350 * day };
        let uses = Uses::default();
        uses.note(Use::of_certificate(&name(), &certificate, 350 * DAY_MS));
        let first = |now_ms| uses.expiring(now_ms, |_| false).remove(0);
        assert!(first(350 * DAY_MS).is_issuer && first(350 * DAY_MS).ends_ms == 365 * DAY_MS);
        assert!(!first(351 * DAY_MS - HOUR_MS).is_issuer, "its own expiry comes first");
    }

    #[test]
    fn only_the_credentials_that_expire_first_are_remembered() {
        let uses = Uses::default();
        for starts_ms in (0..2 * MAX_WATCHED as u64).rev() {
            uses.note(token(starts_ms, 90 * DAY_MS, 80 * DAY_MS));
        }
        let found = uses.expiring(80 * DAY_MS, |_| false);
        assert_eq!((found.len(), found[0].ends_ms), (MAX_WATCHED, 90 * DAY_MS));
    }
}
