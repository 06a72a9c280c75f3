//! Gives the services' principals their permissions, by running `quorate access` as the administrator
//! whom `init` has created.

use std::collections::BTreeSet;

use serde::Deserialize;

use super::{Principal, system};
use crate::{
    advice,
    join::{
        Failed,
        files::{Folder, PROFILE},
    },
};

/// Long enough for a node that has just started to elect itself.
const TIMEOUT: &str = "60s";

/// The output of `quorate access list`.
#[derive(Deserialize)]
struct Table {
    principals: Vec<Listed>,
}

#[derive(Deserialize)]
pub(super) struct Listed {
    name: String,
    rules: Vec<Rule>,
    tokens: Vec<serde_json::Value>,
    logins: Vec<serde_json::Value>,
    sponsor: Option<String>,
}

#[derive(Deserialize)]
struct Rule {
    actions: Vec<String>,
    logs: String,
}

/// What a service's principal needs.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    Nothing,
    Grant,
    /// Somebody else may be using the name, and would gain the service's permissions.
    AskOperator,
}

impl Listed {
    fn has(&self, rule: &str) -> bool {
        let (actions, logs) = rule.split_once(':').unwrap_or((rule, "*"));
        let rules = self.rules.iter().filter(|held| held.logs == logs);
        let held: Vec<&str> = rules.flat_map(|held| &held.actions).map(String::as_str).collect();
        actions.split(',').all(|action| held.contains(&action))
    }
}

pub(super) fn step(principal: Principal, listed: &[Listed]) -> Step {
    let Some(found) = listed.iter().find(|listed| listed.name == principal.name()) else {
        return Step::Grant;
    };
    let has_sponsor = found.sponsor.as_ref().is_some_and(|sponsor| !sponsor.is_empty());
    if principal.permissions().rules.iter().all(|rule| found.has(rule)) {
        Step::Nothing
    } else if has_sponsor || !found.tokens.is_empty() || !found.logins.is_empty() {
        Step::AskOperator
    } else {
        Step::Grant
    }
}

/// Adds the rules that `wanted` lack, and removes none. Returns a line for each change.
pub fn grant(folder: &Folder, wanted: &[Principal]) -> Result<Vec<String>, Failed> {
    if wanted.is_empty() {
        return Ok(Vec::new());
    }
    let profile = folder.path(PROFILE);
    let access = |words: &[&str]| {
        let mut command = system::quorate();
        command.arg("--profile").arg(&profile);
        command.args(["--no-env", "--timeout", TIMEOUT, "--output", "json", "access"]);
        system::run(command.args(words))
    };
    let table: Table = serde_json::from_str(&access(&["list"])?).map_err(|why| {
        Failed::wrong(format!("can't read the output of quorate access list: {why}"))
    })?;
    let mut lines = Vec::new();
    for principal in wanted.iter().copied().collect::<BTreeSet<_>>() {
        let permissions = principal.permissions();
        let name = permissions.principal;
        match step(principal, &table.principals) {
            Step::Nothing => {}
            Step::Grant => {
                let mut words = vec!["add", name];
                words.extend(permissions.rules.iter().flat_map(|rule| ["--allow", rule.as_str()]));
                access(&words)?;
                lines.push(format!("the principal {name} may {}", permissions.rules.join(" ")));
            }
            Step::AskOperator => {
                return Err(Failed::wrong(format!(
                    "the principal {name} exists, and has tokens, logins or a sponsor. If it belongs \
                     to this service, grant the permissions yourself: quorate --profile {} --no-env \
                     access add {name} {}",
                    advice::path(&profile),
                    permissions.options()
                )));
            }
        }
    }
    Ok(lines)
}
