//! Quotas on how much a principal appends at this node.

use std::{collections::HashMap, time::Duration};

use parking_lot::Mutex;
use quorate_proto::v1::ErrorKind;
use quorate_state_machine::access::{PrincipalName, Quotas};

use super::super::errors::ApiError;
use crate::clock::BootInstant;

/// What is left of a second's quota. Below zero after a batch that was larger than the rest.
struct Rest {
    appends: f64,
    bytes: f64,
    at: BootInstant,
}

fn limit(quota: Option<u64>) -> f64 {
    quota.map_or(f64::INFINITY, |quota| quota as f64)
}

impl Rest {
    fn whole(quotas: Quotas, now: BootInstant) -> Self {
        Self { appends: limit(quotas.appends_per_s), bytes: limit(quotas.bytes_per_s), at: now }
    }

    fn refill(&mut self, quotas: Quotas, now: BootInstant) {
        let passed = now.since(self.at).as_secs_f64();
        let refill = |rest: f64, limit: f64| match limit.is_infinite() {
            true => limit,
            false => limit.min(rest + limit * passed),
        };
        self.appends = refill(self.appends, limit(quotas.appends_per_s));
        self.bytes = refill(self.bytes, limit(quotas.bytes_per_s));
        self.at = now;
    }

    /// Refuses an append for which too little is left.
    fn check(&self, principal: &PrincipalName, quotas: Quotas) -> Result<(), ApiError> {
        // An append needs a whole token. Bytes may go into debt, or a large batch would never be accepted.
        for (name, left, needed, limit) in [
            ("appends_per_s", self.appends, 1.0 - 1e-6, limit(quotas.appends_per_s)),
            ("bytes_per_s", self.bytes, f64::MIN_POSITIVE, limit(quotas.bytes_per_s)),
        ] {
            if left < needed {
                let wait = Duration::from_secs_f64((1.0 - left).max(1.0) / limit);
                let message = format!(
                    "{principal} has reached its append quota: {name} is {limit}. The append had \
                     no effect; try again after a moment"
                );
                let mut error = ApiError::of(ErrorKind::ResourceExhausted, message)
                    .limited_by(name, limit as u64);
                error.0.retry_after_ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX).max(1);
                return Err(error);
            }
        }
        Ok(())
    }
}

/// What each principal with a limit has left.
#[derive(Default)]
pub(super) struct Spent(Mutex<HashMap<PrincipalName, Rest>>);

impl Spent {
    /// Charges an append of `bytes` to the quotas of all `payers`, or refuses it and charges none.
    pub(super) fn charge<'a>(
        &self,
        payers: impl Iterator<Item = (&'a PrincipalName, Quotas)> + Clone,
        bytes: usize,
        now: BootInstant,
    ) -> Result<(), ApiError> {
        let limited = payers.filter(|(_, it)| it.appends_per_s.or(it.bytes_per_s).is_some());
        if limited.clone().next().is_none() {
            return Ok(());
        }
        let mut all = self.0.lock();
        for (payer, quotas) in limited.clone() {
            let rest = all.entry(payer.clone()).or_insert_with(|| Rest::whole(quotas, now));
            rest.refill(quotas, now);
            rest.check(payer, quotas)?;
        }
        for (payer, _) in limited {
            let rest = all.get_mut(payer).expect("it was checked above");
            rest.appends -= 1.0;
            rest.bytes -= bytes as f64;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::iter::once;

    use super::*;

    #[test]
    fn a_second_has_its_share_and_no_more() {
        let (spent, name) = (Spent::default(), PrincipalName::new("billing").unwrap());
        let at = |ms| BootInstant::at(Duration::from_millis(ms));
        let few = Quotas { appends_per_s: Some(3), ..Quotas::default() };
        let accepted = |from: u64, to: u64, quotas, bytes| {
            let tries = (from..to).step_by(10);
            tries.filter(|ms| spent.charge(once((&name, quotas)), bytes, at(*ms)).is_ok()).count()
        };
        // The whole quota at once, and then as it refills.
        assert_eq!(accepted(1_000, 1_010, few, 1), 1);
        assert_eq!(accepted(1_010, 11_010, few, 1), 2 + 30);
        let refused = spent.charge(once((&name, few)), 1, at(11_010)).unwrap_err();
        assert_eq!((refused.0.limit.as_str(), refused.0.limit_value), ("appends_per_s", 3));
        assert!(refused.0.retry_after_ms > 0);
        // A batch of three seconds' bytes is accepted, and paid for afterwards.
        let bytes = Quotas { bytes_per_s: Some(1_000), ..Quotas::default() };
        assert_eq!(accepted(20_000, 32_000, bytes, 3_000), 5);
        assert_eq!(accepted(32_000, 33_000, Quotas::default(), 1 << 30), 100);
    }

    #[test]
    fn an_append_that_a_sponsor_refuses_is_charged_to_nobody() {
        let spent = Spent::default();
        let team = PrincipalName::new("team").unwrap();
        let app = PrincipalName::new("app").unwrap();
        let rate = |count| Quotas { appends_per_s: Some(count), ..Quotas::default() };
        let payers = [(&app, rate(3)), (&team, rate(2))];
        let charge = |payers: &[(&PrincipalName, Quotas)]| {
            spent.charge(payers.iter().copied(), 1, BootInstant::at(Duration::from_secs(1)))
        };
        assert_eq!((0..10).filter(|_| charge(&payers).is_ok()).count(), 2);
        assert!(charge(&payers).unwrap_err().0.message.starts_with("team has reached"));
        assert!(charge(&payers[1..]).is_err(), "the sponsor has paid");
        assert_eq!((0..10).filter(|_| charge(&payers[..1]).is_ok()).count(), 1);
    }
}
