//! The known failures: promises that the product doesn't keep yet.
//!
//! Each has a case that provokes exactly that failure every time, and reports to [`judge`]. A listed
//! failure leaves the run valid. If its case passes, the run is invalid, so the list can't outlive a
//! fix. Once an entry is deleted, its case is an ordinary check.

use crate::{finding::Finding, record::Recorder};

/// A known failure.
#[derive(Clone, Copy, Debug)]
pub struct Known {
    /// The name of its finding.
    pub name: &'static str,
    pub what: &'static str,
}

/// The list.
pub const ALL: &[Known] = &[];

/// Records the result of the case with this name. `failure` is what it saw, or `None` if it passed.
/// A case that goes wrong in any other way must report that under another name.
pub fn judge(recorder: &Recorder, name: &'static str, failure: Option<String>) {
    match verdict(ALL, name, failure) {
        Ok(None) => {}
        Ok(Some(line)) => {
            recorder.fault(&line);
            recorder.summarize(line);
        }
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
    fn any_other_case_must_pass() {
        assert_eq!(verdict(LIST, "other", None), Ok(None));
        assert_eq!(verdict(LIST, "other", Some("1 of 3".into())).unwrap_err().name, "other");
    }
}
