//! Commands for the settings that a restore leaves to the operator.

use quorate_kit::{
    access::{LoginText, RevokedCertificate},
    output::units,
    shell, target,
};
use quorate_proto::{
    admin::v1::{Login, Principal},
    v1::{OnFull, Retention},
};

/// Turns a log's retention on.
pub(super) fn retention(log: &str, retention: &Retention) -> Option<String> {
    let flag = |set: bool, name: &str| set.then(|| name.to_owned());
    let options = [
        retention.max_age_ms.map(|ms| format!("--max-age={}", duration(ms))),
        retention.max_bytes.map(|n| format!("--max-bytes={n}B")),
        retention.max_records.map(|n| format!("--max-records={n}")),
        flag(retention.on_full() == OnFull::RefuseAppends, "--refuse-when-full"),
        retention.delete_idle_ms.map(|ms| format!("--delete-idle={}", duration(ms))),
        flag(retention.trim_acknowledged, "--trim-acknowledged"),
    ];
    command("log retention", log, options.into_iter().flatten().collect())
}

/// Turns the expiry of a table's rows on.
pub(super) fn expiry(table: &str) -> Option<String> {
    command("log table-limits", table, vec!["--expiry=on".to_owned()])
}

/// Lets a log serve its expired records from the archive.
pub(super) fn archive_reads(log: &str) -> String {
    target::qualify(&format!("quorate log archive-reads {} on", shell::operand(log)))
}

/// Grants a principal its rules, logins and limits. `None` if it has none.
pub(super) fn access(principal: &Principal) -> Option<String> {
    let rules = principal.rules.iter();
    let rules = rules.map(|rule| format!("--allow={}:{}", rule.actions.join(","), rule.logs));
    let limits = [
        principal.appends_per_s.map(|n| format!("--appends-per-s={n}")),
        principal.bytes_per_s.map(|n| format!("--bytes-per-s={n}B")),
        principal.stored_bytes.map(|n| format!("--stored-bytes={n}B")),
    ];
    // The command gives a login no end, so one that has an end is left out.
    let lasting = principal.tokens.iter().filter(|token| token.expires_ms == Login::NEVER_EXPIRES);
    let logins = lasting.filter_map(|token| principal.login_of(token));
    let logins = logins.map(|login| format!("--login={}", LoginText::of(login, &[])));
    let options = rules.chain(logins).chain(limits.into_iter().flatten());
    command("access add", &principal.name, options.collect())
}

/// Revokes the certificates that a principal would otherwise accept again.
pub(super) fn revocations(principal: &Principal) -> impl Iterator<Item = String> {
    let revoked = RevokedCertificate::unexpired(principal, units::now_ms());
    revoked.map(|certificate| target::qualify(&format!("quorate {}", certificate.subcommand())))
}

fn command(subcommand: &str, name: &str, mut words: Vec<String>) -> Option<String> {
    if words.is_empty() {
        return None;
    }
    if name.starts_with('-') {
        words.extend(["--".to_owned(), name.to_owned()]);
    } else {
        words.insert(0, name.to_owned());
    }
    Some(target::qualify(&format!("quorate {subcommand} {}", shell::command(words))))
}

/// In the largest unit that is exact.
fn duration(ms: u64) -> String {
    let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "min"), (1000, "s")];
    let exact = units.into_iter().find(|(size, _)| ms.is_multiple_of(*size));
    let (size, unit) = exact.unwrap_or((1, "ms"));
    format!("{}{unit}", ms / size)
}

#[cfg(test)]
mod tests {
    use quorate_kit::output::units::parse_period;
    use quorate_proto::admin::v1::Rule;

    use super::*;

    #[test]
    fn a_duration_is_read_back_exactly() {
        for ms in [1, 1500, 90_000, 360_000, 3_600_000, 604_800_000, 604_800_001] {
            assert_eq!(parse_period(&duration(ms)).unwrap().as_millis(), u128::from(ms));
        }
    }

    #[test]
    fn names_and_rules_are_quoted() {
        let week = Retention { max_age_ms: Some(604_800_000), ..Retention::default() };
        assert_eq!(retention("{t}a", &week).unwrap(), "quorate log retention '{t}a' --max-age=7d");
        assert_eq!(retention("-a", &week).unwrap(), "quorate log retention --max-age=7d -- -a");

        let rule = Rule { actions: vec!["append".into(), "read".into()], logs: "orders/*".into() };
        let nobody = Principal { name: "billing".into(), ..Principal::default() };
        assert_eq!(access(&nobody), None);
        let mut pod = nobody.clone();
        pod.add_login(Login::from_label("https://id sub a:b").unwrap(), Login::NEVER_EXPIRES);
        assert_eq!(access(&pod).unwrap(), "quorate access add billing --login=https://id:sub=a:b");
        assert_eq!(
            access(&Principal { rules: vec![rule], bytes_per_s: Some(9), ..nobody }).unwrap(),
            "quorate access add billing '--allow=append,read:orders/*' --bytes-per-s=9B"
        );
    }
}
