//! What a drill has checked and found, for people and programs.

use serde::Serialize;
use serde_json::{Value, json};

use crate::{
    exit::{Exit, Failure},
    output::{Output, Style, table::paint},
    target,
};

/// People get this many findings of a check, and this many names in a finding.
const SHOWN: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// An application would not survive, or that could not be checked.
    Failure,
    Warning,
}

/// One problem.
#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    /// A stable name for programs.
    pub check: &'static str,
    pub severity: Severity,
    pub what: String,
    /// Commands that name their cluster. If no command can fix the problem, they show more about it.
    pub fix: Vec<String>,
}

impl Finding {
    /// Adds a command. Unless it names a cluster, it is for the cluster of this process.
    pub fn fix(&mut self, command: impl AsRef<str>) -> &mut Self {
        self.fix.push(target::qualify(command.as_ref()));
        self
    }
}

/// The checks that were made, with their findings.
#[derive(Clone, Debug, Default)]
pub struct Report {
    checks: Vec<&'static str>,
    pub findings: Vec<Finding>,
}

impl Report {
    /// The next findings belong to this check.
    pub fn begin(&mut self, check: &'static str) {
        self.checks.push(check);
    }

    pub fn add(&mut self, severity: Severity, what: impl AsRef<str>) -> &mut Finding {
        let check = *self.checks.last().expect("a finding belongs to a check that has begun");
        let what = what.as_ref().replace(char::is_control, " ");
        self.findings.push(Finding { check, severity, what, fix: Vec::new() });
        self.findings.last_mut().expect("one was just added")
    }

    pub fn fail(&mut self, what: impl AsRef<str>) -> &mut Finding {
        self.add(Severity::Failure, what)
    }

    pub fn warn(&mut self, what: impl AsRef<str>) -> &mut Finding {
        self.add(Severity::Warning, what)
    }

    /// Only the findings, for people.
    #[must_use]
    pub fn findings_text(&self, color: bool) -> String {
        self.checks.iter().map(|check| self.text_of(check, color)).collect()
    }

    fn text_of(&self, check: &str, color: bool) -> String {
        let mut findings: Vec<&Finding> =
            self.findings.iter().filter(|f| f.check == check).collect();
        findings.sort_by_key(|finding| finding.severity);
        let mut text = String::new();
        for finding in findings.iter().take(SHOWN) {
            match finding.severity {
                Severity::Failure => paint("FAILED   ", Style::Bad, color, &mut text),
                Severity::Warning => paint("warning  ", Style::Warn, color, &mut text),
            }
            text += &format!("{check}: {}\n", finding.what);
            text.extend(finding.fix.iter().map(|command| format!("           {command}\n")));
        }
        if findings.len() > SHOWN {
            text +=
                &format!("         and {} more; --output json lists all\n", findings.len() - SHOWN);
        }
        text
    }

    /// Prints the result of a drill after its `summary`, or as further fields of its `document`.
    /// If `strict`, a warning fails it too.
    ///
    /// # Errors
    /// Stdout can't be written to.
    pub fn answer(
        &self,
        mut document: Value,
        summary: &str,
        strict: bool,
        output: Output,
    ) -> Result<Exit, Failure> {
        let passed = self.findings.iter().all(|f| f.severity == Severity::Warning && !strict);
        document["passed"] = json!(passed);
        document["checks"] = json!(self.checks);
        document["findings"] = json!(self.findings);
        let printed = output.answer(&document, || {
            let mut text = format!("{summary}\n");
            for check in &self.checks {
                let findings = self.text_of(check, output.color);
                if findings.is_empty() {
                    paint("ok       ", Style::Good, output.color, &mut text);
                    text += &format!("{check}\n");
                }
                text += &findings;
            }
            text + if passed { "\nThe drill passed.\n" } else { "\nThe drill failed.\n" }
        });
        keep_verdict(printed, if passed { Exit::Ok } else { Exit::Differs })
    }
}

/// A closed pipe usually ends a command successfully, which must not hide a bad verdict.
///
/// # Errors
/// The answer could not be `printed` for another reason.
pub fn keep_verdict(printed: Result<(), Failure>, verdict: Exit) -> Result<Exit, Failure> {
    match printed {
        Err(failure) if !failure.is_quiet() => Err(failure),
        _ => Ok(verdict),
    }
}

/// The first of some names, for a sentence.
pub fn some_of(names: impl IntoIterator<Item = impl ToString>) -> String {
    let mut names = names.into_iter();
    let first: Vec<String> = names.by_ref().take(SHOWN).map(|name| name.to_string()).collect();
    match names.count() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}
