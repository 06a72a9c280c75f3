//! Summaries of stored runs, and the page that lists them.

use std::{
    fmt::Write as _,
    path::{Path, PathBuf},
};

use anyhow::Result;

use super::{store, swarm::PAGE as GRID};
use crate::report::{STYLE, escape};

/// A stored run, as a row of the list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    pub dir: PathBuf,
    pub name: String,
    /// When it started, in UTC; also the name of its folder.
    pub time: String,
    /// `valid`, `INVALID` or `unknown`; `broke` if there are no results, which also is the case while the run
    /// goes on.
    pub verdict: String,
    pub seed: Option<u64>,
    /// What was found wrong, or why there is no verdict.
    pub found: Vec<String>,
    /// Acknowledged records.
    pub acknowledged: Option<u64>,
}

impl Summary {
    /// The summary of the run in this folder. If its results are missing or damaged, it counts as broken, so
    /// that the other runs can be listed.
    #[must_use]
    pub fn read(dir: &Path) -> Self {
        let part = |path: Option<&Path>| {
            let name = path.and_then(Path::file_name).unwrap_or_default();
            name.to_string_lossy().into_owned()
        };
        let results = std::fs::read(dir.join("results.json")).ok();
        let results: Option<serde_json::Value> =
            results.and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let mut summary = Self {
            dir: dir.to_owned(),
            name: part(dir.parent()),
            time: part(Some(dir)),
            verdict: "broke".to_owned(),
            seed: None,
            found: Vec::new(),
            acknowledged: None,
        };
        let Some(results) = results else { return summary };
        if let Some(verdict) = results["verdict"].as_str() {
            verdict.clone_into(&mut summary.verdict);
        }
        summary.seed = results["seed"].as_u64();
        summary.acknowledged = results["records"]["acknowledged"].as_u64();
        for anomaly in results["anomalies"].as_array().into_iter().flatten() {
            if let (Some(name), Some(count)) =
                (anomaly["anomaly"].as_str(), anomaly["count"].as_u64())
            {
                summary.found.push(format!("{name} × {count}"));
            }
        }
        for list in ["failures", "cannot-be-judged", "coverage-gaps"] {
            let words = results[list].as_array().into_iter().flatten();
            summary.found.extend(words.filter_map(|word| word.as_str().map(ToOwned::to_owned)));
        }
        summary
    }

    /// All stored runs, the latest first.
    ///
    /// # Errors
    /// The store can't be read.
    pub fn all(of: &Path) -> Result<Vec<Self>> {
        let mut runs: Vec<_> = store::runs(of)?.iter().map(|dir| Self::read(dir)).collect();
        runs.reverse();
        Ok(runs)
    }
}

/// The page that lists all runs. Links to a run's files start with `files`, followed by `<name>/<time>/`.
/// Links to an archive of all of them start with `zip`, followed by `<name>/<time>`, if there is one.
#[must_use]
pub fn page(runs: &[Summary], files: &str, zip: Option<&str>) -> String {
    let mut out = format!(
        "<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">\n<meta name=\"viewport\" \
         content=\"width=device-width\"><title>Runs</title>\n<style>{STYLE}</style></head><body \
         class=\"wide\">\n<h1>Runs <small>{}</small></h1>\n",
        counted(runs)
    );
    let mut add = |text: std::fmt::Arguments<'_>| {
        out.write_fmt(text).expect("a String takes everything");
    };
    let store = runs.first().and_then(|run| run.dir.parent()?.parent());
    if store.is_some_and(|store| store.join(GRID).is_file()) {
        add(format_args!("<p><a href=\"{files}{GRID}\">Features by faults</a></p>\n"));
    }
    add(format_args!(
        "<table class=\"runs\"><tr><th>verdict</th><th>run</th><th>time (UTC)</th><th>seed</th>\
         <th>records</th><th>found</th><th>files</th></tr>\n"
    ));
    for run in runs {
        let path = format!("{}/{}", url(&run.name), url(&run.time));
        let link = |file: &str, name: &str| {
            if !run.dir.join(file).is_file() {
                return String::new();
            }
            format!("<a href=\"{files}{path}/{file}\">{name}</a> ")
        };
        let mut links = String::new();
        for (file, name) in [
            ("results.txt", "results"),
            ("history.txt", "history"),
            ("history.edn", "edn"),
            ("schedule.json", "schedule"),
            ("plan.json", "plan"),
        ] {
            links += &link(file, name);
        }
        for node in 1.. {
            let file = format!("node{node}.log");
            if !run.dir.join(&file).is_file() {
                break;
            }
            links += &link(&file, &format!("n{node}"));
        }
        if let Some(zip) = zip {
            links += &format!("<a href=\"{zip}{path}\">zip</a> <a href=\"{files}{path}/\">all</a>");
        }
        let page = match run.dir.join("index.html").is_file() {
            true => format!("<a href=\"{files}{path}/index.html\">{}</a>", escape(&run.name)),
            false => escape(&run.name),
        };
        let number = |number: Option<u64>| number.map_or("-".to_owned(), |n| n.to_string());
        add(format_args!(
            "<tr><td><span class=\"verdict {}\">{}</span></td><td>{page}</td><td>{}</td>\
             <td>{}</td><td>{}</td><td>{}</td><td>{links}</td></tr>\n",
            escape(&run.verdict.to_lowercase()),
            escape(&run.verdict),
            escape(&run.time),
            number(run.seed),
            number(run.acknowledged),
            escape(&run.found.join("; ")),
        ));
    }
    add(format_args!("</table></body></html>\n"));
    out
}

/// `12 valid, 1 INVALID`.
fn counted(runs: &[Summary]) -> String {
    let mut counts = std::collections::BTreeMap::new();
    for run in runs {
        *counts.entry(run.verdict.as_str()).or_insert(0_usize) += 1;
    }
    let counts: Vec<_> = counts.iter().map(|(verdict, n)| format!("{n} {verdict}")).collect();
    escape(&counts.join(", "))
}

/// Encodes a file's name for a URL.
#[must_use]
pub fn url(name: &str) -> String {
    let mut out = String::new();
    for byte in name.bytes() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' => {
                out.push(char::from(byte));
            }
            _ => write!(out, "%{byte:02X}").expect("a String takes everything"),
        }
    }
    out
}
