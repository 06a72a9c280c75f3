//! What is different on a terminal: colour, questions, a progress bar.

use std::{
    fs::File,
    io::{Read as _, Write as _},
    os::fd::{FromRawFd as _, OwnedFd},
    process::Stdio,
};

use crate::cluster::{Cluster, Guard};

/// A terminal: the user's end and the program's end.
pub fn terminal() -> (File, OwnedFd) {
    let (mut person, mut program) = (0, 0);
    let size = libc::winsize { ws_row: 24, ws_col: 120, ws_xpixel: 0, ws_ypixel: 0 };
    let (null, no_termios) = (std::ptr::null_mut(), std::ptr::null_mut());
    // SAFETY: writes the two descriptors; name and termios may be null.
    let made = unsafe { libc::openpty(&mut person, &mut program, null, no_termios, &size) };
    assert_eq!(made, 0, "{}", std::io::Error::last_os_error());
    // SAFETY: both are open and nobody else's.
    unsafe { (File::from_raw_fd(person), OwnedFd::from_raw_fd(program)) }
}

/// Runs `quorate` on a terminal where `typed` is typed; its exit code and all that was shown.
pub fn on_a_terminal(cluster: &Cluster, args: &[&str], typed: &str) -> (Option<i32>, String) {
    let (mut person, program) = terminal();
    let end = || Stdio::from(program.try_clone().expect("a descriptor"));
    let mut command = cluster.command(args);
    command.stdin(end()).stdout(end()).stderr(end()).env("TERM", "xterm").env_remove("NO_COLOR");
    let mut child = Guard(command.spawn().expect("quorate runs"));
    drop((command, program));
    person.write_all(typed.as_bytes()).expect("typing");
    let mut shown = Vec::new();
    // On Linux, reading fails when the program's end is closed.
    let _ = person.read_to_end(&mut shown);
    let status = child.0.wait().expect("it ends");
    (status.code(), String::from_utf8_lossy(&shown).into_owned())
}

/// It would be drawn over the text.
#[test]
fn there_is_no_progress_bar_while_the_user_types() {
    let cluster = Cluster::start();
    cluster.ok(&["log", "create", "l"]);
    let (code, shown) = on_a_terminal(&cluster, &["append", "l"], "one\ntwo\n\x04");
    assert_eq!(code, Some(0), "{shown}");
    assert!(shown.contains("Ctrl-D ends") && shown.contains("appended 2 records"), "{shown}");
    assert!(!shown.contains('\x1b') && !shown.contains("B/s"), "{shown:?}");
    assert_eq!(cluster.ok(&["read", "l"]), "one\ntwo\n");
}

#[test]
fn a_record_cannot_control_the_terminal() {
    let cluster = Cluster::of(1);
    cluster.ok(&["log", "create", "t", "--table"]);
    cluster.ok(&["put", "t", "k", "\x1b[2J"]);
    for command in [&["read", "t"][..], &["get", "t", "k", "--format", "raw"]] {
        let (code, shown) = on_a_terminal(&cluster, command, "");
        assert_eq!((code, shown.trim_end()), (Some(0), "\\u{1b}[2J"));
        assert_eq!(cluster.ok(command).trim_end(), "\x1b[2J", "a pipe gets the bytes");
    }
}

#[test]
fn colour_questions_and_a_progress_bar() {
    let cluster = Cluster::start();
    let file = cluster.path("input");
    std::fs::write(&file, "a line of some length\n".repeat(20_000)).unwrap();
    let append = ["append", "l", file.to_str().unwrap(), "--create", "--rate", "20000"];
    let (code, shown) = on_a_terminal(&cluster, &append, "");
    assert_eq!(code, Some(0), "{shown}");
    for part in ["KiB of 429.69 KiB", "records", "KiB/s", " left", "if this is interrupted"] {
        assert!(shown.contains(part), "no {part:?} in {shown}");
    }
    let last = shown.trim_end().lines().last().unwrap_or_default();
    assert!(last.contains("appended 20,000 records"), "the bar is removed at the end: {shown}");

    let (code, shown) = on_a_terminal(&cluster, &["status"], "");
    assert_eq!(code, Some(0), "{shown}");
    assert!(shown.contains("\x1b[32mleader\x1b[0m"), "{shown}");
    let (_, shown) = on_a_terminal(&cluster, &["status", "--color", "never"], "");
    assert!(!shown.contains('\x1b') && shown.contains("leader"), "{shown}");
    assert!(cluster.ok(&["status", "--color", "always"]).contains("\x1b[32mleader\x1b[0m"));

    // With pipes, there is neither a bar nor colour.
    let output = cluster.quorate(&append);
    let message = [output.stdout, output.stderr].concat();
    assert!(
        output.status.success() && !message.contains(&0x1b),
        "{}",
        String::from_utf8_lossy(&message)
    );

    let (code, shown) = on_a_terminal(&cluster, &["log", "delete", "l"], "n\n");
    assert_eq!(code, Some(1), "{shown}");
    assert!(shown.contains("Delete l with 40,000 records"), "{shown}");
    let (code, shown) = on_a_terminal(&cluster, &["log", "delete", "l"], "y\n");
    assert_eq!(code, Some(0), "{shown}");
    assert!(cluster.json(&["log", "list"])["logs"].as_array().unwrap().is_empty());
}
