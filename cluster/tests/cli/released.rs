//! Scripts for a released version keep working: its commands, options and JSON fields still exist.
//! `tests/released` lists them.
//!
//! At a release, `RELEASE=0.8.0 ci/test.sh released` writes the new
//! lists.

use std::{collections::BTreeSet, fs, path::Path};

use clap::CommandFactory as _;
use serde_json::Value;

use crate::cluster::Cluster;

/// The lines of one kind of list, of all releases. Writes the list of today's release if asked to.
fn released(kind: &str, today: &BTreeSet<String>) -> BTreeSet<String> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    if let Ok(release) = std::env::var("RELEASE") {
        let lines: String = today.iter().map(|line| format!("{line}\n")).collect();
        fs::write(folder.join(format!("{release}.{kind}.txt")), lines).expect("writable");
    }
    let files = fs::read_dir(folder).expect("a folder").map(|file| file.expect("readable").path());
    let lists = files.filter(|path| path.to_string_lossy().ends_with(&format!(".{kind}.txt")));
    let lines: BTreeSet<String> = lists
        .flat_map(|path| {
            let text = fs::read_to_string(path).expect("readable");
            text.lines().map(ToOwned::to_owned).collect::<Vec<_>>()
        })
        .collect();
    assert!(lines.len() > 100, "there is a release to compare with");
    lines
}

fn missing<'a>(released: &'a BTreeSet<String>, today: &'a BTreeSet<String>) -> Vec<&'a String> {
    released.difference(today).collect()
}

/// Every command with its arguments.
fn options(command: &clap::Command, path: &str, found: &mut BTreeSet<String>) {
    for argument in command.get_arguments() {
        match argument.get_long_and_visible_aliases() {
            Some(names) => found.extend(names.iter().map(|name| format!("{path} --{name}"))),
            None => {
                let names = argument.get_value_names().unwrap_or_default();
                found.extend(names.iter().map(|name| format!("{path} <{name}>")));
            }
        }
    }
    for below in command.get_subcommands() {
        let path = format!("{path} {}", below.get_name());
        options(below, &path, found);
        found.insert(path);
    }
}

#[test]
fn every_released_option_is_still_there() {
    let mut command = quorate_cluster::args::Cli::command();
    command.build();
    let mut today = BTreeSet::new();
    options(&command, "quorate", &mut today);
    let released = released("options", &today);
    assert_eq!(missing(&released, &today), [""; 0]);
}

/// The path `a.b.c` of every value in an answer, without indexes in lists.
fn fields(value: &Value, path: &str, found: &mut BTreeSet<String>) {
    match value {
        Value::Object(fields_below) => {
            for (name, value) in fields_below {
                let dot = if path.ends_with(' ') { "" } else { "." };
                fields(value, &format!("{path}{dot}{name}"), found);
            }
        }
        // A list that was empty in a release, such as the alarms, need not be empty on this machine.
        Value::Array(values) => {
            found.insert(path.to_owned());
            values.iter().for_each(|value| fields(value, path, found));
        }
        _ => {
            found.insert(path.to_owned());
        }
    }
}

#[test]
fn every_released_field_is_still_there() {
    let cluster = Cluster::start();
    let mut today = BTreeSet::new();
    let mut answer = |name: &str, words: &[&str], input: &str| {
        let words = [words, &["--output", "json"]].concat();
        let output = cluster.quorate_with(&words, input.as_bytes());
        let value = serde_json::from_slice(&output.stdout).expect("one JSON document");
        fields(&value, &format!("{name}: "), &mut today);
    };
    answer("log create", &["log", "create", "a"], "");
    answer("append", &["append", "a", "--key-separator", "="], "k=v\n");
    answer("log list", &["log", "list"], "");
    answer("log describe", &["log", "describe", "a"], "");
    answer("read", &["read", "a"], "");
    answer("fence", &["fence", "a"], "");
    answer("log read-level", &["log", "read-level", "a", "eventual"], "");
    answer("log trim", &["log", "trim", "a", "--before", "1"], "");
    answer("status", &["status"], "");
    answer("verify", &["verify"], "");
    answer("member list", &["member", "list"], "");
    answer("log delete", &["log", "delete", "a", "--yes"], "");
    let released = released("fields", &today);
    assert_eq!(missing(&released, &today), [""; 0]);
}
