//! The RPCs that show principals. All but `WhoAmI` are linearizable.

use std::{collections::BTreeMap, time::Duration};

use quorate_proto::{admin::v1 as wire, v1::ErrorKind};
use quorate_state_machine::access::{Action, Grant, Logs, Principal, PrincipalName, Rule, Token};

use super::{
    super::{admin::Admin, context::Deadline, errors::ApiError},
    Caller, Table, labels, revocation,
};
use crate::{
    api::{context::Context, relay::Errand},
    config::IssuerSettings,
};

/// For the answer of one node.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(1);

pub(super) fn rule(rule: &wire::Rule) -> Result<Rule, ApiError> {
    let logs =
        Logs::parse_for_rule(&rule.logs).map_err(|why| ApiError::invalid(why.to_string()))?;
    let mut actions = Vec::new();
    for name in &rule.actions {
        let action = Action::ALL.iter().copied().find(|action| action.name() == name);
        let action = action.ok_or_else(|| {
            let all: Vec<_> = Action::ALL.iter().map(|action| action.name()).collect();
            ApiError::invalid(format!("there is no action {name:?}; there are {}", all.join(", ")))
        })?;
        if !action.concerns_logs() && logs != Logs::All {
            return Err(ApiError::invalid(format!(
                "{action} concerns the whole cluster, so it needs a rule about all logs (\"*\")"
            )));
        }
        actions.push(action);
    }
    if actions.is_empty() {
        return Err(ApiError::invalid(format!("a rule about {logs} allows no action")));
    }
    Ok(Rule { actions: actions.into_iter().collect(), logs })
}

pub(super) fn wire_rule(rule: &Rule) -> wire::Rule {
    let actions = rule.actions.iter().map(|action| action.name().to_owned()).collect();
    wire::Rule { actions, logs: rule.logs.to_string() }
}

pub(super) fn wire_principal(name: &PrincipalName, principal: &Principal) -> wire::Principal {
    let token = |token: &Token| wire::Token {
        sha256: token.hash.to_vec().into(),
        expires_ms: token.expires.0,
    };
    let revoked = principal.revoked_certificates.iter().map(revocation::id_of);
    wire::Principal {
        revoked_certificates: revoked.map(|id| id.to_string()).collect(),
        name: name.to_string(),
        rules: principal.rules.iter().map(wire_rule).collect(),
        tokens: principal.tokens.iter().map(token).collect(),
        logins: labels::of(principal),
        appends_per_s: principal.quotas.appends_per_s,
        bytes_per_s: principal.quotas.bytes_per_s,
        stored_bytes: principal.quotas.stored_bytes,
        stored_bytes_now: 0,
        sponsor: principal.sponsor.as_ref().map(ToString::to_string),
    }
}

fn wire_issuer(settings: &IssuerSettings) -> wire::Issuer {
    let IssuerSettings { name, audience, audience_claim, claims, .. } = settings.clone();
    let audience_claim = audience_claim.unwrap_or_default();
    wire::Issuer { name, url: settings.login_url(), audience, claims, audience_claim }
}

fn caller_quotas(table: &Table, name: &PrincipalName) -> wire::CallerQuotas {
    let limits = table.accounts.limits(name.as_str());
    let last_sponsor = table.accounts.payers(name.as_str()).skip(1).last();
    wire::CallerQuotas {
        appends_per_s: limits.appends_per_s,
        bytes_per_s: limits.bytes_per_s,
        stored_bytes: limits.stored_bytes,
        charged_to: last_sponsor.map(|(name, _)| name.to_string()).unwrap_or_default(),
    }
}

impl Caller {
    /// The principals with their logins but no other tokens, for a caller that may read the audit log.
    pub(in crate::api) async fn read_rules(
        &self,
        context: &Context,
        deadline: Deadline,
    ) -> Result<wire::GetAccessResponse, ApiError> {
        let table = context.access.latest_table(context, deadline).await?;
        let principals = table.principals.iter().map(|(name, principal)| {
            let mut shown = wire_principal(name, principal);
            shown.keep_only_logins();
            shown
        });
        Ok(wire::GetAccessResponse {
            revision: table.revision.0,
            enforced: table.enforced,
            principals: principals.collect(),
            caller: self.name().unwrap_or_default().to_owned(),
            ..Default::default()
        })
    }
}

