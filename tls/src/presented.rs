//! What is remembered of a client's certificate, for revoking it and for announcing its expiry.

use std::{fmt, str::FromStr, time::Duration};

/// The last second of the year 9999, after which X.509 has no dates.
const LAST_SECOND: u64 = 253_402_300_799;

/// How long before its expiry a long-lived credential is announced.
pub const LONGEST_WARNING: Duration = Duration::from_secs(21 * 86_400);

/// How long before its expiry a token or certificate with this lifetime is announced. Programs that
/// renew on a schedule do so after a half or two thirds of the lifetime, before its last quarter.
#[must_use]
pub fn warning(lifetime: Duration) -> Duration {
    LONGEST_WARNING.min(lifetime / 4)
}

/// Identifies a certificate. It includes the expiry, which is when a revocation can be forgotten.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CertificateId {
    /// The start of the SHA-256 of its signed part. The whole certificate would not do: its holder can
    /// turn an ECDSA signature into another valid one, and so change the fingerprint.
    pub digest: [u8; 8],
    /// In Unix seconds.
    pub not_after: u64,
}

/// How long a cutoff is remembered. It has to outlast the certificates that it stands for.
const CUTOFF_KEPT_S: u64 = 3650 * 86_400;

impl CertificateId {
    /// A *cutoff*: the id that stands for all certificates of one principal that were issued up to this Unix second. It
    /// is stored, copied and archived like any revoked id.
    #[must_use]
    pub fn issued_until(second: u64) -> Self {
        Self { digest: [0; 8], not_after: second + CUTOFF_KEPT_S }
    }

    /// The inverse of [`Self::issued_until`]. `None` for the id of a single certificate.
    #[must_use]
    pub fn cutoff(self) -> Option<u64> {
        self.not_after.checked_sub(CUTOFF_KEPT_S).filter(|_| self.digest == [0; 8])
    }

    /// Whether it is a cutoff that includes a certificate which was issued in this Unix second.
    #[must_use]
    pub fn cuts_off(self, issued: u64) -> bool {
        self.cutoff().is_some_and(|second| issued <= second)
    }
}

/// The text is not a [`CertificateId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a certificate's id has 16 hexadecimal digits, '-' and its expiry in Unix seconds, as \
     `quorate cert show` prints it"
)]
pub struct InvalidId;

impl fmt::Display for CertificateId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-{}", u64::from_be_bytes(self.digest), self.not_after)
    }
}

impl FromStr for CertificateId {
    type Err = InvalidId;

    fn from_str(text: &str) -> Result<Self, InvalidId> {
        let (digest, not_after) = text.split_once('-').ok_or(InvalidId)?;
        if digest.len() != 16 || !digest.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(InvalidId);
        }
        let digest = u64::from_str_radix(digest, 16).map_err(|_| InvalidId)?.to_be_bytes();
        Ok(Self { digest, not_after: seconds(not_after).ok_or(InvalidId)? })
    }
}

fn seconds(text: &str) -> Option<u64> {
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|seconds| is_number && *seconds <= LAST_SECOND)
}

/// A date of a certificate, within the range of [`Validity`].
pub(crate) fn clamped(unix_seconds: i64) -> u64 {
    u64::try_from(unix_seconds).unwrap_or_default().min(LAST_SECOND)
}

/// When a certificate is valid, in Unix seconds between the years 1970 and 9999.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Validity {
    pub not_before: u64,
    pub not_after: u64,
}

impl Validity {
    pub(crate) const UNLIMITED: Self = Self { not_before: 0, not_after: LAST_SECOND };

    fn warns_from(self) -> u64 {
        let lifetime = Duration::from_secs(self.not_after.saturating_sub(self.not_before));
        self.not_after - warning(lifetime).as_secs()
    }
}

