//! `docs/reference/settings.md` is generated from the table of keys.

use std::fmt::Write as _;

use toml::Value;

use super::{
    super::{schema::GIVEN_BY_CLUSTER, values},
    KEYS, Kind, good,
};

const HEAD: &str = "\
# Settings

A node takes its settings from a file (`quorate-node --config FILE`), then from the environment, then from
flags (`--set log.retain_mb=1024`); the last one wins. `--print-config` shows all settings and where each was
set; `--check-config` reports what is wrong.

Sizes are in MiB (`_mb`), times in milliseconds (`_ms`) or seconds (`_s`). They also take a text with
[its own unit](input.md), such as `retain_mb = \"1.5GiB\"`. A change takes effect when the node is restarted.

This page is generated from `raft-node/src/config/schema.rs` ([how](../internals/developing.md#the-manual)).
";

fn page() -> String {
    let defaults = toml::Table::try_from(good()).expect("a good configuration is TOML");
    let mut page = HEAD.to_owned();
    let mut section = Some("");
    for key in KEYS {
        if key.section() != section {
            section = key.section();
            let heading =
                section.map_or("At the top of the file".to_owned(), |s| format!("`[{s}]`"));
            let line = "| setting | value | default | meaning |\n|---|---|---|---|";
            writeln!(page, "\n## {heading}\n\n{line}").expect("a String takes everything");
        }
        let value = match key.section() {
            None => defaults.get(key.name()),
            Some(section) => defaults.get(section).and_then(|table| table.get(key.name())),
        };
        let default = match value {
            _ if GIVEN_BY_CLUSTER.contains(&key.path) => "required without `join`".to_owned(),
            _ if key.required => "required".to_owned(),
            _ if key.path == "listen.plaintext" => {
                "`\"forbid\"`; `\"allow\"` on loopback without certificates".to_owned()
            }
            Some(Value::String(text)) => format!("`\"{text}\"`"),
            Some(value) => format!("`{value}`"),
            None => match key.path {
                "listen.advertise_client" => "`listen.client`".to_owned(),
                "listen.advertise_peer" => "`listen.peer`".to_owned(),
                "tls.client_ca" => "`tls.ca`".to_owned(),
                "auth.administrators" | "auth.issuers" | "name" | "join" | "zone" => {
                    "none".to_owned()
                }
                path if path.starts_with("tls.") || path.starts_with("archive.") => {
                    "none".to_owned()
                }
                path => panic!("{path} has no default, and no text for that here"),
            },
        };
        let takes = match key.kind {
            Kind::Nodes => "`[[nodes]]` entries with `id`, `peer` and `client`".to_owned(),
            kind => values::expected(kind),
        };
        writeln!(page, "| `{}` | {takes} | {default} | {} |", key.path, key.help)
            .expect("a String takes everything");
    }
    page
}

#[test]
fn the_reference_page_of_settings_is_the_table() {
    crate::reference::hold("settings.md", &page());
}
