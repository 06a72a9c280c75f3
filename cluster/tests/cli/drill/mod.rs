//! Rehearsing a recovery: each check finds its fault, and the printed command fixes it.

mod archive;
mod link;
mod logins;
mod principals;
mod revocations;
mod verify;

use std::{fs, path::PathBuf};

use serde_json::Value;

use crate::{access::with_token, cluster::Cluster, sites::Site};

/// A secured site, whose profile is its administrator's.
fn secured(id: char) -> Site {
    let cluster = Cluster::secured_as(&format!("{id}c5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10"), 1);
    let credentials = "ca = \"certs/ca.pem\"\ncertificate = \"certs/client-root.pem\"\n\
                       key = \"certs/client-root.key\"\n";
    Site::of(cluster, credentials)
}

/// Runs each line as the arguments of a command, which must succeed.
#[track_caller]
fn run(cluster: &Cluster, lines: &str) {
    for line in lines.lines() {
        cluster.ok(&line.split_whitespace().collect::<Vec<_>>());
    }
}

#[track_caller]
fn append(cluster: &Cluster, log: &str, lines: &str) {
    let output = cluster.quorate_with(&["append", "--create", log], lines.as_bytes());
    assert!(output.status.success(), "{output:?}");
}

/// The answer of a command that must exit with this code.
#[track_caller]
fn answer(cluster: &Cluster, args: &[&str], code: i32) -> Value {
    let output = cluster.quorate(&[args, &["--output", "json"]].concat());
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"))
}

/// The finding of this check that has this text.
#[track_caller]
fn finding<'a>(answer: &'a Value, check: &str, text: &str) -> &'a Value {
    let mut findings = answer["findings"].as_array().expect("a list").iter();
    let found = findings.find(|it| it["check"] == check && it["what"].to_string().contains(text));
    found.unwrap_or_else(|| panic!("no finding of {check} has {text:?}: {answer:#}"))
}

#[track_caller]
fn paste_fix(cluster: &Cluster, finding: &Value) {
    for command in finding["fix"].as_array().expect("a list") {
        cluster.paste_ok(command.as_str().expect("a command"));
    }
}

struct Token {
    id: String,
    file: PathBuf,
}

impl Token {
    fn issue(cluster: &Cluster, principal: &str) -> Self {
        let issued = cluster.json(&["access", "token", principal]);
        let id = issued["id"].as_str().expect("an id").to_owned();
        let file = cluster.path(&id);
        fs::write(&file, issued["token"].as_str().expect("a token")).expect("a file");
        Self { id, file }
    }

    fn works_at(&self, cluster: &Cluster) -> bool {
        with_token(cluster, &self.file, &["log", "list"]).status.success()
    }
}
