//! `quorate access`: who may do what.
//!
//! - `copy`: takes over the principals of another cluster.
//! - `revoke`: takes access away.
//! - `caller`: which principal this command is.
//! - `logins`: adds, revokes and finds the logins of JWTs.
//! - `text`: principals as people read them.

mod caller;
mod copy;
mod logins;
mod revoke;
mod text;

use quorate_client::{
    AccessRule, AccessToken, ChangeAccessRequest, GetAccessResponse, Principal, TokenHash,
};
use quorate_kit::{
    access::{Access, Change, Changed, is_removed},
    exit::{Exit, Failure},
    options::Global,
    output::{Output, units},
};
use quorate_proto::groups::name_groups;
use serde_json::json;

use super::cert::files::Staged;
use crate::args::{AccessCommand, AddPrincipalArgs, EnforceArgs, ExplainArgs, TokenArgs};

/// Runs the command.
///
/// # Errors
/// The cluster refuses it.
pub async fn run(
    command: &AccessCommand,
    global: &Global,
    output: Output,
) -> Result<Exit, Failure> {
    let access = Access::new(global)?;
    match command {
        AccessCommand::List => list(&access, output).await?,
        AccessCommand::Show { name } => show(&access, name, output).await?,
        AccessCommand::Add(args) => return add(&access, args, output).await,
        AccessCommand::Token(args) => return token(&access, args, output).await,
        AccessCommand::Revoke(args) => return revoke::run(&access, args, output).await,
        AccessCommand::Copy(args) => return copy::run(&access, args, global, output).await,
        AccessCommand::Explain(args) => return explain(&access, args, output).await,
        AccessCommand::Whoami => caller::show(global, output).await?,
        AccessCommand::Enforce(args) => return enforce(&access, args, global, output).await,
    }
    Ok(Exit::Ok)
}

/// What holds while the rules are not enforced, at a node with this setting `auth.administrators`.
fn unenforced(administrators: &[String]) -> String {
    match administrators {
        [] => "anyone who can reach a node has full access, unless its configuration has auth.administrators".to_owned(),
        names => format!(
            "only {} may do anything, and all other principals are refused. To open the cluster, remove \
             auth.administrators from the configuration of each node",
            names.join(", ")
        ),
    }
}

async fn list(access: &Access, output: Output) -> Result<(), Failure> {
    let table = access.ask(async |admin| admin.access(None).await).await?;
    let document = json!({
        "revision": table.revision,
        "enforced": table.enforced,
        "caller": table.caller,
        "principals": table.principals.iter().map(text::document).collect::<Vec<_>>(),
    });
    if !table.enforced {
        let who = unenforced(&table.administrators);
        output.note(&format!("! until you run quorate access enforce, {who}"));
    }
    output
        .answer(&document, || text::table(&table.principals, output.color) + &text::logins(&table))
}

async fn show(access: &Access, name: &str, output: Output) -> Result<(), Failure> {
    let table = access.ask(async |admin| admin.access(Some(name)).await).await?;
    let principal = table.principals.first().ok_or_else(|| unknown(name))?;
    let mut sponsors: Vec<Principal> = Vec::new();
    // The table may change between the calls, and so seem to have a cycle.
    while let Some(next) = sponsors.last().unwrap_or(principal).sponsor.clone()
        && sponsors.iter().all(|sponsor| sponsor.name != next)
        && let Some(sponsor) =
            access.ask(async |admin| admin.access(Some(&next)).await).await?.principals.pop()
    {
        sponsors.push(sponsor);
    }
    let mut document = text::document(principal);
    document["charged_to"] = sponsors.iter().map(|sponsor| sponsor.name.as_str()).collect();
    let text =
        || text::details(principal, &table.issuers, units::now_ms()) + &text::sponsors(&sponsors);
    output.answer(&document, text)
}

/// The failure for a name that no principal has.
fn unknown(name: &str) -> Failure {
    Failure::refused(format!("no principal is named {name:?}"))
        .advise("quorate access list shows them, quorate access add makes one")
}

/// Adds what `rule` allows. There is one rule for the same logs, with its actions in the order of the
/// cluster.
fn allow(rules: &mut Vec<AccessRule>, rule: &AccessRule) {
    const ORDER: [&str; 15] = [
        "view",
        "read",
        "append",
        "fence",
        "trim",
        "create",
        "delete",
        "configure",
        "replicate",
        "own",
        "observe",
        "operate",
        "access",
        "delegate",
        "admin",
    ];
    let at = rules.iter().position(|old| old.logs == rule.logs).unwrap_or_else(|| {
        rules.push(AccessRule { actions: Vec::new(), logs: rule.logs.clone() });
        rules.len() - 1
    });
    let actions = &mut rules[at].actions;
    actions.extend(rule.actions.iter().cloned());
    actions.sort_by_key(|action| ORDER.iter().position(|known| known == action));
    actions.dedup();
}