/// A certificate that a client has presented. A gateway passes its text form on to the nodes: the id and
/// the four other dates, separated by spaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Presented {
    pub id: CertificateId,
    /// In Unix seconds.
    pub not_before: u64,
    /// Of the authority above it that expires first.
    pub issuer: Validity,
    /// In Unix seconds. It is after `not_before` if the certificate is known to be backdated.
    pub issued: u64,
}

impl Presented {
    /// The certificate's own validity.
    #[must_use]
    pub fn validity(&self) -> Validity {
        Validity { not_before: self.not_before, not_after: self.id.not_after }
    }

    /// Whether the warning about its expiry, or its issuer's, has begun between these Unix seconds.
    ///
    /// A server then closes the connection. A connection keeps the certificate of its handshake, so
    /// only a new one shows whether the client has a renewed certificate.
    #[must_use]
    pub fn warning_began(&self, connected: u64, now: u64) -> bool {
        let starts = [self.validity().warns_from(), self.issuer.warns_from()];
        starts.into_iter().any(|start| connected < start && start <= now)
    }
}

impl fmt::Display for Presented {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, not_before, issuer, issued } = self;
        write!(f, "{id} {not_before} {} {} {issued}", issuer.not_before, issuer.not_after)
    }
}

impl FromStr for Presented {
    type Err = InvalidId;

    fn from_str(text: &str) -> Result<Self, InvalidId> {
        let mut words = text.split(' ');
        let id = words.next().ok_or(InvalidId)?.parse()?;
        let mut date = || words.next().and_then(seconds).ok_or(InvalidId);
        let not_before = date()?;
        let issuer = Validity { not_before: date()?, not_after: date()? };
        // The previous release sends no time of issue, and a later one may add words.
        let issued = words.next().map_or(Some(not_before), seconds).ok_or(InvalidId)?;
        Ok(Self { id, not_before, issuer, issued })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 86_400;

    fn presented(days: u64, issuer_days: u64) -> Presented {
        let id = CertificateId { digest: [0, 1, 2, 3, 4, 5, 6, 0xff], not_after: days * DAY };
        let issuer = Validity { not_before: 0, not_after: issuer_days * DAY };
        Presented { id, not_before: 0, issuer, issued: 600 }
    }

    #[test]
    fn the_text_reads_back_and_no_damage_to_it_is_a_panic() {
        let original = presented(365, 3650);
        let text = original.to_string();
        assert_eq!(text, "00010203040506ff-31536000 0 0 315360000 600");
        assert_eq!(text.parse(), Ok(original));
        for at in 0..text.len() {
            for wrong in ["", "+", "-", " ", "g", "\u{e9}", "9999999999999999999"] {
                let damaged = format!("{}{wrong}{}", &text[..at], &text[at + 1..]);
                if let Ok(parsed) = damaged.parse::<Presented>() {
                    assert_eq!(parsed.to_string().parse(), Ok(parsed), "{damaged}");
                    assert!(!parsed.warning_began(0, 0), "{damaged}");
                }
            }
        }
        for wrong in
            ["", "0001020304050607", "+001020304050607-1", "00010203-1", "0001020304050607-+1"]
        {
            assert_eq!(wrong.parse::<CertificateId>(), Err(InvalidId), "{wrong}");
        }
    }

    #[test]
    fn a_cutoff_includes_its_own_second_and_no_later_one() {
        let cutoff: CertificateId = CertificateId::issued_until(DAY).to_string().parse().unwrap();
        assert_eq!([0, DAY, DAY + 1].map(|issued| cutoff.cuts_off(issued)), [true, true, false]);
        assert!(!presented(36_500, 3650).id.cuts_off(0));
    }

    #[test]
    fn the_warning_begins_three_weeks_ahead_or_with_the_last_quarter() {
        for (certificate, day) in
            [(presented(365, 3650), 344), (presented(4, 3650), 3), (presented(365, 100), 79)]
        {
            let start = day * DAY;
            assert!(!certificate.warning_began(0, start - 1));
            assert!(certificate.warning_began(start - 1, start));
            assert!(!certificate.warning_began(start, start + 1), "a new connection stays open");
        }
    }
}
