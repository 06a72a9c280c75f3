//! The manual, the chart, the units and the hints give each service the permissions that
//! `quorate_proto::permissions` defines.

use std::{
    fs,
    path::{Path, PathBuf},
};

use quorate_proto::permissions::Permissions;

const PAGE: &str = "docs/reference/service-permissions.md";

/// It is generated from the help texts, whose examples are checked in the source.
const COMMANDS_PAGE: &str = "docs/reference/commands.md";

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the crate is in the checkout")
}

fn definitions() -> [Permissions; 6] {
    [
        Permissions::kafka(),
        Permissions::http_gateway(),
        Permissions::archiver(),
        Permissions::archiver_with_tokens(),
        Permissions::mirror(["orders/*"]),
        Permissions::monitoring(),
    ]
}

/// The text files below `folder`, with their paths in the checkout.
fn files(folder: &str) -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    let mut folders = vec![root().join(folder)];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
            } else if let Ok(text) = fs::read_to_string(&path) {
                found.push((path.strip_prefix(root()).unwrap().to_owned(), text));
            }
        }
    }
    found
}

/// Whether the line grants rules to a service's principal, or spells out a rule that only a service has.
fn states_permissions(line: &str) -> bool {
    let grants = |it: &Permissions| line.contains(&format!("access add {} --allow", it.principal));
    let before_kafka_logs = line.split_once(":_kafka/*").map(|(before, _)| before);
    let actions = before_kafka_logs.and_then(|text| text.rsplit([' ', '\'', '`', '"']).next());
    definitions().iter().any(grants)
        || actions.is_some_and(|actions| actions.contains("fence"))
        || line.contains(&Permissions::archiver().rules[0])
}

#[test]
fn the_page_of_permissions_has_exactly_the_defined_commands() {
    let page = fs::read_to_string(root().join(PAGE)).unwrap();
    let commands: Vec<&str> = page.lines().filter_map(|line| line.strip_prefix("$ ")).collect();
    assert_eq!(commands, definitions().map(|permissions| permissions.command()), "{PAGE}");
}

#[test]
fn no_other_page_chart_file_or_unit_states_a_services_permissions() {
    let folders =
        ["docs", "deploy/packages/helm/quorate", "deploy/packages/compose", "deploy/systemd"];
    let mut stated = Vec::new();
    for (path, text) in folders.into_iter().flat_map(files) {
        if path != Path::new(PAGE) && path != Path::new(COMMANDS_PAGE) {
            let lines = text.lines().filter(|line| states_permissions(line));
            stated.extend(lines.map(|line| format!("{}: {line}", path.display())));
        }
    }
    assert!(stated.is_empty(), "link to {PAGE} instead: {stated:#?}");
}

#[test]
fn hints_and_help_texts_state_only_the_defined_permissions() {
    let services = ["archive", "gateway", "kafka", "kit", "mirror"];
    let mut folders = services.map(|service| format!("services/{service}/src")).to_vec();
    folders.extend(["cluster/src".to_owned(), "raft-node/src".to_owned()]);
    let commands = definitions().map(|permissions| permissions.command());
    let mut different = Vec::new();
    for (path, text) in folders.iter().flat_map(|folder| files(folder)) {
        if path.to_string_lossy().contains("tests") {
            continue;
        }
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        let is_defined = |line: &&str| commands.iter().any(|command| line.contains(command));
        let lines = code.lines().filter(|line| states_permissions(line) && !is_defined(line));
        different.extend(lines.map(|line| format!("{}: {line}", path.display())));
    }
    assert!(different.is_empty(), "use quorate_proto::permissions instead: {different:#?}");
}

#[test]
fn a_copy_of_permissions_is_recognised_in_each_form() {
    for line in [
        "# `read,append,create,fence,trim,configure:_kafka/*`, `observe`",
        "$ sudo quorate access add kafka --allow 'view:*'",
        "| `archive.archiver` | `read,configure:*` |",
    ] {
        assert!(states_permissions(line), "{line}");
    }
    assert!(!states_permissions("that needs the permission read:_kafka/* there"));
}
