//! `quorate access revoke`, and what all commands that take access away do at the other sites.

use std::cell::Cell;

use quorate_client::{AccessToken, GetAccessResponse, Principal, TokenHash};
use quorate_kit::{
    access::{Access, Change, Elsewhere, Withdrawal, token_id},
    exit::{Exit, Failure},
    options::Global,
    output::{Output, units},
    shell,
};
use serde_json::{Value, json};

use super::{finish, finish_credential, logins, unknown};
use crate::args::RevokeArgs;

/// The shortest beginning of a hash that names a token.
const MIN_ID: usize = 4;

/// What a command takes away at its own site.
pub struct Taken {
    pub withdrawal: Withdrawal,
    /// The command that does the same at another site. It names no cluster.
    pub command: String,
}

/// Repeats a change at the other sites, unless its result `here` shows that it was not made.
pub async fn at_other_sites<T>(
    taken: Option<Taken>,
    here: &Result<T, Failure>,
    global: &Global,
    output: Output,
) -> Elsewhere {
    let is_refused = here.as_ref().is_err_and(|failure| failure.exit != Exit::Unknown);
    let Some(Taken { withdrawal, command }) = taken.filter(|_| !is_refused) else {
        return Elsewhere::default();
    };
    let elsewhere = Elsewhere::withdraw(global, &withdrawal, &command).await;
    elsewhere.print(output);
    elsewhere
}

/// Adds the other sites to a command's `document`.
pub fn with_other_sites(mut document: Value, elsewhere: &Elsewhere) -> Value {
    document["other_sites"] = json!(elsewhere)["other_sites"].take();
    document
}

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

/// The change of the principal `old`, and what it takes away.
fn decide(
    args: &RevokeArgs,
    old: &Principal,
    table: &GetAccessResponse,
) -> Result<(Change, Taken), Failure> {
    let command = format!("quorate access revoke {}", shell::word(&args.name));
    let (new, option) = match (&args.login, &args.token) {
        (Some(login), _) => {
            let option = format!("--login {}", shell::word(&login.to_string()));
            (logins::revoke(old, login, table)?, option)
        }
        (None, Some(token)) => {
            let revoked = find(old, token)?;
            let mut new = old.clone();
            new.tokens.retain(|token| *token != revoked);
            // The argument may be the secret itself.
            (new, format!("--token {}", token_id(&revoked)))
        }
        (None, None) => {
            let withdrawal = Withdrawal::Principal(old.clone());
            return Ok((Change::Remove(old.clone()), Taken { withdrawal, command }));
        }
    };
    let withdrawal = Withdrawal::Credentials { old: old.clone(), new: new.clone() };
    Ok((Change::Set(new), Taken { withdrawal, command: format!("{command} {option}") }))
}

pub(super) async fn run(
    access: &Access,
    args: &RevokeArgs,
    global: &Global,
    output: Output,
) -> Result<Exit, Failure> {
    let taken = Cell::new(None);
    let edit = |old: Option<&Principal>, table: &GetAccessResponse| {
        let (change, latest) = decide(args, old.ok_or_else(|| unknown(&args.name))?, table)?;
        taken.set(Some(latest));
        Ok(change)
    };
    let changed = access.change(&args.name, edit).await;
    let elsewhere = at_other_sites(taken.take(), &changed, global, output).await;
    let changed = changed?;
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
    let document = with_other_sites(document, &elsewhere);
    let here = match credential {
        Some(_) => finish_credential(&changed.unconfirmed_nodes, &document, || what, output),
        None => finish(&changed.unconfirmed_nodes, &document, || what, output),
    };
    Ok(elsewhere.exit(here?))
}
