//! Which principal this command is, by its own certificate or token.

use quorate_client::{AccessToken, Principal};
use quorate_kit::{exit::Failure, options::Global};
use quorate_tls::identity::Identity;

use super::super::cert::files;

/// Makes sure that the caller can still change the rules when they are enforced. An open cluster does not
/// authenticate callers.
///
/// # Errors
/// It could not.
pub fn has_to_be_administrator(global: &Global, principals: &[Principal]) -> Result<(), Failure> {
    let name = name(global, principals)?;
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
    if let Some(file) = &global.token_file {
        let cannot_read =
            |why| Failure::refused(format!("can't read the token in {}: {why}", file.display()));
        let token: AccessToken =
            quorate_tls::material::plain_text(file).map_err(cannot_read)?.parse()?;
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
