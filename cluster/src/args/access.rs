//! `quorate access`.

use std::{path::PathBuf, time::Duration};

use clap::{Args, Subcommand};
use quorate_client::AccessRule;
use quorate_kit::{access::LoginText, output::units};

/// Manage principals, permissions and tokens.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  quorate access list\n  \
    quorate access add billing --allow 'append,read:orders/*'\n  \
    quorate access token billing --valid 90d > billing.token\n  \
    quorate access revoke billing")]
pub struct AccessArgs {
    #[command(subcommand)]
    pub command: AccessCommand,
}

/// `quorate access ...`.
#[derive(Debug, Subcommand)]
pub enum AccessCommand {
    /// List the principals and what they may do
    #[command(after_help = "Examples:\n  quorate access list\n  quorate access list --output json")]
    List,
    /// Show a principal, with its tokens, logins, revoked certificates and sponsors
    #[command(after_help = "Example:\n  quorate access show billing")]
    Show {
        /// The principal's name
        name: String,
    },
    /// Add a principal, or add rules and logins to an existing principal
    Add(AddPrincipalArgs),
    /// Issue a token and print it
    Token(TokenArgs),
    /// Revoke a token, a login, or all permissions of a principal
    Revoke(RevokeArgs),
    /// Copy principals and their tokens from another cluster
    Copy(CopyPrincipalsArgs),
    /// Explain whether a principal is allowed an action
    Explain(ExplainArgs),
    /// Show which principal your credentials stand for
    #[command(after_help = "Examples:\n  quorate access whoami\n  \
        quorate access whoami --token-file /var/run/secrets/quorate/token --output json\n\n\
        It needs no permission. If the credentials are refused, it prints the reason and exits with 1.")]
    Whoami,
    /// Turn on access control: refuse callers without permission
    Enforce(EnforceArgs),
}

