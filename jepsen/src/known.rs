//! The known failures: promises that the product doesn't keep yet.
//!
//! A listed failure is printed, and leaves the run valid. There are two kinds:
//! - One in [`ALL`] has a case that provokes exactly that failure every time, and reports to
//!   [`judge`]. If its case passes, the run is invalid, so the entry can't outlive a fix.
//! - One in [`UNDER_FAULTS`] is a finding of the general checks, which depends on where a fault
//!   strikes. It is excused only during the turn of a listed fault.

use crate::{finding::Finding, nemesis::fault::Kind, record::Recorder};

/// A known failure.
#[derive(Clone, Copy, Debug)]
pub struct Known {
    /// The name of its finding.
    pub name: &'static str,
    pub what: &'static str,
}

/// The list.
pub const ALL: &[Known] = &[];

/// A known cause, with the faults that provoke it and the names of its findings.
#[derive(Clone, Copy, Debug)]
pub struct UnderFaults {
    pub what: &'static str,
    pub faults: &'static [Kind],
    pub findings: &'static [&'static str],
}

pub const UNDER_FAULTS: &[UnderFaults] = &[];

/// The line to print, if this finding is known under this fault.
#[must_use]
pub fn excuse(finding: &Finding, fault: Kind) -> Option<String> {
    let Finding { name, what } = finding;
    let cause = cause(UNDER_FAULTS, name, fault)?;
    Some(format!("known failure {name} under {fault}: {cause} ({what})"))
}

fn cause(list: &[UnderFaults], name: &str, fault: Kind) -> Option<&'static str> {
    let is_listed = |it: &&UnderFaults| it.faults.contains(&fault) && it.findings.contains(&name);
    list.iter().find(is_listed).map(|known| known.what)
}

/// Records the result of the case with this name. `failure` is what it saw, or `None` if it passed.
/// A case that goes wrong in any other way must report that under another name.
pub fn judge(recorder: &Recorder, name: &'static str, failure: Option<String>) {
    match verdict(ALL, name, failure) {
        Ok(None) => {}
        Ok(Some(line)) => recorder.known(line),
        Err(finding) => recorder.found(&finding),
    }
}

/// Returns the line to print for a known failure.
fn verdict(
    list: &[Known],
    name: &'static str,
    failure: Option<String>,
) -> Result<Option<String>, Finding> {
    match (list.iter().find(|known| known.name == name), failure) {
        (None, None) => Ok(None),
        (None, Some(what)) => Err(Finding { name, what }),
        (Some(known), Some(seen)) => {
            Ok(Some(format!("known failure {name}: {} ({seen})", known.what)))
        }
        (Some(_), None) => Err(Finding {
            name: "known-failure-passes",
            what: format!("{name} did not fail; if it is fixed, delete it from {}", file!()),
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIST: &[Known] = &[Known { name: "listed", what: "it breaks" }];

    #[test]
    fn a_listed_case_must_fail() {
        let line = verdict(LIST, "listed", Some("1 of 3".into())).unwrap();
        assert_eq!(line.unwrap(), "known failure listed: it breaks (1 of 3)");
        assert_eq!(verdict(LIST, "listed", None).unwrap_err().name, "known-failure-passes");
    }

    #[test]
    fn a_finding_is_excused_only_under_its_own_faults() {
        let list = [UnderFaults { what: "slow", faults: &[Kind::Kill], findings: &["listed"] }];
        assert_eq!(cause(&list, "listed", Kind::Kill), Some("slow"));
        assert_eq!(cause(&list, "listed", Kind::Pause), None);
        assert_eq!(cause(&list, "other", Kind::Kill), None);
    }

    #[test]
    fn any_other_case_must_pass() {
        assert_eq!(verdict(LIST, "other", None), Ok(None));
        assert_eq!(verdict(LIST, "other", Some("1 of 3".into())).unwrap_err().name, "other");
    }
}
