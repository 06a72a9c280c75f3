//! Collects the JSON fields that commands print.

use std::collections::BTreeSet;

use serde_json::{Deserializer, Value};

use super::{missing, released};
use crate::cluster::Cluster;

/// Lines such as `log list: logs.name`.
#[derive(Default)]
pub struct Answers(BTreeSet<String>);

impl Answers {
    /// Runs a command, and lists its fields under its `name`, which is the beginning of its line.
    #[track_caller]
    pub fn add(&mut self, cluster: &Cluster, name: &str, arguments: &str) {
        self.add_with(cluster, name, arguments, "");
    }

    /// The same with `input` on stdin. The exit code doesn't count, because reports have one too.
    #[track_caller]
    pub fn add_with(&mut self, cluster: &Cluster, name: &str, arguments: &str, input: &str) {
        let line = format!("{name} {arguments} --output json --timeout 60s");
        let words: Vec<&str> = line.split_whitespace().collect();
        let output = cluster.quorate_with(&words, input.as_bytes());
        assert!(!output.stdout.is_empty(), "{line}: {output:?}");
        for document in Deserializer::from_slice(&output.stdout).into_iter() {
            self.add_document(name, &document.expect("JSON"));
        }
    }

    pub fn add_document(&mut self, name: &str, document: &Value) {
        fields(document, &format!("{name}: "), &mut self.0);
    }

    /// Fails if a field in the lists of this kind is missing.
    #[track_caller]
    pub fn compare(&self, kind: &str) {
        assert_eq!(missing(&released(kind, &self.0), &self.0), [""; 0]);
    }
}

/// The path `a.b.c` of every value in an answer, without indexes in lists. Lists and objects have
/// their own paths too: one that was empty or null in a release need not be so on this machine.
fn fields(value: &Value, path: &str, found: &mut BTreeSet<String>) {
    let is_root = path.ends_with(' ');
    if !is_root || !value.is_object() {
        found.insert(path.to_owned());
    }
    match value {
        Value::Object(fields_below) => {
            for (name, value) in fields_below {
                let dot = if is_root { "" } else { "." };
                fields(value, &format!("{path}{dot}{name}"), found);
            }
        }
        Value::Array(values) => values.iter().for_each(|value| fields(value, path, found)),
        _ => {}
    }
}
