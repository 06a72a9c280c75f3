//! The commands in the manual work.

use std::{env, fs, path::Path};

use quorate_local::program;

use crate::cluster::{Cluster, text};

/// The code blocks that are marked as shell.
fn shell_blocks(page: &str) -> Vec<String> {
    let mut blocks: Vec<Vec<&str>> = Vec::new();
    let mut inside = false;
    for line in page.lines() {
        match line {
            "```sh" => {
                inside = true;
                blocks.push(Vec::new());
            }
            "```" => inside = false,
            _ if inside => blocks.last_mut().expect("a block was begun").push(line),
            _ => {}
        }
    }
    blocks.into_iter().map(|lines| lines.join("\n")).collect()
}

#[test]
fn the_commands_on_the_page_about_reading_work() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/applications/reading.md");
    let blocks = shell_blocks(&fs::read_to_string(page).expect("the page is there"));
    assert_eq!(blocks.len(), 1, "{blocks:?}");
    assert!(blocks[0].lines().count() > 5, "{}", blocks[0]);
    let cluster = Cluster::start();
    let path = env::var_os("PATH").unwrap_or_default();
    let path = env::join_paths(
        [program::dir().expect("a folder")].into_iter().chain(env::split_paths(&path)),
    );
    let shell = cluster.shell(&blocks[0]).env("PATH", path.expect("no colon in it")).output();
    let done = shell.expect("a shell");
    let message = text(&done.stdout);
    assert!(done.status.success(), "{message}\n{}", text(&done.stderr));
    assert!(message.matches("hello\n").count() >= 3, "{message}");
    assert!(message.contains("read level    bounded:500ms"), "{message}");
    let headers = text(&done.stderr);
    let headers: Vec<&str> = headers.lines().filter(|line| line.starts_with("node ")).collect();
    let [own, named, least] = headers[..] else { panic!("{headers:?}") };
    assert!(own.contains("at level bounded:2000ms: at most "), "{own}");
    assert!(named.contains("at level linearizable: at most "), "{named}");
    assert!(least.contains("at level eventual: "), "{least}");
}
