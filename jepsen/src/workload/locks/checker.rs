//! The rules for a lock (docs/applications/locks.md).

use serde::Serialize;

use crate::finding::Finding;

/// What the suite does to a holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Fate {
    CursorMoved,
    CursorDeleted,
    /// `quorate lock` gets SIGKILL.
    Killed,
    /// The job exits.
    Finished,
}

/// One run of the job. A slow runner can only make it look shorter than it was.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Tenure {
    pub token: u64,
    pub fate: Fate,
    /// `quorate lock` started after this time, and so did its first lease.
    pub asked_ms: u64,
    /// The job had started by this time.
    pub began_ms: u64,
    /// The job still ran after this time.
    pub alive_ms: Option<u64>,
    /// The cluster confirmed an eviction, and `quorate lock` reported the loss.
    pub was_evicted: bool,
}

#[derive(Debug, Default)]
pub(super) struct Checked {
    pub findings: Vec<Finding>,
    /// Overlaps after a lease may have expired. A machine that is slow to kill the job explains them too.
    pub doubts: Vec<String>,
}

/// Without `lease_ms`, leases may end at any time, so only the tokens are checked.
pub(super) fn check(tenures: &[Tenure], lease_ms: Option<u64>) -> Checked {
    let mut by_token: Vec<_> = tenures.iter().collect();
    by_token.sort_by_key(|tenure| tenure.token);
    let mut checked = Checked::default();
    for (index, lower) in by_token.iter().enumerate() {
        for higher in &by_token[index + 1..] {
            checked.compare(lower, higher, lease_ms);
        }
    }
    checked
}

impl Checked {
    fn compare(&mut self, lower: &Tenure, higher: &Tenure, lease_ms: Option<u64>) {
        if lower.token == higher.token || higher.began_ms < lower.asked_ms {
            let what = format!("token {} was given out after token {}", lower.token, higher.token);
            self.findings.push(Finding { name: "lock-token-backwards", what });
        } else if let Some(lease_ms) = lease_ms
            && let Some(alive_ms) = lower.alive_ms
            && higher.began_ms < alive_ms
        {
            let what = format!(
                "the job with token {} ({:?}) still ran {} ms after the one with token {} had started",
                lower.token,
                lower.fate,
                alive_ms - higher.began_ms,
                higher.token,
            );
            if higher.began_ms < lower.asked_ms + lease_ms {
                self.findings.push(Finding { name: "lock-two-holders", what });
            } else {
                self.doubts.push(format!("{what}, but its lease may have expired"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE_MS: Option<u64> = Some(100);

    fn tenure(token: u64, began_ms: u64, alive_ms: u64) -> Tenure {
        Tenure {
            token,
            fate: Fate::CursorMoved,
            asked_ms: began_ms - 10,
            began_ms,
            alive_ms: Some(alive_ms),
            was_evicted: true,
        }
    }

    fn verdict(tenures: &[Tenure], lease_ms: Option<u64>) -> Vec<&'static str> {
        let Checked { findings, doubts } = check(tenures, lease_ms);
        let names = findings.iter().map(|finding| finding.name);
        names.chain(doubts.iter().map(|_| "unknown")).collect()
    }

    #[test]
    fn holders_may_follow_each_other_within_a_lease() {
        assert!(verdict(&[tenure(1, 10, 50), tenure(2, 51, 90)], LEASE_MS).is_empty());
    }

    #[test]
    fn an_overlap_is_a_finding_only_within_the_first_lease() {
        let early = [tenure(1, 10, 150), tenure(2, 99, 200)];
        assert_eq!(verdict(&early, LEASE_MS), ["lock-two-holders"]);
        assert!(verdict(&early, None).is_empty());
        assert_eq!(verdict(&[tenure(1, 10, 150), tenure(2, 100, 200)], LEASE_MS), ["unknown"]);
    }

    #[test]
    fn a_token_neither_repeats_nor_falls() {
        for token in [1, 2] {
            let tenures = [tenure(2, 10, 50), tenure(token, 70, 90)];
            assert_eq!(verdict(&tenures, None), ["lock-token-backwards"]);
        }
    }
}
