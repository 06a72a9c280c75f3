//! The Rust program of `docs/getting-started.md` works, and so does a hint that the page mentions. Each
//! other SDK tests its own program.

#[path = "../../../client/examples/getting_started.rs"]
mod example;

use std::{env, process::Command};

use crate::{
    advice::quoted_command,
    cluster::{Cluster, text},
};

const PAGE: &str = include_str!("../../../docs/getting-started.md");
const EXAMPLE: &str = include_str!("../../../client/examples/getting_started.rs");

/// The program takes its cluster from the environment, so the test starts itself with this variable.
const AS_PROGRAM: &str = "GETTING_STARTED_PROGRAM";

#[test]
fn the_page_shows_the_example() {
    let from_program = PAGE.split_once("```rust,ignore\n").expect("a program").1;
    let program = from_program.split_once("```").expect("its end").0;
    let example = EXAMPLE.split_once("\n\n").expect("a comment comes first").1;
    assert_eq!(program, example.replace("pub async fn main", "async fn main"));
}

#[test]
fn the_program_handles_each_record_once() {
    if env::var_os(AS_PROGRAM).is_some() {
        return example::main().expect("the program succeeds");
    }
    let cluster = Cluster::of(1);
    let mut program = Command::new(env::current_exe().unwrap());
    program.args(["--exact", "getting_started::the_program_handles_each_record_once"]);
    program.arg("--nocapture").env(AS_PROGRAM, "1").env("QUORATE_ENDPOINTS", cluster.address(1));
    for _ in 0..2 {
        let output = program.output().unwrap();
        assert!(output.status.success(), "{output:?}");
        assert!(text(&output.stdout).contains("packed\nshipped\ndelivered\n"), "{output:?}");
        let lag = cluster.json(&["topic", "lag", "parcels"]);
        assert_eq!(lag["consumer_groups"][0]["lag"], 0, "{lag}");
    }
}

#[test]
fn a_refused_put_suggests_a_get_that_works_when_it_is_pasted() {
    let cluster = Cluster::of(1);
    cluster.ok(&["log", "create", "stock", "--table"]);
    for key in ["lamp", "it's a `lamp`", "-lamp", ""] {
        cluster.ok(&["put", "--", "stock", key, "12"]);
        let refusal = cluster.fails(&["put", "--if-absent", "--", "stock", key, "11"], 1);
        let hint = &refusal[refusal.find("`quorate get").expect(&refusal)..];
        assert_eq!(cluster.paste_ok(quoted_command(hint)), "12\n", "{hint}");
    }
}
