//! A run with a planted fault is compared with the same run without it. Each of the two names the other, so
//! that their pages can link to each other.

use anyhow::Result;

use super::drive::{self, Finished};
use crate::{report::Counterpart, verdict::results};

/// The entry for this run.
fn entry(run: &Finished) -> Counterpart {
    let parts: Vec<_> = run.dir.iter().rev().take(2).map(|part| part.to_string_lossy()).collect();
    let run_of = parts.iter().rev().map(AsRef::as_ref).collect::<Vec<&str>>().join("/");
    Counterpart { verdict: results::name(run.results.verdict()).to_owned(), run: run_of }
}

/// Makes each of two runs name the other, and writes their pages again.
///
/// # Errors
/// A folder can't be written, or a run can't be read.
pub fn join(one: &Finished, other: &Finished) -> Result<()> {
    for (of, with) in [(one, other), (other, one)] {
        entry(with).write(&of.dir)?;
        drive::analyze(&of.dir)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorate_jepsen_core::history::History;

    use super::*;
    use crate::{
        suite::{mutant_table, options::Options},
        verdict::{results::Results, timeline},
    };

    #[test]
    fn a_run_is_known_by_its_name_and_time_and_read_back() {
        let dir = std::env::temp_dir().join(format!("quorate-counterpart-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        assert_eq!(Counterpart::read(&dir).unwrap(), None);
        let results = Results::of(&History::default(), &[], 30_000);
        let run = Finished { dir: "/store/mutant-x-absent/2026".into(), results };
        let known = entry(&run);
        assert_eq!((&*known.run, &*known.verdict), ("mutant-x-absent/2026", "unknown"));
        known.write(&dir).unwrap();
        assert_eq!(Counterpart::read(&dir).unwrap(), Some(known));
        std::fs::write(dir.join(crate::report::counterpart::FILE), "{}").unwrap();
        let why = Counterpart::read(&dir).unwrap_err();
        assert!(format!("{why:#}").contains("names no run"), "{why:#}");
        std::fs::remove_dir_all(&dir).unwrap();
    }
    #[test]
    fn each_page_links_to_the_other() {
        let store = std::env::temp_dir().join(format!("quorate-joined-{}", std::process::id()));
        let run = |name: &str, options: &Options| {
            let dir = store.join(name).join("2026");
            std::fs::create_dir_all(&dir).unwrap();
            let history = History { name: name.to_owned(), seed: 5, ..History::default() };
            history.write(std::fs::File::create(dir.join("history.jsonl")).unwrap()).unwrap();
            std::fs::write(dir.join(timeline::FILE), "").unwrap();
            let options = serde_json::to_vec(options).unwrap();
            std::fs::write(dir.join("options.json"), options).unwrap();
            let results = drive::analyze(&dir).unwrap().1;
            Finished { dir, results }
        };
        let mutant = &mutant_table::ALL[0];
        let [of_mutant, without] = [true, false].map(|planted| {
            let options = mutant.options(&Options::default(), planted);
            run(&options.name().unwrap(), &options)
        });
        let page = |run: &Finished| std::fs::read_to_string(run.dir.join("index.html")).unwrap();
        assert!(page(&of_mutant).contains("not compared with a run"));
        join(&of_mutant, &without).unwrap();
        for (of, with) in [(&of_mutant, &without), (&without, &of_mutant)] {
            let text = page(of);
            let other = entry(with).run;
            for part in [
                format!("../../{other}/index.html\">unknown</a>"),
                format!("jepsen/run.sh mutants --only {} --seed 5<", mutant.name),
            ] {
                assert!(text.contains(&part), "{part:?} is not in {text}");
            }
        }
        std::fs::remove_dir_all(&store).unwrap();
    }
}
