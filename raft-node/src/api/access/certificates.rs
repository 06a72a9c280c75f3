//! Refuses revoked certificates, and reports the credentials in use that expire.

use quorate_proto::{admin::v1::Alarm, v1::ErrorKind};
use quorate_state_machine::access::PrincipalName;
use quorate_tls::material::date;

use super::{
    Access, ApiError, Caller, Context, Credentials, Table,
    uses::{Use, is_time_to_note},
};
use crate::{
    alarms::credentials::{self, Credential, Expiring},
    connections::secure::ClientCertificate,
};

impl Access {
    /// Checks the certificate of a call's connection, also if the call has a token.
    pub(super) fn check_certificate(
        &self,
        table: &Table,
        credentials: &Credentials,
    ) -> Result<(), ApiError> {
        let Some(peer) = credentials.peer() else { return Ok(()) };
        // Another authority's certificate of a node looks like a client's.
        let certificate = peer.client_certificate().filter(|_| !credentials.is_node(table));
        let Some(ClientCertificate { principal, presented }) = certificate else { return Ok(()) };
        let activity = peer.activity();
        if let Some(why) = table.refusal(principal, presented) {
            peer.close_soon();
            // A connection from before the revocation may be of a program that has a new certificate by now.
            return Err(match activity.first_call_ms.get() {
                Some(_) => ApiError::of(ErrorKind::Unavailable, format!("{why}; connect again")),
                None => ApiError::of(ErrorKind::NotAuthenticated, format!("{why}; get a new one")),
            });
        }
        let now_ms = self.clock.wall_ms();
        if !is_time_to_note(&activity.noted_ms, now_ms) {
            return Ok(());
        }
        let first_call_ms = *activity.first_call_ms.get_or_init(|| now_ms);
        if presented.warning_began(first_call_ms / 1000, now_ms / 1000) {
            peer.close_soon();
        } else {
            let is_for_machine = credentials.token().is_some();
            self.uses
                .note(Use { is_for_machine, ..Use::of_certificate(principal, presented, now_ms) });
        }
        Ok(())
    }

    /// Checks the certificate by which a delegate has authenticated `principal`, if it names one.
    pub(super) fn check_delegated_certificate(
        &self,
        table: &Table,
        credentials: &Credentials,
        principal: &PrincipalName,
    ) -> Result<(), ApiError> {
        let Some(presented) = credentials.acting_for_certificate()? else { return Ok(()) };
        let id = presented.id;
        if let Some(why) = table.refusal(principal, &presented) {
            return Err(ApiError::of(ErrorKind::NotAuthenticated, why));
        }
        let now_ms = self.clock.wall_ms();
        let is_refused = id.not_after < now_ms / 1000;
        let noted_ms = credentials.peer().map(|peer| &peer.activity().delegated_noted_ms);
        if noted_ms.is_none_or(|noted_ms| is_time_to_note(noted_ms, now_ms)) {
            self.uses
                .note(Use { is_refused, ..Use::of_certificate(principal, &presented, now_ms) });
        }
        if is_refused {
            let end = date(id.not_after as i64);
            let why = format!("the certificate {id} of {principal} expired on {end}; renew it");
            return Err(ApiError::of(ErrorKind::NotAuthenticated, why));
        }
        Ok(())
    }

    /// Notes a handshake that has failed because this certificate has expired.
    pub fn note_expired(&self, certificate: &ClientCertificate) {
        let ClientCertificate { principal, presented } = certificate;
        let last = Use::of_certificate(principal, presented, self.clock.wall_ms());
        // There was no call, so it is not known whether the program has a token too.
        self.uses.note(Use { is_refused: true, is_for_machine: true, ..last });
    }

    /// Adds names to the alarms about credentials, unless the caller is a node: that shows the alarms on its
    /// status page, which needs no login.
    pub(in crate::api) fn name_credentials(
        &self,
        context: &Context,
        caller: &Caller,
        alarms: &mut [Alarm],
    ) {
        if caller.known_as().is_some() || self.ports(context).iter().any(|port| port.anonymous) {
            credentials::name(alarms, &self.expiring());
        }
    }

    /// The credentials in use at this node that expire soon or have expired, the earliest first. It
    /// doesn't wait for the disk.
    #[must_use]
    pub fn expiring(&self) -> Vec<Expiring> {
        let table = self.table.read().clone();
        self.uses.expiring(self.clock.wall_ms(), |last| match last.credential {
            Credential::Token(hash) => !last.is_refused && !table.tokens.contains_key(&hash),
            Credential::Certificate(id) => {
                let lacks_principal = table.enforced && table.existing(&last.principal).is_none();
                table.is_revoked(&last.principal, id) || (lacks_principal && !last.is_for_machine)
            }
        })
    }
}
