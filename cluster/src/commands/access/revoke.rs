//! `quorate access revoke`.

use quorate_client::{AccessToken, GetAccessResponse, Principal, TokenHash};
use quorate_kit::{
    access::{Access, Change},
    exit::{Exit, Failure},
    output::{Output, units},
};
use serde_json::json;

use super::{finish, finish_credential, logins, unknown};
use crate::args::RevokeArgs;

/// The shortest beginning of a hash that names a token.
const MIN_ID: usize = 4;

/// The token that `wanted` names: the beginning of its hash, or itself.
pub(super) fn find(principal: &Principal, wanted: &str) -> Result<TokenHash, Failure> {
    let wanted = match wanted.parse::<AccessToken>() {
        Ok(token) => units::hex(&token.sha256()),
        Err(_) => wanted.to_ascii_lowercase(),
    };
    let is_wanted = |token: &&TokenHash| units::hex(&token.sha256).starts_with(&wanted);
    let mut found = principal.tokens.iter().filter(is_wanted);
    match (found.next(), found.next()) {
        (Some(token), None) if wanted.len() >= MIN_ID => Ok(token.clone()),
        (None, _) => Err(Failure::refused(format!("{} has no such token", principal.name))),
        _ => Err(Failure::refused("this could be several tokens; give more of the id")),
    }
    .map_err(|failure| failure.advise(format!("quorate access show {} lists them", principal.name)))
}

fn decide(
    args: &RevokeArgs,
    old: &Principal,
    table: &GetAccessResponse,
) -> Result<Change, Failure> {
    Ok(match (&args.login, &args.token) {
        (Some(login), _) => Change::Set(logins::revoke(old, login, table)?),
        (None, Some(token)) => {
            let revoked = find(old, token)?;
            let mut new = old.clone();
            new.tokens.retain(|token| *token != revoked);
            Change::Set(new)
        }
        (None, None) => Change::Remove(old.clone()),
    })
}

pub(super) async fn run(
    access: &Access,
    args: &RevokeArgs,
    output: Output,
) -> Result<Exit, Failure> {
    let edit = |old: Option<&Principal>, table: &GetAccessResponse| {
        decide(args, old.ok_or_else(|| unknown(&args.name))?, table)
    };
    let changed = access.change(&args.name, edit).await?;
    let credential = args.token.as_ref().map(|_| "token").or(args.login.as_ref().map(|_| "login"));
    let what = match credential {
        Some(credential) => format!("the {credential} of {} is revoked\n", args.name),
        None => format!("{} has no permissions left\n", args.name),
    };
    let document = json!({
        "principal": args.name,
        "revision": changed.revision,
        "unconfirmed_nodes": changed.unconfirmed_nodes,
    });
    match credential {
        Some(_) => finish_credential(&changed.unconfirmed_nodes, &document, || what, output),
        None => finish(&changed.unconfirmed_nodes, &document, || what, output),
    }
}
