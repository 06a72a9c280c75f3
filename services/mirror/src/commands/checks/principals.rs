//! The check that the source's applications may work at the mirror, with the tokens that they have.

use std::collections::BTreeSet;

use futures::{FutureExt, future::select_ok};
use quorate_client::{GetAccessResponse, Principal};
use quorate_kit::{
    access::{Access, LoginText, Plan, Selection, has_action, is_operator, may},
    exit::Failure,
    findings::{Report, some_of},
    output::units,
    shell,
};
use quorate_proto::{
    patterns,
    reserved::{BROKERS_LOG, KAFKA_LOG_PREFIX},
};

use super::{Checks, Side, if_allowed};
use crate::{Result, site::Site};

/// A runner's token is reported this long before it expires.
const EXPIRY_WARNING_MS: u64 = 14 * 24 * 3_600_000;

const LOG_ACTIONS: [&str; 8] =
    ["view", "read", "append", "fence", "trim", "create", "delete", "configure"];

/// The first answer of any node. `None` if the caller may not see the principals.
pub async fn read(site: &Site) -> Result<Option<GetAccessResponse>> {
    let client = &site.client;
    let nodes: Vec<_> = client.endpoints().iter().map(|node| client.admin(node)).collect();
    let calls = nodes.iter().map(|node| {
        node.access(None).map(|answer| if_allowed(answer.map_err(Into::into))).boxed_local()
    });
    let (table, _) = select_ok(calls).await?;
    Ok(table)
}

pub fn is_closed(table: &GetAccessResponse) -> bool {
    table.enforced || !table.administrators.is_empty()
}

/// An action that a principal may do on a log of the link, or a name that a user of those logs owns.
struct Need<'a> {
    action: &'a str,
    log: &'a str,
}

fn needs<'a>(principal: &'a Principal, source: &'a Side<'_>) -> Vec<Need<'a>> {
    let mut needs = Vec::new();
    let mut owned = Vec::new();
    for rule in &principal.rules {
        let stem = rule.logs.trim_end_matches("/#").trim_end_matches('*');
        let names = source.logs.range(stem.to_owned()..).map(|(name, _)| name.as_str());
        let names = names.take_while(|name| name.starts_with(stem));
        // A Kafka gateway needs this log at whichever site writes.
        let of_gateway = stem.starts_with(KAFKA_LOG_PREFIX).then_some(BROKERS_LOG);
        for log in names.chain(of_gateway).filter(|name| patterns::matches(&rule.logs, name)) {
            let actions = rule.actions.iter().map(String::as_str);
            needs.extend(
                actions.filter(|a| LOG_ACTIONS.contains(a)).map(|action| Need { action, log }),
            );
        }
        // Kafka's groups and transactional ids move with their topics.
        if rule.actions.iter().any(|action| action == "own") {
            owned.push(Need { action: "own", log: &rule.logs });
        }
    }
    if !needs.is_empty() {
        needs.extend(owned);
    }
    needs
}

/// Whether a principal that is no administrator may append to any of these logs.
fn has_writer(table: &GetAccessResponse, side: &Side<'_>) -> bool {
    let mut applications = table.principals.iter().filter(|p| !has_action(p, "admin"));
    applications.any(|principal| side.logs.keys().any(|log| may(principal, "append", log)))
}

fn find<'a>(table: &'a GetAccessResponse, name: &str) -> Option<&'a Principal> {
    table.principals.iter().find(|principal| principal.name == name)
}

