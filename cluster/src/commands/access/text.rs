//! Principals as people and programs read them.

use quorate_client::{AccessRule, GetAccessResponse, Principal, TokenHash};
pub use quorate_kit::access::token_id as id;
use quorate_kit::{
    access::{LoginText, is_removed},
    output::{Align, Table, units},
};
use quorate_proto::admin::v1::{Issuer, Login};
use quorate_tls::presented::CertificateId;
use serde_json::{Value, json};

/// `append,read:orders/*`, as `quorate access add` takes it.
pub fn rule(rule: &AccessRule) -> String {
    format!("{}:{}", rule.actions.join(","), rule.logs)
}

/// All rules in a line.
pub fn rules(rules: &[AccessRule]) -> String {
    match rules {
        [] => "nothing".to_owned(),
        rules => rules.iter().map(rule).collect::<Vec<_>>().join(" "),
    }
}

/// Rules in `--output json`.
pub fn rules_document(rules: &[AccessRule]) -> Value {
    rules.iter().map(|rule| json!({ "actions": rule.actions, "logs": rule.logs })).collect()
}

/// A login in `--output json`.
pub fn login_document(login: &Login) -> Value {
    json!({ "issuer": login.issuer, "claim": login.claim, "value": login.value })
}

/// Its tokens that are no logins.
fn tokens(principal: &Principal) -> impl Iterator<Item = &TokenHash> {
    principal.tokens.iter().filter(|token| principal.login_of(token).is_none())
}

/// A line for each login of any principal.
pub fn logins(table: &GetAccessResponse) -> String {
    let mut text = String::new();
    for principal in &table.principals {
        for login in &principal.logins {
            let login = LoginText::of(login, &table.issuers);
            text += &format!("login of {}: {login}\n", principal.name);
        }
    }
    text
}

/// With the field names of `--output json`.
pub fn document(principal: &Principal) -> Value {
    let token = |token: &TokenHash| json!({ "id": id(token), "expires_ms": token.expires_ms });
    json!({
        "name": principal.name,
        "rules": rules_document(&principal.rules),
        "tokens": tokens(principal).map(token).collect::<Vec<_>>(),
        "logins": principal.logins.iter().map(login_document).collect::<Vec<_>>(),
        "revoked_certificates": principal.revoked_certificates,
        "appends_per_s": principal.appends_per_s,
        "bytes_per_s": principal.bytes_per_s,
        "stored_bytes": principal.stored_bytes,
        "stored_bytes_now": principal.stored_bytes_now,
        "sponsor": principal.sponsor,
    })
}

/// A line for each principal.
pub fn table(principals: &[Principal], color: bool) -> String {
    let mut table =
        Table::new(&[("PRINCIPAL", Align::Left), ("TOKENS", Align::Right), ("MAY", Align::Left)]);
    for principal in principals {
        let tokens = tokens(principal).count();
        table.row(vec![(&principal.name).into(), tokens.into(), rules(&principal.rules).into()]);
    }
    let mut text = table.render(color);
    for principal in principals.iter().filter(|it| !it.revoked_certificates.is_empty()) {
        let ids = principal.revoked_certificates.join(", ");
        text += &format!("revoked certificates of {}: {ids}\n", principal.name);
    }
    text
}

/// Everything about one.
pub fn details(principal: &Principal, issuers: &[Issuer], now_ms: u64) -> String {
    let mut text = format!("{}\n", principal.name);
    if is_removed(principal) {
        text += "  was removed, and is listed for its revoked certificates\n";
    }
    for allowed in &principal.rules {
        text += &format!("  may    {}\n", rule(allowed));
    }
    for token in &principal.tokens {
        let expired = if token.expires_ms <= now_ms { ", expired" } else { "" };
        let until = || format!(", valid until {}{expired}", units::timestamp(token.expires_ms));
        let Some(login) = principal.login_of(token) else {
            text += &format!("  token  {}{}\n", id(token), until());
            continue;
        };
        let until = if token.expires_ms == Login::NEVER_EXPIRES { String::new() } else { until() };
        let is_looked_up = |it: &Issuer| it.url == login.issuer && it.claims.contains(&login.claim);
        let remark = if issuers.iter().any(is_looked_up) { "" } else { " (not in auth.issuers)" };
        text += &format!("  login  {}{until}{remark}\n", LoginText::of(login, issuers));
    }
    for id in &principal.revoked_certificates {
        if let Some(second) = id.parse().ok().and_then(CertificateId::cutoff) {
            let removed = units::timestamp(second * 1000);
            text += &format!("  revoked all certificates from before its removal at {removed}\n");
            continue;
        }
        let end = id.parse::<CertificateId>().map(|id| units::timestamp(id.not_after * 1000));
        let end = end.map(|end| format!(", issued until {end}")).unwrap_or_default();
        text += &format!("  revoked certificate {id}{end}\n");
    }
    for (limit, what) in
        [(principal.appends_per_s, "appends/s"), (principal.bytes_per_s, "bytes/s")]
    {
        if let Some(limit) = limit {
            text += &format!("  limit  {} {what} at each node\n", units::grouped(limit));
        }
    }
    let stored = units::bytes(principal.stored_bytes_now);
    match principal.stored_bytes {
        Some(limit) => {
            let limit = units::bytes(limit);
            text += &format!("  stored {stored} of {limit} in the logs it is charged for\n");
        }
        None if principal.stored_bytes_now > 0 => {
            text += &format!("  stored {stored} in the logs it is charged for\n");
        }
        None => {}
    }
    text
}

/// A line for each of a principal's sponsors, with the limits that it adds.
pub fn sponsors(sponsors: &[Principal]) -> String {
    let line = |sponsor: &Principal| {
        let stored = units::bytes(sponsor.stored_bytes_now);
        let limits = [
            sponsor.appends_per_s.map(|limit| format!(", {} appends/s", units::grouped(limit))),
            sponsor.bytes_per_s.map(|limit| format!(", {} bytes/s", units::grouped(limit))),
            sponsor.stored_bytes.map(|it| format!(", stored {stored} of {}", units::bytes(it))),
        ];
        let limits: String = limits.into_iter().flatten().collect();
        format!("  also charged to {}{limits}\n", sponsor.name)
    };
    sponsors.iter().map(line).collect()
}
