//! Authentication and authorization.
//!
//! Every handler gets its request together with a [`Caller`] that was authorized: nothing else can
//! be submitted to a group or read from it. Writes are authorized again in apply
//! (`quorate_state_machine::access`), which is what a revocation relies on.
//!
//! - `credentials`: a call's credentials, a certificate or a token.
//! - `logins`: verifies the JWTs of identity providers; `identity`: whom any credentials stand for.
//! - `labels`: logins in changes of principals.
//! - `caller`: the result of an authorization.
//! - `strangers`: refuses a call before its requests are read.
//! - `certificates`: refuses revoked certificates; `revocation`: revokes them; `nodes`: those of nodes.
//! - `uses`: the credentials in use that expire soon.
//! - `needs`: the permissions that a request needs; `refusals`: what a caller without them is told.
//! - `table`: the principals of the cluster, as this node has applied them.
//! - `outdated`: gets the latest rules before they refuse a call, or are shown.
//! - `partitions`: the logs that a rule about a topic covers; `exclusive`: the names that `own` reserves.
//! - `schedules`: the log whose rules cover a schedule.
//! - `quota`: how much a principal appends.
//! - `copy`: copies changes from group 0 to the other groups.
//! - `carried`: the revocations that links carry between sites.
//! - `ports`: which ports are open to everyone.
//! - `grant`: a new administrator, if all are lost.
//! - `salvage`: who may read a salvaged node.
//! - `audit`: the record of a change.
//! - `service`: the RPCs that show principals; `change`: the one that changes them.
mod audit;
mod caller;
mod carried;
mod certificates;
mod change;
mod copy;
mod credentials;
mod exclusive;
pub mod grant;
mod identity;
mod labels;
mod logins;
mod needs;
mod nodes;
mod outdated;
mod partitions;
mod payer;
mod ports;
mod quota;
mod refusals;
mod revocation;
mod salvage;
mod schedules;
mod service;
mod strangers;
mod table;
mod uses;

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::RwLock;
use quorate_proto::v1::ErrorKind;
use quorate_state_machine::{
    access::{Action, Grant, NamedLog, Principal, PrincipalName},
    command::Command,
    types::GroupId,
};
use tokio::sync::Notify;
use tonic::Request;

pub use self::{
    caller::{Authorized, Caller},
    copy::{copy_to, maintain},
    credentials::Credentials,
    logins::{issuers_digest, keep_keys_current},
    needs::{Need, Needs},
    nodes::refuse_revoked_nodes,
    ports::{Port, report as report_open_ports},
};
use self::{
    carried::Carried,
    identity::Identity,
    logins::Logins,
    partitions::Partitions,
    quota::Spent,
    refusals::{check_delegate, not_allowed},
    table::Table,
    uses::Uses,
};
pub(super) use self::{needs::needs, outdated::GroupRules};
use super::{cluster_check, context::Context, errors::ApiError};
use crate::{
    clock::{BootInstant, Clock},
    config::IssuerSettings,
    observe::metrics::Name,
};

/// A node's settings for access.
#[derive(Clone, Debug, Default)]
pub struct AccessSettings {
    /// Principals with full access until there is a table of principals.
    pub administrators: Vec<PrincipalName>,
    /// Calls that need a permission are refused when the table may be older than this.
    pub max_rules_age: Duration,
    /// Whether the ports accept connections without TLS. Only then may a caller be anonymous.
    pub plaintext: bool,
    /// The identity providers whose JWTs are accepted.
    pub issuers: Vec<IssuerSettings>,
}

/// Authorizes all calls. One per node.
pub struct Access {
    settings: AccessSettings,
    clock: Arc<dyn Clock>,
    table: RwLock<Arc<Table>>,
    table_replaced: Notify,
    /// Until when the table was proven to be the cluster's, microseconds since boot; 0: never.
    proven_us: AtomicU64,
    partitions: Partitions,
    spent: Spent,
    uses: Uses,
    carried: Carried,
    logins: Logins,
    /// What `--grant-admin` has asked for. Its token can read here while the change waits for a majority.
    granted: OnceLock<grant::Request>,
    /// On a salvaged node, this decides instead of the table.
    salvage: OnceLock<salvage::Readers>,
}

impl Access {
    /// For a node with these settings. `clock` decides when tokens expire.
    #[must_use]
    pub fn new(settings: AccessSettings, clock: Arc<dyn Clock>) -> Self {
        Self {
            logins: Logins::new(&settings.issuers),
            settings,
            clock,
            table: RwLock::default(),
            table_replaced: Notify::new(),
            proven_us: AtomicU64::new(0),
            partitions: Partitions::default(),
            spent: Spent::default(),
            uses: Uses::default(),
            carried: Carried::default(),
            granted: OnceLock::new(),
            salvage: OnceLock::new(),
        }
    }

