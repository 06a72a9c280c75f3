//! The top of a page: the planted fault, the run to compare with, the command that repeats the run, and what
//! each anomaly means.

use std::{collections::BTreeMap, fmt::Write as _};

use quorate_jepsen_core::check::{Kind, claim};

use super::Counterpart;
use super::plot::escape;

/// The mutant of a run.
#[derive(Clone, Debug)]
pub struct Planted {
    pub name: String,
    /// `None` if this version of the suite has no such mutant.
    pub fault: Option<PlantedFault>,
}

/// What a mutant does wrong, and the properties that it breaks.
#[derive(Clone, Copy, Debug)]
pub struct PlantedFault {
    pub what: &'static str,
    pub breaks: &'static str,
}

/// What a page says about its run apart from its history.
#[derive(Clone, Debug, Default)]
pub struct About {
    /// The fault that was planted in the server, if any.
    pub planted: Option<Planted>,
    /// The same run without the planted fault, or with it if this one is without.
    pub counterpart: Option<Counterpart>,
    /// The command that repeats the run.
    pub repeat: String,
}

/// The text of all that.
#[must_use]
pub fn about(about: &About) -> String {
    let mut out = String::new();
    let mut add = |text: std::fmt::Arguments<'_>| {
        out.write_fmt(text).expect("a String takes everything");
    };
    if let Some(Planted { name, fault }) = &about.planted {
        let what = match fault {
            Some(mutant) => format!("{}. It breaks {}", mutant.what, in_words(mutant.breaks)),
            None => "this version of the suite does not know it".to_owned(),
        };
        add(format_args!(
            "<p class=\"planted\">A fault was planted in this server, to check that the suite finds it. \
             {}: {}.</p>\n",
            escape(name),
            escape(&what)
        ));
    }
    match (&about.counterpart, &about.planted) {
        (Some(other), planted) => add(format_args!(
            "<p class=\"counterpart\">The same run, with the same seed and the same injected faults, but {}: <a href=\"../../{}/index.html\">{}</a>.</p>\n",
            match planted {
                Some(_) => "with the real server",
                None => "with a server that has a planted fault",
            },
            escape(&other.run),
            escape(&other.verdict),
        )),
        (None, Some(_)) => add(format_args!(
            "<p class=\"counterpart\">It was not compared with a run of the real server.</p>\n"
        )),
        (None, None) => {}
    }
    if !about.repeat.is_empty() {
        add(format_args!(
            "<p>To repeat the run: <code>{}</code>. The seed determines the faults and what clients do, \
             but not the timing of threads and the kernel, so a rare anomaly may take several runs.</p>\n",
            escape(&about.repeat)
        ));
    }
    out
}

/// A list of properties such as `P3, P6`, each with its claim.
fn in_words(properties: &str) -> String {
    let with_words = |number: &str| match claim(number) {
        Some(claim) => format!("{number} ({claim})"),
        None => number.to_owned(),
    };
    properties.split(", ").map(with_words).collect::<Vec<_>>().join(" and ")
}

/// A table of the anomalies: how often each was found, what it means, and which property it breaks.
#[must_use]
pub fn kinds(found: &[(Kind, usize)]) -> String {
    if found.is_empty() {
        return String::new();
    }
    let mut out = "<table class=\"kinds\"><tr><th>anomaly</th><th>count</th><th>meaning</th>\
                   <th>broken property</th></tr>\n"
        .to_owned();
    for (kind, count) in found {
        let property = kind.property();
        writeln!(
            out,
            "<tr><td><a href=\"#{kind}\">{kind}</a></td><td>{count}</td><td>{}</td>\
             <td>{property}: {}</td></tr>",
            escape(kind.what()),
            escape(claim(property).unwrap_or_default())
        )
        .expect("a String takes everything");
    }
    out + "</table>\n"
}

/// Anomalies that clients can see come first. Those found by the stamps of answers follow, as they often are
/// other signs of the same violation.
#[must_use]
pub fn ordered(kinds: &BTreeMap<Kind, usize>) -> Vec<(Kind, usize)> {
    let mut kinds: Vec<_> = kinds.iter().map(|(kind, count)| (*kind, *count)).collect();
    let of_stamps = |kind: Kind| matches!(kind, Kind::PositionBackwards | Kind::TermRewritten);
    kinds.sort_by_key(|(kind, _)| of_stamps(*kind));
    kinds
}

#[cfg(test)]
mod tests {
    use super::*;

    fn planted(name: &str) -> Option<Planted> {
        let known = crate::suite::mutants::known(name).ok();
        let fault = known.map(|mutant| PlantedFault { what: mutant.what, breaks: mutant.breaks });
        Some(Planted { name: name.to_owned(), fault })
    }

    #[test]
    fn properties_have_their_claims() {
        let text = kinds(&[(Kind::DuplicateRecord, 62)]);
        assert!(text.contains("P4: A record is in the log only once"), "{text}");
        let text = in_words("P3, P6");
        assert!(text.starts_with("P3 (An acknowledged record is in the log"), "{text}");
        assert!(text.contains(") and P6 (Appends and linearizable reads"), "{text}");
    }

    #[test]
    fn the_page_of_a_planted_fault_links_to_the_run_without_it() {
        let other = Counterpart { verdict: "valid".to_owned(), run: "a-absent/1".to_owned() };
        let mut of_mutant = About {
            planted: planted("no_dedupe"),
            counterpart: Some(other),
            repeat: "jepsen/run.sh mutants --only no_dedupe --seed 7".to_owned(),
        };
        let text = about(&of_mutant);
        for part in [
            "a producer&apos;s retry is stored as a new batch. It breaks P4 (A record is in",
            "with the real server: <a href=\"../../a-absent/1/index.html\">valid</a>",
            "<code>jepsen/run.sh mutants --only no_dedupe --seed 7</code>",
        ] {
            let part = part.replace("&apos;", "'");
            assert!(text.contains(&part), "{part:?} is not in {text}");
        }
        of_mutant.counterpart = None;
        assert!(about(&of_mutant).contains("It was not compared with a run of the real server"));
    }

    #[test]
    fn an_ordinary_run_has_only_the_command_that_repeats_it() {
        let repeat = "jepsen/run.sh test --seed 7".to_owned();
        let text = about(&About { repeat, ..About::default() });
        assert_eq!(text.matches("<p").count(), 1, "{text}");
    }
}
