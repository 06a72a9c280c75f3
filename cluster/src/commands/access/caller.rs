//! Which principal this command is, by its own certificate or token, and `quorate access whoami`.

use std::time::Duration;

use quorate_client::{AccessToken, Principal};
use quorate_kit::{
    access::LoginText,
    exit::Failure,
    options::Global,
    output::{Output, units},
    sdk,
};
use quorate_tls::identity::Identity;
use serde_json::json;

use super::{super::cert::files, text};

/// `quorate access whoami`.
pub async fn show(global: &Global, output: Output) -> Result<(), Failure> {
    let caller = sdk::client(global)?.who_am_i().await?;
    let rules = caller.rules.as_ref().map(|known| known.rules.as_slice()).unwrap_or_default();
    let name = Some(caller.name.as_str()).filter(|name| !name.is_empty());
    let document = json!({
        "principal": name,
        "administrator": caller.administrator,
        "rules": text::rules_document(rules),
        "login": caller.login.as_ref().map(text::login_document),
        "subject": caller.login.as_ref().map(|_| &caller.subject),
        "expires_in_ms": caller.expires_in_ms,
    });
    output.answer(&document, || {
        let may =
            if caller.administrator { "do everything".to_owned() } else { text::rules(rules) };
        let mut lines = format!("{}\n  may      {may}\n", name.unwrap_or("an anonymous caller"));
        if let Some(login) = &caller.login {
            let left = Duration::from_millis(caller.expires_in_ms.unwrap_or_default());
            lines += &format!("  login    {}\n", LoginText::of(login, &[]));
            lines += &format!("  subject  {}\n", caller.subject.escape_debug());
            lines += &format!("  expires  in {}\n", units::duration(left));
        }
        lines
    })
}

/// The principal of this command's JWT, which only a node can tell. `None` without a JWT that the node accepts.
pub async fn by_jwt(global: &Global) -> Result<Option<String>, Failure> {
    if !token(global)?.is_some_and(|token| token.is_jwt()) {
        return Ok(None);
    }
    let caller = sdk::client(global)?.who_am_i().await?;
    Ok(caller.login.is_some().then_some(caller.name))
}

fn token(global: &Global) -> Result<Option<AccessToken>, Failure> {
    let Some(file) = &global.token_file else { return Ok(None) };
    let cannot_read =
        |why| Failure::refused(format!("can't read the token in {}: {why}", file.display()));
    Ok(Some(quorate_tls::material::plain_text(file).map_err(cannot_read)?.parse()?))
}

/// Makes sure that the caller can still change the rules when they are enforced. An open cluster does not
/// authenticate callers. `by_jwt` is the result of [`by_jwt`].
///
/// # Errors
/// It could not.
pub fn has_to_be_administrator(
    global: &Global,
    by_jwt: Option<&str>,
    principals: &[Principal],
) -> Result<(), Failure> {
    let name = by_jwt.map(str::to_owned).or(name(global, principals)?);
    let is_administrator = |principal: &&Principal| {
        let everything = |action: &String| action == "admin";
        principal.rules.iter().any(|rule| rule.logs == "*" && rule.actions.iter().any(everything))
    };
    let known = principals.iter().find(|principal| Some(&principal.name) == name.as_ref());
    if known.filter(is_administrator).is_some() {
        return Ok(());
    }
    let who = match name {
        Some(name) => format!("{name:?} is no administrator"),
        None => "this command has neither a certificate nor a known token".to_owned(),
    };
    Err(Failure::refused(format!("you would lock yourself out: {who}")).advise(
        "add an administrator with quorate access add NAME --allow admin, and use its certificate or token",
    ))
}

/// As the nodes find it: a token counts more than a certificate.
fn name(global: &Global, principals: &[Principal]) -> Result<Option<String>, Failure> {
    if let Some(token) = token(global)? {
        let hash = token.sha256();
        let has_it = |p: &&Principal| p.tokens.iter().any(|token| token.sha256[..] == hash[..]);
        return Ok(principals.iter().find(has_it).map(|principal| principal.name.clone()));
    }
    let Some(file) = &global.certificate else { return Ok(None) };
    let certificate = files::certificates(file)?.swap_remove(0).1;
    Ok(match certificate.identity {
        Some(Identity::Client { name, .. }) => Some(name),
        _ => None,
    })
}