impl Checks<'_> {
    pub(super) async fn principals(&self, report: &mut Report) {
        report.begin("principals");
        let mirror = &self.mirror;
        let Some(ours) = &mirror.principals else {
            return self.unchecked(report, mirror, "access");
        };
        for side in self.source.iter().chain([mirror]) {
            expiring_runners(report, side);
        }
        let source = self.source.as_ref().filter(|s| s.principals.as_ref().is_none_or(is_closed));
        let Some(source) = source else {
            if is_closed(ours) && !has_writer(ours, self.original()) {
                let rule = format!("read,append:{}", mirror.link.patterns[0]);
                let add = mirror.command(format!("access add app --allow {}", shell::word(&rule)));
                report.warn("only administrators may append at the mirror").fix(add);
            }
            return;
        };
        if !is_closed(ours) {
            let what = "the source checks permissions, but the mirror is open to everybody";
            report.warn(what).fix(mirror.command("access list"));
            return;
        }
        let Some(theirs) = &source.principals else {
            return self.unchecked(report, source, "access");
        };
        let plan = self.revocations(report, source).await;
        self.issuers(report, source, theirs, ours);
        let mut is_writer_refused = false;
        for principal in theirs.principals.iter().filter(|p| !has_action(p, "admin")) {
            let needs = needs(principal, source);
            let lacks = |by: Option<&Principal>| {
                needs.iter().find(|need| !by.is_some_and(|by| may(by, need.action, need.log)))
            };
            let name = &principal.name;
            let namesake = find(ours, name);
            let overwrite = plan.needs_overwrite(name).then(|| format!(" --overwrite {name}"));
            let copy = format!("access copy --principal {name}{}", overwrite.unwrap_or_default());
            if let Some(Need { action, log }) = lacks(namesake) {
                is_writer_refused |= needs.iter().any(|need| need.action == "append");
                let mut what =
                    format!("{name} may {action} {log} at the source, but not at the mirror");
                if plan.needs_overwrite(name) {
                    what += ", where it was revoked or changed. If that was not intended:";
                }
                // The sites may have different names for one application.
                let has_substitute = ours.principals.iter().any(|other| {
                    !is_operator(other)
                        && lacks(Some(other)).is_none()
                        && find(theirs, &other.name).is_none()
                });
                let finding =
                    if has_substitute { report.warn(what) } else { self.harm(report, what) };
                finding.fix(self.with_source(copy));
            } else if let Some(namesake) =
                namesake.filter(|_| !needs.is_empty() && !is_operator(principal))
            {
                self.tokens(report, [principal, namesake], &copy);
            }
        }
        if is_writer_refused && has_writer(theirs, source) && !has_writer(ours, source) {
            let what = "no application may append at the mirror: it lacks their principals";
            report.fail(what).fix(self.with_source("access copy"));
        }
    }

    /// Issuers are settings of the nodes, so no copy carries them.
    fn issuers(
        &self,
        report: &mut Report,
        source: &Side<'_>,
        theirs: &GetAccessResponse,
        ours: &GetAccessResponse,
    ) {
        let users = theirs.principals.iter().filter(|it| !needs(it, source).is_empty());
        let logins = users.flat_map(|principal| &principal.logins);
        let used: BTreeSet<_> = logins.map(|login| (&login.issuer, &login.claim)).collect();
        for issuer in &theirs.issuers {
            let is_used = |claim: &&String| used.contains(&(&issuer.url, *claim));
            let claims: Vec<&String> = issuer.claims.iter().filter(is_used).collect();
            if claims.is_empty() {
                continue;
            }
            let name = format!("issuer {} ({})", issuer.name, issuer.url);
            let Some(same) = ours.issuers.iter().find(|other| other.url == issuer.url) else {
                let what = format!(
                    "applications log in at the source through {name}, which the auth.issuers of \
                     the mirror's nodes lack"
                );
                // The mirror's applications may have a provider of their own.
                match ours.issuers.is_empty() {
                    true => self.harm(report, what),
                    false => report.warn(what),
                };
                continue;
            };
            for claim in claims.into_iter().filter(|claim| !same.claims.contains(claim)) {
                let what = format!("the mirror's auth.issuers lack the claim {claim} of {name}");
                self.harm(report, what);
            }
            if !issuer.audience_claim.is_empty() && same.audience_claim != issuer.audience_claim {
                let claim = &issuer.audience_claim;
                let what =
                    format!("the mirror's auth.issuers lack the audience_claim {claim} of {name}");
                self.harm(report, what);
            }
            if same.audience != issuer.audience {
                report.warn(format!(
                    "tokens of {name} need the audience {:?} at the source, but {:?} at the mirror",
                    issuer.audience, same.audience
                ));
            }
        }
    }

    fn tokens(&self, report: &mut Report, [theirs, ours]: [&Principal; 2], copy: &str) {
        let valid = |of: &Principal| -> Vec<_> {
            let tokens = of.tokens.iter().filter(|token| token.expires_ms > units::now_ms());
            let name = |token| match of.login_of(token) {
                Some(login) => LoginText::of(login, &[]).to_string(),
                None => quorate_kit::access::token_id(token),
            };
            tokens.map(name).collect()
        };
        let known = valid(ours);
        let unknown = some_of(valid(theirs).into_iter().filter(|id| !known.contains(id)));
        if !unknown.is_empty() {
            let what = format!("the mirror doesn't accept token {unknown} of {}", theirs.name);
            // The application may have a token for each site.
            let finding =
                if known.is_empty() { self.harm(report, what) } else { report.warn(what) };
            finding.fix(self.with_source(copy));
        }
    }

    /// Reports what the mirror accepts although the source has revoked it. Returns what a copy would do.
    async fn revocations(&self, report: &mut Report, source: &Side<'_>) -> Plan {
        let plan = async {
            let theirs = Access::of(&source.site.client).snapshot().await?;
            let ours = Access::of(&self.mirror.site.client).snapshot().await?;
            Ok::<_, Failure>(Plan::make(&theirs, &ours, &Selection::default(), units::now_ms()))
        };
        let plan = plan.await.unwrap_or_else(|failure| {
            let what = format!("revocations were not compared: {failure}");
            report.warn(what).fix(self.with_source("access copy --dry-run"));
            Plan::default()
        });
        for name in plan.outlived() {
            let what =
                format!("{name} is revoked at the source, but the mirror has its own {name}");
            report.warn(what).fix(self.mirror.command(format!("access revoke {name}")));
        }
        // A link leaves the limits of a principal that it removes.
        let is_empty = |name: &str| {
            let namesake = self.mirror.principals.as_ref().and_then(|ours| find(ours, name));
            namesake.is_some_and(|it| it.rules.is_empty() && it.tokens.is_empty())
        };
        for name in plan.revoked().filter(|name| !is_empty(name)) {
            let what = format!("{name} or one of its tokens is revoked only at the source");
            self.harm(report, what)
                .fix(self.with_source(format!("access copy --principal {name}")));
        }
        for certificate in &plan.certificates_revoked {
            let name = &certificate.principal;
            let what = format!(
                "the certificate {} of {name} is revoked only at the source",
                certificate.id
            );
            let namesake = self.mirror.principals.as_ref().and_then(|ours| find(ours, name));
            // Each site has its own operators, usually with certificates of its own authority.
            let is_application =
                namesake.is_some_and(|it| !it.rules.is_empty() && !is_operator(it));
            let finding = if is_application { self.harm(report, what) } else { report.warn(what) };
            finding.fix(self.mirror.command(certificate.subcommand()));
        }
        plan
    }
}

fn expiring_runners(report: &mut Report, side: &Side<'_>) {
    let principals = side.principals.iter().flat_map(|table| &table.principals);
    for runner in principals.filter(|principal| has_action(principal, "replicate")) {
        let last_ms = runner.tokens.iter().map(|token| token.expires_ms).max();
        if let Some(ms) = last_ms.filter(|ms| *ms < units::now_ms() + EXPIRY_WARNING_MS) {
            let name = &runner.name;
            let what = format!(
                "the last token of the runner {name} at {} is valid until {}. Put a new one into its file:",
                side.site.address(),
                units::timestamp(ms)
            );
            report.warn(what).fix(side.command(format!("access token {name}")));
        }
    }
}
