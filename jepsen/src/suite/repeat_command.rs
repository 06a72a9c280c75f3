//! The command that repeats a run.

use anyhow::Result;
use serde_json::Value;

use super::{mutants, options::Options};

/// Options that do not belong to a single run, and the seed, which is added separately.
const LEFT_OUT: [&str; 4] = ["store", "test_count", "seed", "keep_data"];

/// The command line.
///
/// # Errors
/// The options can't be serialized.
pub fn of(options: &Options, seed: u64) -> Result<String> {
    if let Some(mutant) = mutants::hunted(options) {
        return Ok(format!("jepsen/run.sh mutants --only {} --seed {seed}", mutant.name));
    }
    let mut words = vec!["jepsen/run.sh".to_owned(), "test".to_owned()];
    let given = serde_json::to_value(options)?;
    let default = serde_json::to_value(Options::default())?;
    words.extend(flags(&given, &default));
    words.extend(["--seed".to_owned(), seed.to_string()]);
    Ok(words.join(" "))
}

/// The flags for all options that differ from their defaults.
fn flags(given: &Value, default: &Value) -> Vec<String> {
    let all = given.as_object().into_iter().flatten();
    let own = all.filter(|(key, _)| !LEFT_OUT.contains(&key.as_str()));
    own.filter(|(key, value)| default[key.as_str()] != **value)
        .flat_map(|(key, value)| match value {
            // The options of the ssh backend are in a section.
            Value::Object(_) => flags(value, &default[key.as_str()]),
            _ => flag(&format!("--{}", key.replace('_', "-")), value),
        })
        .collect()
}

/// A flag with its value; for a list, once for each element.
fn flag(name: &str, value: &Value) -> Vec<String> {
    match value {
        Value::Bool(true) => vec![name.to_owned()],
        Value::Null => Vec::new(),
        Value::Array(all) => all.iter().flat_map(|one| flag(name, one)).collect(),
        Value::String(text) => vec![name.to_owned(), quoted(text)],
        other => vec![name.to_owned(), quoted(&other.to_string())],
    }
}

/// Quotes text so that a shell takes it as one word.
pub(super) fn quoted(text: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_+.,:/=@%".contains(c);
    if !text.is_empty() && text.chars().all(plain) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::suite::mutant_table;

    #[derive(Parser)]
    struct Typed {
        #[command(flatten)]
        options: Options,
    }

    fn typed(words: &[&str]) -> Options {
        Typed::parse_from(std::iter::once(&"test").chain(words)).options
    }

    #[test]
    fn it_has_the_same_options() {
        for words in [
            &["--nemesis", "none"][..],
            &["--install", "secured", "--placement", "--sites", "2", "--workload", "table,queue"],
            &["--workload", "fencing", "--nemesis", "kill,pause", "--nemesis-interval", "2.5"],
            &["--nodes", "5", "--rate", "200", "--time-limit", "50", "--backend", "process"],
            &["--sdk", "python", "--nemesis", "kill"],
            &["--scenario", "aside", "--mutant", "no_dedupe", "--name", "mine"],
            &["--schedule", "some where/it's.json", "--concurrency", "24", "--recovery-limit", "9"],
            &["--hosts", "root@h1,h2:22=10.0.0.2,h3", "--ssh-option", "A=b", "--ssh-option", "C=d"],
        ] {
            let options = typed(words);
            let text = of(&options, 7).unwrap();
            let rest = text.strip_prefix("jepsen/run.sh test ").unwrap();
            let rest = rest.strip_suffix("--seed 7").unwrap();
            // The only blank inside quotes.
            let rest = rest.replace(r"'some where/it'\''s.json'", "some_where/it's.json");
            let again: Vec<_> =
                rest.split_whitespace().map(|w| w.replace("some_", "some ")).collect();
            let again = typed(&again.iter().map(String::as_str).collect::<Vec<_>>());
            let json = |options: &Options| serde_json::to_value(options).unwrap();
            assert_eq!(json(&again), json(&options), "{text}");
        }
    }

    #[test]
    fn a_run_with_a_planted_fault_is_repeated_by_mutants() {
        let mutant = &mutant_table::ALL[0];
        for planted in [true, false] {
            let options = mutant.options(&Options::default(), planted);
            let hunt = format!("jepsen/run.sh mutants --only {} --seed 3", mutant.name);
            assert_eq!(of(&options, 3).unwrap(), hunt);
        }
        // With other faults or clients, it is an ordinary run.
        let options = Options { mutant: Some(mutant.name.to_owned()), ..Options::default() };
        let text = of(&options, 3).unwrap();
        assert_eq!(text, format!("jepsen/run.sh test --mutant {} --seed 3", mutant.name));
    }
}