impl Admin {
    pub(in crate::api) async fn get_access(
        &self,
        caller: Caller,
        request: wire::GetAccessRequest,
        deadline: Deadline,
    ) -> Result<wire::GetAccessResponse, ApiError> {
        let table = match caller.relayed {
            // The other node takes only the stored bytes from this answer.
            Some(_) => self.context.access.table(&self.context)?,
            None => self.context.access.latest_table(&self.context, deadline).await?,
        };
        let errand = Errand::new(
            &self.context,
            &caller,
            Deadline::within(ANSWER_WITHIN.min(deadline.left() / 2)),
        );
        let ask = |channel, request| async move {
            wire::admin_service_client::AdminServiceClient::new(channel)
                .max_decoding_message_size(usize::MAX)
                .get_access(request)
                .await
        };
        let (groups, others) = match errand.gather(&request, ask).await {
            Ok((local, others)) => {
                (local.into_iter().map(|id| self.group(id.0)).collect::<Result<_, _>>()?, others)
            }
            Err(error) if caller.relayed.is_some() => return Err(error),
            // A revocation begins with this call, and must not depend on every group.
            Err(error) => {
                tracing::warn!(
                    "stored bytes are counted in this node's groups only: {}",
                    error.0.message
                );
                (self.context.replicas.local_groups(), Vec::new())
            }
        };
        let wanted = |name: &str| request.name.is_empty() || request.name == name;
        let views = groups.iter().map(|group| group.view()).collect::<Result<Vec<_>, _>>()?;
        let mut stored_here = BTreeMap::<&PrincipalName, u64>::new();
        for owner in table.principals.keys() {
            // The logs of a removed principal still have it as their owner.
            let sponsors = table.accounts.payers(owner.as_str()).skip(1).map(|(payer, _)| payer);
            let payers = sponsors.chain([owner]).filter(|payer| wanted(payer.as_str()));
            for payer in payers {
                for view in &views {
                    *stored_here.entry(payer).or_default() += view.stored_by(owner)?;
                }
            }
        }
        let found = table.principals.iter().filter(|(name, _)| wanted(name.as_str()));
        let principals = found.map(|(name, principal)| {
            let stored_at = |other: &wire::GetAccessResponse| {
                let at = other
                    .principals
                    .binary_search_by(|listed| listed.name.as_str().cmp(name.as_str()));
                at.map_or(0, |at| other.principals[at].stored_bytes_now)
            };
            let elsewhere: u64 = others.iter().map(stored_at).sum();
            let stored_bytes_now = elsewhere + stored_here.get(name).copied().unwrap_or_default();
            wire::Principal { stored_bytes_now, ..wire_principal(name, principal) }
        });
        let mut principals: Vec<_> = principals.collect();
        principals.sort_by(|a, b| a.name.cmp(&b.name));
        let configured = self.context.access.settings.administrators.iter();
        Ok(wire::GetAccessResponse {
            revision: table.revision.0,
            enforced: table.enforced,
            principals,
            caller: caller.name().unwrap_or_default().to_owned(),
            administrators: configured.map(ToString::to_string).collect(),
            allows_sponsors: true,
            allows_logins: true,
            issuers: self.context.access.settings.issuers.iter().map(wire_issuer).collect(),
        })
    }

