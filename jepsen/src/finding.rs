//! Errors that are a result of a run. Every other error is a failure of the suite itself.

/// A record has a good copy on a live node, but can't be read.
pub const UNREADABLE: &str = "unreadable";

/// A broken promise that the checkers of histories can't see. Mutants are caught by its name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{name}: {what}")]
pub struct Finding {
    pub name: &'static str,
    pub what: String,
}

/// The servers did not behave like a healthy cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unhealthy(pub String);

/// The text of an error that is a result. For a finding, it begins with the name.
#[must_use]
pub fn as_result(error: &anyhow::Error) -> Option<String> {
    let whole = format!("{error:#}");
    let Some(finding) = error.downcast_ref::<Finding>() else {
        return error.is::<Unhealthy>().then_some(whole);
    };
    let prefix = format!("{}: ", finding.name);
    Some(format!("{prefix}{}", whole.replacen(&prefix, "", 1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_keeps_its_name_in_front_of_any_context() {
        let finding = anyhow::Error::new(Finding { name: "misplaced", what: "group 2".into() });
        let text = as_result(&finding.context("after move"));
        assert_eq!(text.as_deref(), Some("misplaced: after move: group 2"));
        assert_eq!(as_result(&anyhow::anyhow!("nft is missing")), None);
    }
}