async fn add(access: &Access, args: &AddPrincipalArgs, output: Output) -> Result<Exit, Failure> {
    let before = std::cell::Cell::new(None);
    let edit = |old: Option<&Principal>, table: &GetAccessResponse| {
        let old = old.filter(|old| !is_removed(old));
        before.set(old.map(|old| text::rules(&old.rules)));
        let mut new = old.cloned().unwrap_or_default();
        args.name.clone_into(&mut new.name);
        if args.only {
            new.rules.clear();
        }
        args.rules.iter().for_each(|rule| allow(&mut new.rules, rule));
        logins::add(&mut new, &args.logins, table)?;
        let limits = [
            (&mut new.appends_per_s, args.appends_per_s),
            (&mut new.bytes_per_s, args.bytes_per_s),
        ];
        for (limit, given) in limits {
            *limit = given.or(*limit).filter(|limit| *limit > 0);
        }
        // Here 0 is what takes the limit away.
        new.stored_bytes = args.stored_bytes.or(new.stored_bytes);
        if args.no_sponsor {
            new.sponsor = Some(String::new());
        }
        let limit = args.appends_per_s.or(args.bytes_per_s).or(args.stored_bytes);
        // Others lose the Kafka groups that `own` names.
        let excludes = args.rules.iter().flat_map(|rule| &rule.actions).any(|it| it == "own");
        let may_restrict = excludes || (old.is_some() && (args.only || limit.is_some()));
        Ok(if may_restrict { Change::Set(new) } else { Change::Extend(new) })
    };
    let changed = access.change(&args.name, edit).await;
    let changed =
        changed.map_err(|failure| logins::explain_refusal(failure, &args.name, &args.logins))?;
    match before.take() {
        None => output.note(&format!("created the new principal {}", args.name)),
        Some(rules) if args.only => {
            output.note(&format!("this replaces the earlier rules: {rules}"))
        }
        Some(_) => {}
    }
    let what = || {
        let logins = args.logins.iter().map(|login| format!("{login} logs in as {}\n", args.name));
        let rules = text::rules(&changed.principal.rules);
        format!("{} may {rules}\n{}", args.name, logins.collect::<String>())
    };
    let mut document = text::document(&changed.principal);
    // The cluster decides the sponsor, so the request doesn't show it.
    document.as_object_mut().expect("it has fields").remove("sponsor");
    finish_grant(&changed, document, what, output)
}

async fn token(access: &Access, args: &TokenArgs, output: Output) -> Result<Exit, Failure> {
    let token = AccessToken::generate();
    let now_ms = units::now_ms();
    let valid_ms = u64::try_from(args.valid.as_millis()).unwrap_or(u64::MAX);
    let stored = TokenHash {
        sha256: token.sha256().to_vec().into(),
        expires_ms: now_ms.saturating_add(valid_ms),
    };
    let edit = |old: Option<&Principal>, _: &GetAccessResponse| {
        let mut new =
            old.filter(|old| !is_removed(old)).cloned().ok_or_else(|| unknown(&args.name))?;
        // A principal can hold only a few.
        new.tokens.retain(|token| token.expires_ms > now_ms && token.sha256 != stored.sha256);
        new.tokens.push(stored.clone());
        Ok(Change::Extend(new))
    };
    let line = format!("{}\n", token.secret());
    // First, so that no token is issued for a file that can't be written.
    let staged = args.save.as_deref().map(|file| Staged::write(file, &line, 0o600)).transpose()?;
    let changed = access.change(&args.name, edit).await;
    match staged {
        Some(staged) if changed.is_ok() => staged.install()?,
        Some(staged) => staged.discard(),
        None => {}
    }
    let changed = changed?;
    let id = text::id(&stored);
    let until = units::timestamp(stored.expires_ms);
    let valid = format!("token {id} of {} is valid until {until}", args.name);
    let mut document = json!({ "principal": args.name, "id": id, "expires_ms": stored.expires_ms });
    if let Some(file) = &args.save {
        document["file"] = json!(file.to_string_lossy());
        let text = || format!("wrote {}; {valid}\n", file.display());
        return finish_grant(&changed, document, text, output);
    }
    output.note(&format!("{valid}. It is shown only now; keep it secret."));
    quorate_kit::output::keep_stdout_private();
    document["token"] = json!(token.secret());
    finish_grant(&changed, document, || line, output)
}