    pub(in crate::api) async fn identify(
        &self,
        caller: &Caller,
        deadline: Deadline,
    ) -> Result<wire::WhoAmIResponse, ApiError> {
        let level = self.context.served_level().await;
        let access = &self.context.access;
        let mut table = access.table(&self.context)?;
        let unknown = |name: &PrincipalName| {
            ApiError::of(ErrorKind::NotAllowed, format!("no principal is named {name}"))
        };
        if let Some(name) = &caller.principal
            && table.existing(name).is_none()
        {
            access.catch_up(&self.context, &unknown(name), deadline).await?;
            table = access.table(&self.context)?;
        }
        let administrator = match &caller.principal {
            None => true,
            // A certificate outlives the principal that it names.
            Some(name) => table
                .existing(name)
                .map(Principal::is_administrator)
                .ok_or_else(|| unknown(name))?,
        };
        let name = caller.principal.as_ref().or(caller.shown.as_ref());
        let principal = caller.principal.as_ref().and_then(|name| table.principals.get(name));
        let rules = principal.iter().flat_map(|principal| &principal.rules).map(wire_rule);
        let quotas = caller.principal.as_ref().map(|name| caller_quotas(&table, name));
        let may = |action| principal.is_none_or(|principal| principal.may(action, None));
        let sees_exclusive = table.enforced && (may(Action::Observe) || may(Action::Delegate));
        let patterns = if sees_exclusive { table.exclusive.patterns() } else { Vec::new() };
        let groups = self.context.replicas.local_groups().into_iter();
        let voters = groups.map(|group| group.voter_count()).filter(|count| *count > 0).min();
        let jwt = caller.jwt.as_ref();
        let links = crate::api::sites::roles(&self.context, principal)?;
        Ok(wire::WhoAmIResponse {
            expires_in_ms: jwt.map(|jwt| jwt.expires_in_ms(access.wall_ms())),
            login: jwt.map(|jwt| jwt.login().clone()),
            subject: jwt.map(|jwt| jwt.subject().to_owned()).unwrap_or_default(),
            voters: voters.unwrap_or(0) as u32,
            quotas: Some(quotas.unwrap_or_default()),
            exclusive: Some(wire::ExclusiveNames { patterns }),
            rules: Some(wire::CallerRules { rules: rules.collect() }),
            ended_links: crate::api::sites::ended_roles(&self.context, principal, &links)?,
            links,
            name: name.map(ToString::to_string).unwrap_or_default(),
            administrator,
            cluster_id: self.context.cluster.to_vec().into(),
            format_level: level.0,
        })
    }

    pub(in crate::api) async fn explain_access(
        &self,
        caller: Caller,
        request: wire::ExplainAccessRequest,
        deadline: Deadline,
    ) -> Result<wire::ExplainAccessResponse, ApiError> {
        let wanted = wire::Rule { actions: vec![request.action.clone()], logs: "*".to_owned() };
        let action = rule(&wanted)?.actions.iter().next().expect("a rule has an action");
        let log = (!request.log.is_empty()).then_some(request.log.as_str());
        if let Some(log) = log {
            self.context.locate(quorate_proto::patterns::topic_in(log).unwrap_or(log))?;
        } else if action.concerns_logs() {
            return Err(ApiError::invalid(format!("{action} concerns logs: name one")));
        }
        let table = self.context.access.latest_table(&self.context, deadline).await?;
        let name = PrincipalName::new(&request.name)?;
        let principal = table.principals.get(&name).ok_or_else(|| {
            ApiError::invalid(format!("no principal is named {:?}", request.name))
        })?;
        let allows = |rule: &&Rule| {
            Principal { rules: vec![(*rule).clone()], ..Principal::default() }.may(action, log)
        };
        // A topic may take two rules. The one for its further partitions is shown then.
        let in_part = |rule: &&Rule| {
            let names_it = log.is_some_and(|log| rule.logs.contain(log));
            names_it && rule.actions.allow(action) && principal.may(action, log)
        };
        let rule =
            principal.rules.iter().find(allows).or_else(|| principal.rules.iter().find(in_part));
        let allowed = match principal.grant(action, log) {
            Grant::IfPartition => self.is_covered(&caller, &name, &request, deadline).await?,
            grant => grant == Grant::Yes,
        };
        Ok(wire::ExplainAccessResponse { allowed, rule: rule.filter(|_| allowed).map(wire_rule) })
    }

    /// Whether the principal's rule about a topic covers the log in the request. Only a node with the log's group knows.
    async fn is_covered(
        &self,
        caller: &Caller,
        name: &PrincipalName,
        request: &wire::ExplainAccessRequest,
        deadline: Deadline,
    ) -> Result<bool, ApiError> {
        let context = &*self.context;
        let (_, group) = context.locate(&request.log)?;
        if context.replicas.get(group).is_ok() || caller.relayed.is_some() {
            return context.access.partitions.is_covered(context, name, &request.log);
        }
        let ask = |channel, request| async move {
            wire::admin_service_client::AdminServiceClient::new(channel)
                .explain_access(request)
                .await
        };
        let (_, others) = Errand::new(context, caller, deadline).gather(request, ask).await?;
        Ok(others.iter().all(|answer| answer.allowed))
    }
}