    /// The table that this node has applied.
    fn table(&self, context: &Context) -> Result<Arc<Table>, ApiError> {
        let group = context.replicas.first().group();
        let revision = group.state().access_revision();
        let current = self.table.read().clone();
        if current.revision == revision {
            return Ok(current);
        }
        let read = Arc::new(Table::read(&group.view()?, self.clock.wall_ms())?);
        *self.table.write() = read.clone();
        self.table_replaced.notify_waiters();
        Ok(read)
    }

    /// Resolves when any call finds that the rules have changed.
    pub(super) fn rules_changed(&self) -> impl Future<Output = ()> + '_ {
        self.table_replaced.notified()
    }

    /// Identifies a call to another node as coming from a node of this cluster.
    pub fn sign<T>(&self, context: &Context, request: &mut Request<T>) {
        cluster_check::mark(context, request);
        let header = self.table(context).ok().and_then(|table| table.node_header.clone());
        if let Some(header) = header {
            request.metadata_mut().insert("authorization", header);
        }
    }

    /// Wall-clock time, for expiry.
    #[must_use]
    pub fn wall_ms(&self) -> u64 {
        self.clock.wall_ms()
    }

    /// When the caller's token expires, in milliseconds since the Unix epoch. 0: it needs none.
    pub(super) fn token_expires_ms(
        &self,
        context: &Context,
        caller: &Caller,
    ) -> Result<u64, ApiError> {
        let table = self.table(context)?;
        Ok(caller
            .token
            .and_then(|hash| table.tokens.get(&hash))
            .map_or(0, |token| token.lifetime.ends_ms))
    }

    /// Whether calls without a principal are refused.
    pub(super) fn is_enforced(&self, context: &Context) -> Result<bool, ApiError> {
        Ok(self.table(context)?.enforced)
    }

    /// Whether every caller that is admitted may do everything.
    fn is_open(&self, table: &Table) -> bool {
        !table.enforced && self.settings.administrators.is_empty()
    }

    /// Records that the table has every change that was acknowledged before `moment`.
    fn record_proof(&self, moment: BootInstant) {
        let micros = moment.since(BootInstant::default()).as_micros();
        self.proven_us
            .fetch_max(u64::try_from(micros).unwrap_or(u64::MAX).max(1), Ordering::AcqRel);
    }

    fn is_proven(&self) -> bool {
        let proven = Duration::from_micros(self.proven_us.load(Ordering::Acquire));
        let age = self.clock.boot().since(BootInstant::at(proven));
        proven > Duration::ZERO && age <= self.settings.max_rules_age
    }

    /// Whether this node's rules are recent enough for it to serve callers.
    #[must_use]
    pub fn has_usable_rules(&self, context: &Context) -> bool {
        let needs_no_proof =
            |table: Arc<Table>| !table.enforced && self.check_still_open(context, &table).is_ok();
        self.is_proven() || self.table(context).is_ok_and(needs_no_proof)
    }

    /// Whether the caller may do all that its request needs, by the rules that this node has. A
    /// stream repeats this while it lasts; a new request goes through [`Self::admit`].
    ///
    /// # Errors
    /// `NOT_AUTHENTICATED` or `NOT_ALLOWED`. Neither depends on the logs that the request names.
    pub fn authorize(
        &self,
        context: &Context,
        credentials: &Credentials,
        request: &dyn Needs,
    ) -> Result<Caller, ApiError> {
        let caller = self.caller(context, credentials, request, &mut None);
        caller.map(|caller| caller.arriving_with(credentials)).inspect_err(|error| {
            let why = match error.0.kind() {
                ErrorKind::NotAuthenticated => "not_authenticated",
                ErrorKind::NotAllowed => "not_allowed",
                _ => return,
            };
            context.metrics.add(Name::AccessRefused, why, 1);
        })
    }

    /// Sets `doubted` to a group whose replica may give another answer once it has caught up.
    fn caller(
        &self,
        context: &Context,
        credentials: &Credentials,
        request: &dyn Needs,
        doubted: &mut Option<GroupId>,
    ) -> Result<Caller, ApiError> {
        if let Some(readers) = self.salvage.get() {
            return readers.caller(credentials, request.only_reads());
        }
        let table = self.table(context)?;
        self.check_certificate(&table, credentials)?;
        if self.is_open(&table) {
            self.check_still_open(context, &table)?;
            if !self.settings.plaintext && !credentials.is_certified_or_node(&table) {
                self.identity(&table, credentials)?;
            }
            // Only a node can tell whom a JWT stands for, so `WhoAmI` has to show that here too.
            let is_wanted = request.is_audited() || credentials.jwt(&table).is_some();
            let shown = is_wanted.then(|| self.identity(&table, credentials)).and_then(Result::ok);
            let caller = shown.map_or_else(|| Caller::unrestricted(None), Identity::unrestricted);
            return Ok(Caller { is_topic_step: credentials.claims_step, ..caller });
        }
        let is_topic_step = credentials.claims_step && credentials.is_node(&table);
        let mut needs = Vec::new();
        request.needs(&mut needs);
        // Nodes compare their replicas.
        let of_nodes = |(action, _): &Need<'_>| matches!(action, Action::Observe | Action::Operate);
        // A node passes on changes of logs, but none of the cluster's principals.
        let is_on_logs = !needs.is_empty() && needs.iter().all(|(_, log)| log.is_some());
        let relayed_for =
            credentials.relayed_for(&table)?.filter(|_| is_on_logs || request.is_relayed());
        let is_relayed = relayed_for.is_some();
        if is_topic_step
            && credentials.acting_for()?.is_none()
            && (is_on_logs || request.is_relayed())
        {
            return Ok(Caller::node());
        }
        if !is_relayed && credentials.is_node(&table) && needs.iter().all(of_nodes) {
            return Ok(Caller::unrestricted(None));
        }
        let only_reads = request.only_reads();
        let granted = self
            .granted
            .get()
            .filter(|grant| only_reads && grant.is_shown(credentials, self.clock.wall_ms()));
        // Once the change is made, the table decides: the token may have been revoked.
        if granted.is_some_and(|grant| grant.is_waiting()) {
            return Ok(Caller::unrestricted(None));
        }
        let Identity { name, jwt } = match relayed_for {
            Some(name) => Identity::named(name),
            None => {
                let own = self.identity(&table, credentials)?;
                match credentials.acting_for()? {
                    Some(other) => {
                        check_delegate(&table, &own.name, &needs)?;
                        self.check_delegated_certificate(&table, credentials, &other)?;
                        Identity::named(other)
                    }
                    None => own,
                }
            }
        };
        if !table.enforced {
            // The first administrators prepare the cluster, or the table is about to be made.
            let first = self.settings.administrators.contains(&name);
            let need = needs.first().unwrap_or(&(Action::Observe, None));
            return match first {
                true => Ok(Caller { is_topic_step, ..Identity { name, jwt }.unrestricted() }),
                false => Err(not_allowed(name.as_str(), need)),
            };
        }
        let principal = table.principals.get(&name);
        // So that the records of a node that has lost its majority can be saved.
        let saves = || {
            only_reads
                && self.settings.administrators.contains(&name)
                && principal.is_some_and(Principal::is_administrator)
        };
        if !self.is_proven() && !saves() {
            let age = self.settings.max_rules_age.as_secs();
            return Err(ApiError::of(
                ErrorKind::Unavailable,
                format!(
                    "this node can't prove that its rules are younger than {age} s \
                     (auth.max_rules_age_s), because it can't reach the leader of group 0; ask \
                     another node. Only principals in its auth.administrators can still read here"
                ),
            ));
        }
        let is_delegate = || principal.is_some_and(|p| p.may(Action::Delegate, None));
        if !(request.publishes() && is_delegate()) {
            let mut first_refusal = None;
            let mut has_any = false;
            for need in &needs {
                let grant_on = |log| {
                    let grant = |action| principal.map_or(Grant::No, |p| p.grant(action, log));
                    grant(need.0).max(request.instead().map_or(Grant::No, grant))
                };
                let mut need = *need;
                if grant_on(need.1) == Grant::No {
                    need.1 = schedules::target(context, need, doubted)?.or(need.1);
                }
                let checked = self.check_need(context, &name, &need, grant_on(need.1), doubted);
                has_any |= checked.is_ok();
                first_refusal = first_refusal.or(checked.err());
            }
            if let Some(refusal) = first_refusal.filter(|_| !(has_any && request.any_suffices())) {
                return Err(refusal);
            }
        }
        // A gateway checks this itself for the clients that it works for.
        if let Some(cursor) = request.cursor()
            && !(is_delegate() && (is_relayed || credentials.acting_for()?.is_none()))
        {
            table.exclusive.check_cursor(&name, principal, cursor)?;
        }
        Ok(Caller {
            principal: Some(name),
            token: credentials.token(),
            jwt,
            is_topic_step,
            ..Caller::unrestricted(None)
        })
    }

    /// Checks one permission, for which the principal's rules give `grant`.
    fn check_need(
        &self,
        context: &Context,
        name: &PrincipalName,
        need: &Need<'_>,
        grant: Grant,
        doubted: &mut Option<GroupId>,
    ) -> Result<(), ApiError> {
        let (action, log) = match (grant, *need) {
            (Grant::No, _) => return Err(not_allowed(name.as_str(), need)),
            // These are frequent and are never answered without apply, which checks the log.
            (_, (Action::Append | Action::Replicate, _)) => return Ok(()),
            (Grant::IfPartition, (action, Some(log))) => (action, log),
            _ => return Ok(()),
        };
        let Some(found) = self.partitions.find(context, log)? else { return Ok(()) };
        let is_covered = found.log.is_covered_for(name.as_str());
        // A read waits until the replica is fresh enough, and may find a log then. Apply checks a write again.
        if !is_covered || (found.log == NamedLog::Absent && action == Action::View) {
            *doubted = Some(found.group);
        }
        if is_covered { Ok(()) } else { Err(partitions::refusal(name, action, log)) }
    }

    /// Charges a command to the quotas of `payer`, which is what [`Self::payer`] returned, and of its sponsors.
    ///
    /// # Errors
    /// This second's quota is used up.
    pub(super) fn charge(
        &self,
        context: &Context,
        payer: &PrincipalName,
        command: &Command,
    ) -> Result<(), ApiError> {
        let Command::As { command, .. } = command else { return Ok(()) };
        if !matches!(
            **command,
            Command::Append(_)
                | Command::Step { .. }
                | Command::DeleteRows(_)
                | Command::CopyLogs(_)
                | Command::MirrorLogs(_)
        ) {
            return Ok(());
        }
        let table = self.table(context)?;
        let payers = table.accounts.payers(payer.as_str());
        self.spent.charge(payers, command.plain_len(), self.clock.boot())
    }

    /// The name under which a principal's work counts in the node's budgets of memory: that of its last sponsor.
    pub(super) fn tenant(&self, context: &Context, principal: &PrincipalName) -> Arc<str> {
        // Without a table, authorizing the call fails and reports why.
        let table = self.table(context).ok();
        let last = table.as_ref().and_then(|it| it.accounts.payers(principal.as_str()).last());
        last.map_or(principal, |(payer, _)| payer).as_str().into()
    }

    /// The same for an authorized caller.
    pub(super) fn tenant_of_caller(&self, context: &Context, caller: &Caller) -> Arc<str> {
        caller.principal.as_ref().map_or_else(Arc::default, |name| self.tenant(context, name))
    }

    /// The same for a call, which need not be authorized yet. Callers without a principal are one tenant.
    pub(super) fn tenant_of(&self, context: &Context, credentials: &Credentials) -> Arc<str> {
        let principal = self.table(context).ok().and_then(|table| {
            if self.is_open(&table) {
                return None;
            }
            let own = || self.identity(&table, credentials).ok().map(|own| own.name);
            credentials.acting_for().ok()?.or_else(own)
        });
        principal.map_or_else(Arc::default, |principal| self.tenant(context, &principal))
    }

    /// Whether a caller may view this log; for lists, which leave out the others.
    pub(super) fn may_see(
        &self,
        context: &Context,
        caller: &Caller,
        log: &str,
    ) -> Result<bool, ApiError> {
        self.may(context, caller, Action::View, Some(log))
    }

    /// Whether a caller may do this to a topic's partition, whichever log has that name now.
    pub(super) fn may_as_partition(
        &self,
        context: &Context,
        caller: &Caller,
        action: Action,
        log: &str,
    ) -> Result<bool, ApiError> {
        let Some(name) = &caller.principal else { return Ok(true) };
        Ok(self.table(context)?.principals.get(name).is_some_and(|it| it.may(action, Some(log))))
    }

    /// Like [`Self::may_see`], for any action.
    pub(super) fn may(
        &self,
        context: &Context,
        caller: &Caller,
        action: Action,
        log: Option<&str>,
    ) -> Result<bool, ApiError> {
        let Some(name) = &caller.principal else { return Ok(true) };
        let table = self.table(context)?;
        let grant = table.principals.get(name).map_or(Grant::No, |p| p.grant(action, log));
        if grant == Grant::No
            && let Some(target) = schedules::target(context, (action, log), &mut None)?
        {
            return self.may(context, caller, action, Some(target));
        }
        match (grant, log) {
            (Grant::IfPartition, Some(log)) => self.partitions.is_covered(context, name, log),
            _ => Ok(grant == Grant::Yes),
        }
    }
}