/// Like [`finish`], but a change that takes nothing away has succeeded even if some lack it.
fn finish_grant(
    changed: &Changed,
    mut document: serde_json::Value,
    text: impl FnOnce() -> String,
    output: Output,
) -> Result<Exit, Failure> {
    let Changed { unconfirmed_nodes, missing_groups, .. } = changed;
    if !changed.is_extension {
        return finish(unconfirmed_nodes, &document, text, output);
    }
    let mut absent = Vec::new();
    if !missing_groups.is_empty() {
        absent.push(name_groups(missing_groups));
    }
    absent.extend(unconfirmed_nodes.iter().map(|node| format!("node {node}")));
    if !absent.is_empty() {
        document["missing_groups"] = json!(missing_groups);
        document["unconfirmed_nodes"] = json!(unconfirmed_nodes);
        output.note(&format!(
            "! {} did not confirm the change, and will get it on returning. It applies everywhere else",
            absent.join(", ")
        ));
    }
    output.answer(&document, text)?;
    Ok(Exit::Ok)
}

/// Prints the answer, and names the nodes that may not know of the change.
fn finish(
    unconfirmed_nodes: &[u64],
    document: &serde_json::Value,
    text: impl FnOnce() -> String,
    output: Output,
) -> Result<Exit, Failure> {
    output.answer(document, text)?;
    let meaning = "It applies to all writes; reads there may follow the old rules";
    name_unconfirmed(unconfirmed_nodes, meaning, output)
}

/// The same for a revoked token or certificate. Only the node that takes a call checks these.
pub(super) fn finish_credential(
    unconfirmed_nodes: &[u64],
    document: &serde_json::Value,
    text: impl FnOnce() -> String,
    output: Output,
) -> Result<Exit, Failure> {
    output.answer(document, text)?;
    name_unconfirmed(unconfirmed_nodes, "Calls there may still be accepted", output)
}

fn name_unconfirmed(
    unconfirmed_nodes: &[u64],
    meaning: &str,
    output: Output,
) -> Result<Exit, Failure> {
    let nodes: Vec<String> = unconfirmed_nodes.iter().map(u64::to_string).collect();
    if nodes.is_empty() {
        return Ok(Exit::Ok);
    }
    let (noun, list) = (if nodes.len() == 1 { "node" } else { "nodes" }, nodes.join(", "));
    output.note(&format!(
        "! {noun} {list} did not confirm the change. {meaning} for up to auth.max_rules_age_s"
    ));
    Ok(Exit::Unknown)
}

async fn explain(access: &Access, args: &ExplainArgs, output: Output) -> Result<Exit, Failure> {
    let log = args.log.as_deref();
    let name = logins::principal_name(access, &args.name).await?;
    if name != args.name {
        output.note(&format!("this login stands for {name}"));
    }
    let answer =
        access.ask(async |admin| admin.explain_access(&name, &args.action, log).await).await?;
    let rule = answer.rule.as_ref().map(text::rule);
    output.answer(&json!({ "allowed": answer.allowed, "rule": rule }), || match &rule {
        Some(rule) => format!("yes: {rule}\n"),
        None => "no: no rule allows it\n".to_owned(),
    })?;
    Ok(if answer.allowed { Exit::Ok } else { Exit::Refused })
}

async fn enforce(
    access: &Access,
    args: &EnforceArgs,
    global: &Global,
    output: Output,
) -> Result<Exit, Failure> {
    let enforced = !args.off;
    let by_jwt = caller::by_jwt(global).await?;
    let edit = |table: &GetAccessResponse| {
        if enforced {
            caller::has_to_be_administrator(global, by_jwt.as_deref(), &table.principals)?;
        }
        Ok((
            ChangeAccessRequest { enforced: Some(enforced), ..Default::default() },
            table.administrators.clone(),
        ))
    };
    let (done, administrators) = access.update(None, edit).await?;
    let text = match enforced {
        true => "access control is on: every caller needs a permission\n".to_owned(),
        false => format!("from now on, {}\n", unenforced(&administrators)),
    };
    let document = json!({
        "enforced": enforced,
        "open": !enforced && administrators.is_empty(),
        "revision": done.revision,
        "unconfirmed_nodes": done.unconfirmed_nodes,
    });
    finish(&done.unconfirmed_nodes, &document, || text, output)
}

#[cfg(test)]
mod tests;
