//! What the documentation mentions exists, and the reference page of commands matches `--help`.

mod help;

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use quorate_cluster::args::Cli;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the crate is in the checkout").to_owned()
}

/// The words between backticks.
fn quoted(line: &str) -> impl Iterator<Item = &str> {
    line.split('`').skip(1).step_by(2)
}

/// The page that names the tests of each guarantee.
const GUARANTEE_TESTS: &str = "docs/internals/guarantee-tests.md";

/// `file` → `test`, `test` as in [`GUARANTEE_TESTS`].
fn named_tests(text: &str) -> Vec<(String, String)> {
    let mut named = Vec::new();
    for line in text.lines() {
        let mut rest = line;
        while let Some((before, after)) = rest.split_once('→') {
            let file = quoted(before).last().unwrap_or_default();
            let of_this = after.split_once('→').map_or(after, |(this, _)| this);
            let tests = quoted(of_this).filter(|word| !word.contains(['/', ' ', '-', '.']));
            named.extend(tests.map(|test| (file.to_owned(), test.to_owned())));
            rest = after;
        }
    }
    named
}

#[test]
fn every_test_that_a_guarantee_names_exists() {
    let text = fs::read_to_string(root().join(GUARANTEE_TESTS)).unwrap();
    let named = named_tests(&text);
    assert!(named.len() > 40, "the page is not parsed correctly: {named:?}");
    let missing: Vec<_> = named
        .iter()
        .filter(|(file, test)| {
            let source = fs::read_to_string(root().join(file)).unwrap_or_default();
            !source.contains(&format!("fn {test}("))
        })
        .collect();
    assert!(missing.is_empty(), "{GUARANTEE_TESTS} names tests that don't exist: {missing:#?}");
    let unproven: Vec<_> = text
        .split("\n## ")
        .skip(1)
        .filter(|section| named_tests(section).is_empty())
        .map(|section| section.lines().next().unwrap_or_default())
        .collect();
    assert!(unproven.is_empty(), "guarantees without a test: {unproven:?}");
}

#[test]
fn every_guarantee_has_a_list_of_tests() {
    let headings = |page: &str| -> Vec<String> {
        let text = fs::read_to_string(root().join(page)).unwrap();
        text.lines().filter(|line| line.starts_with("## ")).map(str::to_owned).collect()
    };
    assert_eq!(headings("docs/guarantees.md"), headings(GUARANTEE_TESTS));
}

/// All pages of the manual, and those next to the code.
fn pages() -> Vec<PathBuf> {
    fn walk(directory: &Path, found: &mut Vec<PathBuf>) {
        for entry in fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                walk(&path, found);
            } else if path.extension().is_some_and(|extension| extension == "md") {
                found.push(path);
            }
        }
    }
    let mut found = ["README.md", "jepsen/README.md", "jepsen/sim/README.md"]
        .map(|page| root().join(page))
        .to_vec();
    walk(&root().join("docs"), &mut found);
    found
}

/// The anchors of a page's headings, as code hosts make them.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut code = false;
    let mut found = BTreeSet::new();
    for line in text.lines() {
        code ^= line.starts_with("```");
        let heading = line.trim_start_matches('#');
        if !code && heading.len() < line.len() && heading.starts_with(' ') {
            let anchor = heading.trim().to_lowercase().replace(' ', "-");
            let kept = |c: &char| c.is_alphanumeric() || matches!(c, '-' | '_');
            found.insert(anchor.chars().filter(kept).collect());
        }
    }
    found
}

#[test]
fn links_lead_somewhere() {
    let mut broken = Vec::new();
    let mut links = 0;
    for page in pages() {
        let text = fs::read_to_string(&page).unwrap();
        for link in text.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
            if link.contains("://") {
                continue;
            }
            links += 1;
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = match file {
                "" => page.clone(),
                file => page.parent().unwrap().join(file),
            };
            let leads = target.exists()
                && (anchor.is_empty()
                    || anchors(&fs::read_to_string(&target).unwrap()).contains(anchor));
            if !leads {
                broken.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(links > 50, "the pages are not parsed correctly");
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn every_page_can_be_reached_from_the_manual() {
    let manual = root().join("docs/README.md");
    let mut reached = BTreeSet::from([manual.canonicalize().unwrap()]);
    let mut next = vec![manual];
    while let Some(page) = next.pop() {
        let text = fs::read_to_string(&page).unwrap();
        for link in text.split("](").skip(1).filter_map(|rest| rest.split([')', '#']).next()) {
            let target = page.parent().unwrap().join(link);
            let Ok(target) = target.canonicalize() else { continue };
            if target.extension().is_some_and(|e| e == "md") && reached.insert(target.clone()) {
                next.push(target);
            }
        }
    }
    // The directory of decision records is linked as a whole.
    let lost: Vec<_> = pages()
        .into_iter()
        .filter(|page| !page.parent().unwrap().ends_with("adr"))
        .filter(|page| *page != root().join("README.md"))
        .filter(|page| !reached.contains(&page.canonicalize().unwrap()))
        .collect();
    assert!(lost.is_empty(), "no page links to {lost:#?}");
}

/// The reference page of commands.
const PAGE: &str = "docs/reference/commands.md";

const INTRODUCTION: &str = "\
# Commands

The output of `quorate COMMAND --help` for each command. Every command also accepts the *Global options*, which
are listed once, at the top.

This page is generated; [Developing](../internals/developing.md#the-manual) says how.
";

#[test]
fn every_name_in_the_table_of_clients_exists_in_that_client() {
    let interfaces = [
        ("client/src", "rs"),
        ("client/python/python/quorate", "py"),
        ("client/go", "go"),
        ("client/typescript/src", "ts"),
        ("services/gateway/src", "json"),
        ("docs/reference/commands.md", "md"),
    ];
    let sources = interfaces.map(|(path, extension)| {
        let (mut paths, mut text) = (vec![root().join(path)], String::new());
        while let Some(path) = paths.pop() {
            let name = path.file_name().expect("a name").to_string_lossy();
            if name.contains("test") || name.contains(".pb.") {
                continue;
            } else if path.is_dir() {
                paths.extend(
                    fs::read_dir(&path)
                        .expect("a folder")
                        .map(|entry| entry.expect("an entry").path()),
                );
            } else if path.extension().is_some_and(|own| own == extension) {
                text += &fs::read_to_string(&path).expect("text");
            }
        }
        let is_comment = |line: &&str| line.trim_start().starts_with("//");
        text.lines().filter(|line| !is_comment(line)).collect::<Vec<_>>().join("\n")
    });
    let page = fs::read_to_string(root().join("docs/applications/clients.md")).expect("the page");
    let rows: Vec<_> = page.lines().filter(|line| line.starts_with('|')).skip(2).collect();
    assert!(rows.len() > 10, "the table was not found");
    for row in rows {
        let cells: Vec<_> = row.trim_matches('|').split('|').map(str::trim).skip(1).collect();
        assert_eq!(cells.len(), sources.len(), "{row}");
        for ((cell, source), (client, _)) in cells.iter().zip(&sources).zip(interfaces) {
            let name = cell.trim_matches('`');
            let is_word = |c: char| c.is_alphanumeric() || c == '_';
            let is_whole = |(at, _)| {
                !source[at + name.len()..].starts_with(is_word)
                    && (name.starts_with('/') || !source[..at].ends_with(is_word))
            };
            assert!(
                name == "–" || source.match_indices(name).any(is_whole),
                "{client} has no {name}"
            );
        }
    }
}