/// Add a principal, or add rules and logins to an existing principal.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate access add billing --allow 'append,read:orders/*' --allow read:prices\n  \
    quorate access add shop --allow 'append,read:payments/#'\n  \
    quorate access add shop --allow 'own:kafka:shop.*' --allow 'own:kafka-txn:shop.*'\n  \
    quorate access add second-worker --allow read,own:jobs\n  \
    quorate access add monitoring --allow observe --allow 'view:*'\n  \
    quorate access add billing --login k8s:sub=system:serviceaccount:shop:billing\n  \
    quorate access add billing --only --allow read:prices\n  \
    quorate access add billing --bytes-per-s 10MiB --stored-bytes 50GiB\n\n\
    A rule is ACTIONS:LOGS. LOGS is a name, a prefix that ends with '/', ':', '.', '-' or '_' and \
    a '*' (orders/*), a topic with all its partitions (payments/#), or '*' alone.\n\
    Actions on logs:     view read append fence trim create delete configure replicate own\n\
    On Kafka's groups (kafka:GROUP) and transactional ids (kafka-txn:ID):  own\n\
    On the whole cluster, without LOGS:  observe operate access delegate admin\n\
    view shows records, cursors and lag. read includes it, and also allows consuming.\n\
    own on a log allows using cursors that belong to other principals. On a group or an id, it \
    closes that name to principals that lack it.\n\
    Anything that no rule allows is refused. The principal authenticates with a certificate \
    (quorate cert client), a token (quorate access token) or a JWT (--login).")]
pub struct AddPrincipalArgs {
    /// Its name: letters, digits, '.', '_' and '-'
    pub name: String,
    /// A rule to grant; can be repeated
    #[arg(long = "allow", value_name = "RULE", value_parser = parse_rule)]
    #[arg(required_unless_present_any = ["appends_per_s", "bytes_per_s", "stored_bytes", "no_sponsor", "logins"])]
    pub rules: Vec<AccessRule>,
    /// Let the JWTs whose claim has this value stand for it; only for administrators. ISSUER is a
    /// name in the nodes' auth.issuers; can be repeated
    #[arg(long = "login", value_name = "ISSUER:CLAIM=VALUE")]
    pub logins: Vec<LoginText>,
    /// Replace its existing rules
    #[arg(long, requires = "rules")]
    pub only: bool,
    /// Limit its appends per second on each node; 0 removes the limit
    #[arg(long, value_name = "N")]
    pub appends_per_s: Option<u64>,
    /// Limit its appended bytes per second on each node, such as 10MiB; 0 removes the limit
    #[arg(long, value_name = "SIZE", value_parser = parse_rate)]
    pub bytes_per_s: Option<u64>,
    /// Limit the size of the logs that it and its dependants create, all together, such as 50GiB; 0 removes the limit
    #[arg(long, value_name = "SIZE", value_parser = units::parse_bytes_or_zero)]
    pub stored_bytes: Option<u64>,
    /// Stop charging the principal that created it; only for administrators
    #[arg(long)]
    pub no_sponsor: bool,
}

/// Issue a token and print it.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate access token billing --valid 90d > billing.token\n  \
    quorate access token billing --save /etc/billing/token\n\n\
    The token is printed once: the cluster keeps only its hash. Programs read it from the file \
    named by QUORATE_TOKEN_FILE. To rotate a token, replace that file with --save, and then revoke \
    the old token: a principal can have several. A token in use raises an alarm 21 days before it \
    expires, or in the last quarter of a shorter lifetime.")]
pub struct TokenArgs {
    /// The principal's name
    pub name: String,
    /// How long the token is valid: 12h, 90d
    #[arg(long, value_name = "TIME", default_value = "90d", value_parser = units::parse_period)]
    pub valid: Duration,
    /// Write the token to this file instead of printing it. An existing file is replaced in one
    /// step, and keeps its owner and permissions, so a running program never reads an empty one
    #[arg(long, value_name = "FILE")]
    pub save: Option<PathBuf>,
}

/// Revoke a token, a login, or all permissions of a principal.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate access revoke billing\n  \
    quorate access revoke billing --token 3fa2c1d0\n  \
    quorate access revoke billing --login k8s:sub=system:serviceaccount:shop:billing\n\n\
    Once the command returns, no append by that principal takes effect. If some nodes can't \
    confirm the change, the command lists them and exits with 3; reads on those nodes may follow \
    the old rules for up to auth.max_rules_age_s.\n\n\
    A link carries the revocation to its mirror within seconds, or as soon as it runs again.")]
pub struct RevokeArgs {
    /// The principal's name
    pub name: String,
    /// Only this token: its id in quorate access show, or the token itself
    #[arg(long, value_name = "ID")]
    pub token: Option<String>,
    /// Only this login, as quorate access show prints it
    #[arg(long, value_name = "ISSUER:CLAIM=VALUE", conflicts_with = "token")]
    pub login: Option<LoginText>,
}

/// Copy principals and their tokens from another cluster.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate access copy --from eu.toml --dry-run\n  \
    quorate access copy --from eu.toml\n  \
    quorate access copy --from eu.toml --principal billing --overwrite billing\n\n\
    Copies rules, limits, sponsors, logins and the tokens' hashes, so that programs can use the same token at both \
    clusters. Repeat it to copy later changes and revocations. Whatever was revoked or changed at \
    this cluster is withheld and listed, and the exit code is then 4. This cluster's own \
    administrators and runners are never changed, except that revoked certificates are copied for \
    all principals. You must be an administrator here, and need \
    access and read:_quorate/audit at the other cluster.")]
pub struct CopyPrincipalsArgs {
    /// The other cluster's profile: endpoints, ca, certificate, key and token_file
    #[arg(long, value_name = "PROFILE")]
    pub from: PathBuf,
    /// Copy only this principal; can be repeated [default: all without admin or replicate]
    #[arg(long = "principal", value_name = "NAME")]
    pub principals: Vec<String>,
    /// Leave this principal as it is; can be repeated
    #[arg(long, value_name = "NAME")]
    pub except: Vec<String>,
    /// Replace this principal although it was changed or revoked here. It loses the tokens that
    /// were issued here, and revoked tokens stay revoked; can be repeated
    #[arg(long, value_name = "NAME")]
    pub overwrite: Vec<String>,
    /// Only show what would change
    #[arg(long)]
    pub dry_run: bool,
}

/// Explain whether a principal is allowed an action.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  quorate access explain billing append orders/eu\n  \
    quorate access explain monitoring observe\n  \
    quorate access explain k8s:sub=system:serviceaccount:shop:billing append orders/eu\n\n\
    The exit code is 0 for yes and 1 for no.")]
pub struct ExplainArgs {
    /// The principal's name, or one of its logins as ISSUER:CLAIM=VALUE
    pub name: String,
    /// The action: view, read, append, fence, trim, create, delete, configure, replicate, own,
    /// observe, operate, access, delegate or admin
    pub action: String,
    /// The log's name, for actions on logs. For own also kafka:GROUP or kafka-txn:ID
    pub log: Option<String>,
}

/// Turn on access control: refuse callers without permission.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Example:\n  \
    quorate access enforce\n\n\
    To secure an open cluster, first add the principals and give each program its certificate or \
    token, then run this command as an administrator. A cluster that is first started with \
    auth.administrators is never open.")]
pub struct EnforceArgs {
    /// Turn access control off again
    #[arg(long)]
    pub off: bool,
}

/// clap parser: a number of bytes, also 0.
fn parse_rate(text: &str) -> Result<u64, String> {
    let size = text.strip_suffix("/s").unwrap_or(text);
    // In a rate of bytes, `m` can mean nothing but MiB.
    units::parse_bytes_or_zero(&size.replace('m', "M"))
}

/// Actions that concern the cluster and not a log.
const OF_THE_CLUSTER: [&str; 5] = ["observe", "operate", "access", "delegate", "admin"];

/// clap parser: `append,read:orders/*`, `observe`. The cluster checks the names.
fn parse_rule(text: &str) -> Result<AccessRule, String> {
    let (actions, logs) = match text.split_once(':') {
        Some((actions, logs)) => (actions, Some(logs)),
        None => (text, None),
    };
    let actions: Vec<String> = actions.split(',').map(|action| action.trim().to_owned()).collect();
    if let Some(action) = actions.iter().find(|action| action.is_empty() || action.contains('/')) {
        return Err(format!(
            "{action:?} is not an action: use ACTIONS:LOGS, such as append,read:orders/*"
        ));
    }
    let everywhere = || actions.iter().all(|action| OF_THE_CLUSTER.contains(&action.as_str()));
    let logs = match logs {
        Some("") => return Err("a name or * has to follow the colon".to_owned()),
        Some(logs) => logs.to_owned(),
        None if text == "own" => {
            return Err("of what? Use own:LOG, own:kafka:GROUP or own:kafka-txn:ID".to_owned());
        }
        None if everywhere() => "*".to_owned(),
        None => return Err(format!("on which logs? Use {text}:NAME, {text}:PREFIX/* or {text}:*")),
    };
    Ok(AccessRule { actions, logs })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_as_people_write_them() {
        for (text, actions, logs) in [
            ("append,read:orders/*", &["append", "read"][..], "orders/*"),
            ("read:a:b", &["read"], "a:b"),
            ("observe, operate", &["observe", "operate"], "*"),
            ("admin", &["admin"], "*"),
            ("delegate", &["delegate"], "*"),
        ] {
            let rule = parse_rule(text).unwrap();
            assert_eq!(
                (&rule.actions[..], rule.logs.as_str()),
                (&actions.iter().map(|a| (*a).to_owned()).collect::<Vec<_>>()[..], logs)
            );
        }
        for (text, why) in [
            ("read", "read:PREFIX/*"),
            ("read,observe", "on which logs?"),
            ("own", "own:kafka:GROUP"),
            ("orders/*", "is not an action"),
            ("", "is not an action"),
            ("read,:a", "is not an action"),
            ("read:", "has to follow"),
        ] {
            let message = parse_rule(text).unwrap_err();
            assert!(message.contains(why), "{text:?}: {message}");
        }
    }
}
