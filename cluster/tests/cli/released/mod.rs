//! Scripts for a released version keep working: its commands, options and JSON fields still exist.
//! `tests/released` lists them.
//!
//! At a release, `RELEASE=0.8.0 ci/test.sh released` writes the new
//! lists.

mod answers;
mod fields;

use std::{collections::BTreeSet, fs, path::Path};

use clap::CommandFactory as _;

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
    assert!(lines.len() > 30, "there is a release to compare with");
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
