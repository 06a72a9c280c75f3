//! The permissions that each service needs.
//!
//! This is their only definition. `quorate-node init` and `join` grant them, hints print them, and
//! a test holds `docs/reference/service-permissions.md` to them.

/// A principal for a service, with its rules as `quorate access add --allow` takes them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permissions {
    /// The name that `quorate-node init` and the manual give the principal.
    pub principal: &'static str,
    /// Each has the form `ACTIONS:LOGS`, or is an action on the whole cluster.
    pub rules: Vec<String>,
}

impl Permissions {
    fn of(principal: &'static str, rules: &[&str]) -> Self {
        Self { principal, rules: rules.iter().map(|rule| (*rule).to_owned()).collect() }
    }

    /// A gateway that serves Kafka, with transactions, and perhaps HTTP too.
    #[must_use]
    pub fn kafka() -> Self {
        let own_logs = "read,append,create,fence,trim,configure,delete:_kafka/*";
        Self::of("kafka", &[own_logs, "observe", "view:*", "delegate"])
    }

    /// A gateway that serves only HTTP and the console. Its callers use their own tokens, so it needs
    /// a rule only to report that it runs.
    #[must_use]
    pub fn http_gateway() -> Self {
        Self::of("gateway", &["observe"])
    }

    /// The archiver of all logs.
    #[must_use]
    pub fn archiver() -> Self {
        Self::of("archiver", &["read,configure:*"])
    }

    /// The archiver with `--tokens`.
    #[must_use]
    pub fn archiver_with_tokens() -> Self {
        let mut permissions = Self::archiver();
        permissions.rules.push("access".to_owned());
        permissions
    }

    /// The runner of a link with these patterns. It needs the same at both sites.
    #[must_use]
    pub fn mirror(patterns: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let rules = patterns.into_iter().map(|pattern| format!("replicate:{}", pattern.as_ref()));
        Self { principal: "mirror", rules: rules.collect() }
    }

    /// A dashboard or a script that watches the cluster and its consumers, and changes nothing.
    #[must_use]
    pub fn monitoring() -> Self {
        Self::of("monitoring", &["observe", "view:*"])
    }

    /// The rules as options, quoted for a shell: `--allow observe --allow 'view:*'`.
    #[must_use]
    pub fn options(&self) -> String {
        let option = |rule: &String| {
            if rule.bytes().all(|byte| byte.is_ascii_lowercase()) {
                format!("--allow {rule}")
            } else {
                format!("--allow '{}'", rule.replace('\'', r"'\''"))
            }
        };
        self.rules.iter().map(option).collect::<Vec<_>>().join(" ")
    }

    /// The command that grants the rules to the usual principal.
    #[must_use]
    pub fn command(&self) -> String {
        format!("quorate access add {} {}", self.principal, self.options())
    }
}
