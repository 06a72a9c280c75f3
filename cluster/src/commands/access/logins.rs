//! The parts of `quorate access` that concern logins from an identity provider.

use quorate_client::{GetAccessResponse, Principal};
use quorate_kit::{
    access::{Access, LoginText},
    exit::Failure,
    shell,
};
use quorate_proto::admin::v1::Login;

/// Gives a principal these logins. `table` is the answer of the node that will make the change.
pub fn add(
    principal: &mut Principal,
    logins: &[LoginText],
    table: &GetAccessResponse,
) -> Result<(), Failure> {
    for login in logins {
        principal.add_login(login.resolve(&table.issuers)?, Login::NEVER_EXPIRES);
    }
    Ok(())
}

/// No rule lets a principal add logins, so the advice for a refusal is the administrator's own command.
pub fn explain_refusal(failure: Failure, name: &str, logins: &[LoginText]) -> Failure {
    if logins.is_empty() || failure.detail.kind() != "NOT_ALLOWED" {
        return failure;
    }
    let option = |login: &LoginText| format!("--login={} ", shell::word(&login.to_string()));
    failure.advise(format!(
        "repeat the command without --login; then an administrator can run quorate --profile \
         ADMIN_PROFILE --no-env access add {}{}",
        logins.iter().map(option).collect::<String>(),
        shell::operand(name)
    ))
}

/// The principal without this login.
pub fn revoke(
    principal: &Principal,
    login: &LoginText,
    table: &GetAccessResponse,
) -> Result<Principal, Failure> {
    let name = &principal.name;
    let found = login.find(principal, &table.issuers).ok_or_else(|| {
        Failure::refused(format!("{name} has no login {login}"))
            .advise(format!("quorate access show {name} lists them"))
    })?;
    let mut new = principal.clone();
    new.tokens.retain(|token| principal.login_of(token) != Some(found));
    new.drop_revoked_logins();
    Ok(new)
}

/// The name of the principal that `text` names, by its name or by one of its logins.
pub async fn principal_name(access: &Access, text: &str) -> Result<String, Failure> {
    // No name of a principal has these.
    if !text.contains([':', '=']) {
        return Ok(text.to_owned());
    }
    let login: LoginText = text.parse().map_err(Failure::refused)?;
    let table = access.ask(async |admin| admin.access(None).await).await?;
    let owner = table.principals.iter().find(|it| login.find(it, &table.issuers).is_some());
    owner.map(|principal| principal.name.clone()).ok_or_else(|| {
        Failure::refused(format!("no principal has the login {login}"))
            .advise("quorate access list shows the logins")
    })
}
