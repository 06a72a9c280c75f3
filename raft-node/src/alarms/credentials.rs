//! The alarms about tokens and client certificates that expire while they are in use.
//!
//! The status page needs no login, so the alarms themselves name nobody. [`name`] adds the principals
//! and the commands, for callers that have authenticated.

use std::time::Duration;

use quorate_proto::admin::v1 as wire;
use quorate_state_machine::access::PrincipalName;
use quorate_tls::{material::date, presented::CertificateId};

use super::alarm::AlarmKind;
use crate::advice;

/// Most credentials that one alarm names.
const NAMED: usize = 5;

const KINDS: [AlarmKind; 2] = [AlarmKind::CredentialExpired, AlarmKind::CredentialExpires];

/// A token or a client certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Credential {
    /// By its hash.
    Token([u8; 32]),
    Certificate(CertificateId),
}

impl Credential {
    /// `token` or `certificate`.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Token(_) => "token",
            Self::Certificate(_) => "certificate",
        }
    }

    /// As `quorate access show` and `quorate cert show` print it.
    fn id(&self) -> String {
        match self {
            Self::Token(hash) => hash[..4].iter().map(|byte| format!("{byte:02x}")).collect(),
            Self::Certificate(id) => id.to_string(),
        }
    }
}

/// A credential in use whose expiry is announced.
#[derive(Clone, Debug)]
pub struct Expiring {
    pub principal: PrincipalName,
    pub credential: Credential,
    /// What expires is an issuer of the certificate.
    pub is_issuer: bool,
    /// It has expired, and callers still present it.
    pub is_refused: bool,
    /// Milliseconds since the Unix epoch.
    pub ends_ms: u64,
    pub left: Duration,
    /// From its start to its end, if that is known.
    pub lifetime: Option<Duration>,
}

impl Expiring {
    fn alarm(&self) -> AlarmKind {
        if self.is_refused { AlarmKind::CredentialExpired } else { AlarmKind::CredentialExpires }
    }

    fn predicate(&self) -> String {
        let end = date(i64::try_from(self.ends_ms / 1000).unwrap_or(i64::MAX));
        match self.left.as_secs() / 86_400 {
            _ if self.is_refused => format!("expired on {end}, and its calls are refused"),
            _ if self.left.is_zero() => format!("expired on {end}"),
            0 | 1 => format!("expires on {end}"),
            days => format!("expires in {days} days, on {end}"),
        }
    }

    /// What expires, whose it is, and when.
    #[must_use]
    pub fn sentence(&self) -> String {
        let Self { principal, credential, .. } = self;
        let start = if self.is_issuer { "An issuer of the" } else { "The" };
        let predicate = self.predicate();
        format!("{start} {} {} of {principal} {predicate}.", credential.kind(), credential.id())
    }

    /// The commands that replace it. Revoking the old one moves open streams to the new one, and ends
    /// the alarm on all nodes.
    fn action(&self) -> String {
        let principal = &self.principal;
        let id = self.credential.id();
        let replace = match self.credential {
            Credential::Token(_) => format!(
                "Run `quorate access token {principal}{} --save FILE` with the program's token file.",
                self.lifetime.map(valid_option).unwrap_or_default()
            ),
            Credential::Certificate(_) if self.is_issuer => {
                "Replace the authority, and give the program a certificate of the new one; see the \
                 manual, \"Rotating credentials\"."
                    .to_owned()
            }
            Credential::Certificate(_) => {
                "Run `quorate cert renew FILE` with the program's certificate, or renew it at the \
                 authority that issued it."
                    .to_owned()
            }
        };
        let revoke = match self.credential {
            _ if self.is_refused => return replace,
            Credential::Token(_) => format!("access revoke {principal} --token {id}"),
            Credential::Certificate(_) => format!("cert revoke --principal {principal} --id {id}"),
        };
        format!(
            "{replace} Once every program that uses it has the new one, run `quorate {revoke}`."
        )
    }
}

/// The option for a token with about the same lifetime. The leader records the time of issue a moment
/// after the command has chosen the expiry, so this rounds.
fn valid_option(lifetime: Duration) -> String {
    let seconds = lifetime.as_secs();
    let units = [(86_400, "d"), (3_600, "h"), (60, "min")];
    let (size, unit) = units.into_iter().find(|(size, _)| seconds >= 2 * size).unwrap_or((1, "s"));
    format!(" --valid {}{unit}", ((seconds + size / 2) / size).max(1))
}

/// The alarms, without names. `expiring` has the earliest expiry first.
pub(super) fn alarms(expiring: &[Expiring]) -> impl Iterator<Item = (AlarmKind, String)> {
    KINDS.into_iter().filter_map(move |kind| {
        let first = expiring.iter().find(|it| it.alarm() == kind)?;
        let issuer = if first.is_issuer { "An issuer of a" } else { "A" };
        let text = format!("{issuer} {} in use {}.", first.credential.kind(), first.predicate());
        Some((kind, text))
    })
}

/// Names the credentials in these alarms, and the commands that replace the most urgent one.
pub fn name(alarms: &mut [wire::Alarm], expiring: &[Expiring]) {
    for alarm in alarms {
        let all: Vec<_> = expiring.iter().filter(|it| it.alarm().name() == alarm.name).collect();
        let Some(first) = all.first() else { continue };
        let mut sentences: Vec<_> = all.iter().take(NAMED).map(|it| it.sentence()).collect();
        if all.len() > NAMED {
            sentences.push(format!("The node's log names {} more.", all.len() - NAMED));
        }
        alarm.text = sentences.join(" ");
        alarm.action = advice::qualify(first.action());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token() -> Expiring {
        Expiring {
            principal: PrincipalName::new("billing").unwrap(),
            credential: Credential::Token([0xab; 32]),
            is_issuer: false,
            is_refused: false,
            ends_ms: 90 * 86_400_000,
            left: Duration::from_secs(20 * 86_400),
            lifetime: Some(Duration::from_secs(90 * 86_400 - 1)),
        }
    }

    #[test]
    fn only_authenticated_callers_learn_whose_credential_expires() {
        let expiring = vec![token(); 7];
        let public: Vec<_> = alarms(&expiring).collect();
        let text = "A token in use expires in 20 days, on 1970-04-01 00:00 UTC.";
        assert_eq!(public, [(AlarmKind::CredentialExpires, text.to_owned())]);

        let alarm = |name: &str| wire::Alarm { name: name.to_owned(), ..wire::Alarm::default() };
        let mut named = [alarm("credential_expires"), alarm("credential_expired")];
        name(&mut named, &expiring);
        assert!(named[0].text.starts_with("The token abababab of billing expires in 20 days, on"));
        assert!(named[0].text.ends_with("names 2 more."), "{}", named[0].text);
        assert!(named[0].action.contains("access token billing --valid 90d --save FILE`"));
        assert!(named[0].action.contains("access revoke billing --token abababab`"));
        assert_eq!(named[1], alarm("credential_expired"));
    }

    #[test]
    fn an_expired_token_is_critical_and_needs_no_revocation() {
        let expired = Expiring { is_refused: true, left: Duration::ZERO, ..token() };
        assert!(expired.alarm().is_critical());
        assert!(!expired.action().contains("revoke"));
    }
}
