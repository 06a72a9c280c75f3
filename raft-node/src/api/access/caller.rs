//! A caller that was authorized, and the commands on its behalf.

use quorate_state_machine::{
    access::PrincipalName,
    command::{self, Command},
    outcome::Accepted,
};
use quorate_tls::{net::line::Progress, presented::CertificateId};

use super::{Credentials, audit::Author, logins::LoggedIn};
use crate::api::relay::Relayed;

/// An authorized caller. Only [`super::Access`] creates one.
#[derive(Clone, Debug)]
pub struct Caller {
    /// Whose rules apply. `None`: there are none that could refuse it.
    pub(super) principal: Option<PrincipalName>,
    /// The name that it presented although none was required, for the audit log.
    pub(super) shown: Option<PrincipalName>,
    /// The hash of the token that it presented.
    pub(super) token: Option<[u8; 32]>,
    /// The JWT by which it has its name.
    pub(super) jwt: Option<LoggedIn>,
    /// The client certificate that it presented.
    pub(super) certificate: Option<CertificateId>,
    /// Set if another node has relayed the call.
    pub(in crate::api) relayed: Option<Relayed>,
    /// It calls leaders itself, so its writes are not forwarded.
    pub(in crate::api) wants_redirects: bool,
    /// A node makes the call as a step in a change of a topic.
    pub(in crate::api) is_topic_step: bool,
    /// It takes that step in its own name.
    pub(super) is_node: bool,
    pub(super) line: Option<Progress>,
}

/// A command from an authorized caller.
#[derive(Debug)]
pub struct Authorized<A> {
    pub(in crate::api) command: Command,
    /// Takes the command's answer out of its outcome.
    pub(in crate::api) answer: fn(Accepted) -> Option<A>,
    /// The caller's line, if it has one.
    pub(in crate::api) line: Option<Progress>,
}

impl Caller {
    pub(super) fn unrestricted(shown: Option<PrincipalName>) -> Self {
        Self {
            principal: None,
            shown,
            token: None,
            jwt: None,
            certificate: None,
            relayed: None,
            wants_redirects: false,
            is_topic_step: false,
            is_node: false,
            line: None,
        }
    }

    /// This node, when it finishes a change of a topic.
    pub(in crate::api) fn node() -> Self {
        Self { is_node: true, ..Self::unrestricted(None) }.taking_steps()
    }

    /// The same caller, for whom this node may write a topic's attributes.
    pub(in crate::api) fn taking_steps(&self) -> Self {
        Self { is_topic_step: true, ..self.clone() }
    }

    /// Adds how its call has arrived.
    pub(super) fn arriving_with(self, credentials: &Credentials) -> Self {
        Self {
            certificate: credentials.certificate_id(),
            relayed: credentials.relayed.clone().filter(Relayed::is_second_hop),
            wants_redirects: credentials.wants_redirects,
            line: credentials.line.clone(),
            ..self
        }
    }

    /// The author of a change.
    pub(super) fn author(&self) -> Author<'_> {
        Author {
            name: self.known_as().unwrap_or("an anonymous caller"),
            jwt: self.jwt.as_ref(),
            link: None,
        }
    }

    /// The name that it has presented, whether or not one was required.
    pub(in crate::api) fn known_as(&self) -> Option<&str> {
        self.principal.as_ref().or(self.shown.as_ref()).map(PrincipalName::as_str)
    }

    /// The command on behalf of this caller.
    #[must_use]
    pub fn asks<R: command::Request>(&self, request: R) -> Authorized<R::Answer> {
        let command = request.into();
        let sender = self.principal.clone().or_else(|| self.is_node.then(PrincipalName::of_nodes));
        let command = match sender {
            Some(principal) => Command::As { principal, command: Box::new(command) },
            None => command,
        };
        Authorized { command, answer: R::answer, line: self.line.clone() }
    }

    /// Its name. `None` if authentication isn't required.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        self.principal.as_ref().map(PrincipalName::as_str)
    }
}
