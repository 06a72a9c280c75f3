//! Printed commands act on the cluster that they were printed for, wherever they are pasted.

mod nodes;
mod tenants;

use std::fs;

use serde_json::Value;

use crate::{
    cluster::{Cluster, text},
    sites::Site,
};

/// The commands that have lines of their own in `output`.
#[track_caller]
pub fn listed_commands(output: &str) -> String {
    let indented = output.lines().filter_map(|line| Some(line.strip_prefix("  ")?.trim_start()));
    let is_command = |line: &&str| line.starts_with("quorate ");
    let commands: Vec<_> = indented.filter(is_command).collect();
    assert!(!commands.is_empty(), "no commands in:\n{output}");
    commands.join("\n")
}

/// The first command between backticks in `message`.
#[track_caller]
pub fn quoted_command(message: &str) -> &str {
    message.split('`').nth(1).unwrap_or_else(|| panic!("no command in:\n{message}"))
}

/// The command in a sentence that begins with `start`, up to `end` or the end of its line.
#[track_caller]
pub fn command_in<'a>(message: &'a str, start: &str, end: &str) -> &'a str {
    let at = message.find(start).unwrap_or_else(|| panic!("no {start} in:\n{message}"));
    let line = message[at..].lines().next().expect("it is not empty");
    line.split_once(end).map_or(line, |(command, _)| command)
}

#[test]
fn no_variable_leads_a_printed_command_to_another_cluster() {
    let (drill, usual) = Site::pair();
    drill.ok(&["log", "create", "drilled"]);
    usual.ok(&["log", "create", "usual", "--table"]);
    let mut read = drill.command(&["read", "typo", "--profile", &drill.profile]);
    let error = text(&read.env_remove("QUORATE_ENDPOINTS").output().unwrap().stderr);
    let list = command_in(&error, "quorate log list", " shows");
    assert!(usual.paste_ok(list).contains("drilled"), "{list}");
    for name in ["ENDPOINTS", "PROFILE", "CA", "CERTIFICATE", "KEY", "TOKEN_FILE"] {
        assert!(usual.paste_ok(&format!("QUORATE_{name}=/absent {list}")).contains("drilled"));
    }

    // Without the option, the variable wins over a profile, as released scripts expect.
    usual.ok(&["put", "--profile", &drill.profile, "--", "usual", "k", "--no-env"]);
    assert_eq!(usual.ok(&["read", "usual"]), "--no-env\n");
}

#[test]
fn a_hint_names_the_files_of_its_credentials_but_no_secret() {
    let secured = Cluster::secured_as("ac5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10", 1);
    let usual = Cluster::another(1);
    secured.ok(&["log", "create", "guarded"]);
    secured.ok(&["access", "add", "reader", "--allow", "read:*"]);
    let token = secured.ok(&["access", "token", "reader"]);
    let file = "it's a $token";
    fs::write(secured.path(file), &token).unwrap();

    let mut read = secured.command(&["read", "typo", "--token-file", file, "--output", "json"]);
    read.env_remove("QUORATE_CERTIFICATE").env_remove("QUORATE_KEY");
    let error = text(&read.current_dir(secured.path("")).output().unwrap().stderr);
    assert!(!error.contains(token.trim()), "{error}");
    let error: Value = serde_json::from_str(&error).unwrap();
    let (command, _) = error["error"]["advice"].as_str().unwrap().split_once(" shows").unwrap();
    assert!(usual.paste_ok(command).contains("guarded"), "{command}");
}

#[test]
fn a_command_from_a_node_names_its_cluster_and_data_stays_as_it_is() {
    let cluster = Cluster::of(1);
    let usual = Cluster::another(1);
    cluster.ok(&["log", "create", "plain"]);
    let error = cluster.fails(&["get", "plain", "k"], 1);
    let command = error[error.find("quorate log create").expect(&error)..].lines().next().unwrap();
    usual.paste_ok(&command.replace(" NAME ", " t "));

    let shown = cluster.ok(&["put", "t", "quorate status", "quorate log list"]);
    assert_eq!(shown, "put \"quorate status\" into t at offset 0\n");
    assert_eq!(cluster.ok(&["read", "t"]), "quorate log list\n");
}

#[test]
fn each_mistake_with_tls_gets_its_own_advice() {
    let secured = Cluster::secured_as("ac5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10", 1);
    let foreign = Cluster::secured_as("bc5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10", 1);
    let plain = Cluster::another(1);
    let file = |name: &str| foreign.path("certs").join(name).display().to_string();
    let [ca, certificate, key] = ["ca.pem", "client-root.pem", "client-root.key"].map(file);
    // A client checks its own certificate first, so it has to trust that authority too.
    let both = file("both.pem");
    let authorities = [&secured, &foreign].map(|c| fs::read(c.path("certs/ca.pem")).unwrap());
    fs::write(&both, authorities.concat()).unwrap();
    let table = [
        (&plain, &ca, "does not speak TLS"),
        (&secured, &ca, "--ca has to name"),
        (&secured, &both, "refuses this client"),
    ];
    for (cluster, trusted, advice) in table {
        let mut args = vec!["log", "describe", "a", "--timeout", "300ms", "--ca", trusted.as_str()];
        args.extend(["--certificate", certificate.as_str(), "--tls-key", key.as_str()]);
        // The last attempt may time out, or see only that the connection was closed.
        cluster.wait(advice, |c| c.fails(&args, 1).contains(advice));
    }
}
