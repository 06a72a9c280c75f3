//! Enforces the order of modules that `lib.rs` states.

use std::{collections::BTreeMap, fs, path::Path};

/// Each module with the number of its row in the table of `lib.rs`, counted from below.
fn rows() -> BTreeMap<&'static str, usize> {
    let rows = include_str!("lib.rs").lines().rev().filter_map(|line| line.strip_prefix("//! | `"));
    let mut modules = BTreeMap::new();
    for (number, row) in rows.enumerate() {
        let (names, _) = row.split_once(" | ").expect("a second column");
        modules.extend(names.split(", ").map(|name| (name.trim_matches('`'), number)));
    }
    modules
}

/// The name that `code` begins with; `None` for a macro, which may be used everywhere.
fn name(code: &str) -> Option<&str> {
    let end = code.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(code.len());
    (!code[end..].starts_with('!')).then_some(&code[..end])
}

/// The modules that follow `crate::` in `code`, alone or in braces.
fn imports(code: &str) -> Vec<&str> {
    let mut names = Vec::new();
    for path in code.split("crate::").skip(1) {
        let Some(list) = path.strip_prefix('{') else {
            names.extend(name(path));
            continue;
        };
        let (mut depth, mut is_next) = (0, true);
        for (at, c) in list.char_indices() {
            match c {
                '{' => depth += 1,
                '}' if depth == 0 => break,
                '}' => depth -= 1,
                ',' if depth == 0 => is_next = true,
                c if is_next && !c.is_whitespace() => {
                    names.extend(name(&list[at..]));
                    is_next = false;
                }
                _ => {}
            }
        }
    }
    names
}

/// All files with code that is not only for tests, by the module that they belong to.
fn sources(dir: &Path, module: Option<&str>, found: &mut Vec<(String, String)>) {
    for entry in fs::read_dir(dir).expect("the sources") {
        let path = entry.expect("an entry").path();
        let name = path.file_stem().and_then(|name| name.to_str()).expect("a name").to_owned();
        let module = module.unwrap_or(&name);
        if name.ends_with("tests") {
            continue;
        } else if path.is_dir() {
            sources(&path, Some(module), found);
        } else {
            let text = fs::read_to_string(&path).expect("a source file");
            let code = text.split("#[cfg(test)]\nmod tests").next().unwrap_or_default();
            let lines = code.lines().filter(|line| !line.trim_start().starts_with("//"));
            found.push((module.to_owned(), lines.collect::<Vec<_>>().join("\n")));
        }
    }
}

#[test]
fn modules_use_only_those_in_rows_below_their_own() {
    let (rows, mut files) = (rows(), Vec::new());
    sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), None, &mut files);
    let mut checked = 0;
    for (module, code) in &files {
        let Some(row) = rows.get(&**module) else { continue };
        for used in imports(code).into_iter().filter(|used| used != module) {
            let below = rows.get(used).unwrap_or_else(|| panic!("lib.rs has no row for {used}"));
            assert!(below < row, "{module} uses {used}, which is not in a row below it in lib.rs");
            checked += 1;
        }
    }
    assert!(checked > 100, "only {checked} imports were found");
}

#[test]
fn imports_are_found() {
    let code = "use crate::{\n a::{b, c::{d}},\n e,\n f::G,\n};\nuse crate::h::i;\ncrate::j!(k);";
    assert_eq!(imports(code), ["a", "e", "f", "h"]);
}
