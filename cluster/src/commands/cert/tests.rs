use std::{fs, os::unix::fs::PermissionsExt, path::PathBuf};

use clap::Parser;
use quorate_kit::output::Format;
use tempfile::TempDir;

use super::*;
use crate::args::{Cli, Command};

const OUTPUT: Output = Output { format: Format::Table, color: false, color_stderr: false };
const CLUSTER: &str = "4c5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10";

struct Dir(TempDir);

impl Dir {
    /// With an authority.
    fn new() -> Self {
        let this = Self(tempfile::tempdir().unwrap());
        this.ok(&format!("init --cluster-id {CLUSTER} --dir DIR"));
        this
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Runs `quorate cert`; `DIR` in `line` is this directory.
    fn run(&self, line: &str) -> Result<Exit, Failure> {
        let line = format!("quorate cert {line}").replace("DIR", self.0.path().to_str().unwrap());
        let cli = Cli::try_parse_from(line.split_whitespace()).unwrap();
        let Command::Cert(args) = cli.command else { panic!("{line}") };
        // Not the cluster of the user who runs the tests.
        let profile = Some("/dev/null".into());
        let global = Global { given_endpoints: None, ca: None, profile, ..cli.global };
        run(&args.command, &global, OUTPUT)
    }

    fn ok(&self, line: &str) {
        match self.run(line) {
            Ok(Exit::Ok) => {}
            other => panic!("{line}: {other:?}"),
        }
    }

    fn fails(&self, line: &str) -> String {
        self.run(line).expect_err(line).what
    }
}

#[test]
fn a_cluster_gets_its_certificates() {
    let dir = Dir::new();
    dir.ok("node 1 --address node1.example --address 10.0.0.1 --dir DIR");
    dir.ok("client billing.v2 --dir DIR --days 20");
    for name in ["ca.key", "node-1.key", "client-billing.v2.key"] {
        let mode = fs::metadata(dir.path(name)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{name}");
    }
    let node = files::certificates(&dir.path("node-1.pem")).unwrap().swap_remove(0).1;
    assert_eq!(node.identity.unwrap().to_string(), format!("quorate://{CLUSTER}/node/1"));
    assert_eq!((&node.names[..], node.addresses.len()), (&["node1.example".to_owned()][..], 1));
    let all = "check DIR/node-1.pem DIR/client-billing.v2.pem";
    dir.ok(all);
    assert_eq!(dir.run(&format!("{all} --min-days 30")).unwrap(), Exit::Refused);
    dir.ok("show DIR/ca.pem DIR/node-1.pem");
}

#[test]
fn nothing_is_overwritten_by_accident() {
    let dir = Dir::new();
    let read = |name: &str| fs::read(dir.path(name)).unwrap();
    let before = read("ca.key");
    assert!(dir.fails("init --dir DIR").contains("exists already"));
    // Also if only the key was moved away.
    fs::rename(dir.path("ca.key"), dir.path("safe.key")).unwrap();
    assert!(dir.fails("init --dir DIR").contains("ca.pem exists already"));
    assert!(dir.fails("node 1 --dir DIR").contains("ca.key"));
    dir.ok("node 1 --dir DIR --authority-key DIR/safe.key");
    assert_eq!(read("safe.key"), before);
    dir.ok("init --dir DIR --force");
    assert_ne!(read("ca.key"), before);
}

#[test]
fn a_renewed_certificate_says_the_same() {
    let dir = Dir::new();
    dir.ok("node 7 --address a.example --address ::1 --dir DIR --days 3");
    let certificate = || files::certificates(&dir.path("node-7.pem")).unwrap().swap_remove(0).1;
    let (old, key) = (certificate(), fs::read(dir.path("node-7.key")).unwrap());
    // Followed by its issuer, as `quorate-node init` writes it.
    let chain = ["node-7.pem", "ca.pem"].map(|name| fs::read_to_string(dir.path(name)).unwrap());
    fs::write(dir.path("node-7.pem"), chain.concat()).unwrap();
    dir.ok("renew DIR/node-7.pem --days 90");
    let new = certificate();
    assert_eq!((new.identity, new.names, new.addresses), (old.identity, old.names, old.addresses));
    assert!(new.not_after > old.not_after);
    assert_ne!(fs::read(dir.path("node-7.key")).unwrap(), key);
    assert!(fs::read_to_string(dir.path("node-7.pem")).unwrap().ends_with(&chain[1]));
    dir.ok("check DIR/node-7.pem --min-days 80");
    assert!(dir.fails("renew DIR/ca.pem").contains("is an authority's"));
}

/// While an authority is replaced, ca.pem has both. They have the same name.
#[test]
fn the_check_knows_which_authority_is_needed() {
    let dir = Dir::new();
    dir.ok("node 1 --dir DIR");
    let old = fs::read_to_string(dir.path("ca.pem")).unwrap();
    dir.ok(&format!("init --cluster-id {CLUSTER} --dir DIR --force"));
    assert_eq!(dir.run("check DIR/node-1.pem").unwrap(), Exit::Refused, "its authority is gone");
    let new = fs::read_to_string(dir.path("ca.pem")).unwrap();
    fs::write(dir.path("ca.pem"), format!("{new}{old}")).unwrap();
    dir.ok("client root --dir DIR");
    dir.ok("check DIR/node-1.pem DIR/client-root.pem");
    // The old authority first: the key is the new one's.
    fs::write(dir.path("ca.pem"), format!("{old}{new}")).unwrap();
    assert!(dir.fails("client a --dir DIR").contains("is not the key of the first authority"));
    assert!(!dir.path("client-a.pem").exists());
}

#[test]
fn files_of_no_use_are_named() {
    let dir = Dir::new();
    dir.ok("node 1 --dir DIR");
    dir.ok("node 2 --dir DIR");
    fs::copy(dir.path("node-2.key"), dir.path("node-1.key")).unwrap();
    assert_eq!(dir.run("check DIR/node-1.pem").unwrap(), Exit::Refused);
    assert_eq!(dir.run("check DIR/node-2.pem").unwrap(), Exit::Ok);
    assert!(dir.fails("show DIR/node-1.key").contains("node-1.key: there is no"));
    assert!(dir.fails("show DIR/none.pem").contains("none.pem"));
    assert!(dir.fails("client a/b --dir DIR").contains("a client's name has"));
    let message = dir.fails("node 3 --address a_b!c --dir DIR");
    assert!(message.contains("neither a DNS name nor an IP address"), "{message}");
}
