//! The machine: its users, its files outside of `/etc/quorate`, and systemd.

use std::{
    env, fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use crate::{
    durable,
    join::{Failed, files},
};

/// Has a file for each unit that runs with outdated settings, so that a command that was interrupted
/// between the change and the restart is completed by the next one. A reboot empties it.
const OUTDATED: &str = "/run/quorate-outdated";

/// A Kafka gateway may have to wait 15 s for its broker id, and a failed archiver restarts after 10 s.
const READY_WITHIN: Duration = Duration::from_secs(60);

const PAUSE: Duration = Duration::from_millis(500);

const FROM_PACKAGES: &str =
    "Install the packages quorate and quorate-server, or the tarball's units and users";

/// Runs a program, and returns its output.
pub(super) fn run(command: &mut Command) -> Result<String, Failed> {
    let words = [command.get_program()].into_iter().chain(command.get_args());
    let line = words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ");
    let output = command.stdin(Stdio::null()).output();
    let output = output.map_err(|why| Failed::wrong(format!("can't run {line}: {why}")))?;
    if !output.status.success() {
        let why = String::from_utf8_lossy(&output.stderr);
        return Err(Failed::not_yet(format!("{line} has failed: {}", why.trim())));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The command line that was installed with this program, or else the one in `PATH`.
pub(super) fn quorate() -> Command {
    let sibling = env::current_exe().ok().map(|this| this.with_file_name("quorate"));
    Command::new(sibling.filter(|path| path.is_file()).unwrap_or_else(|| "quorate".into()))
}

pub(super) fn systemctl(words: &[&str]) -> Result<(), Failed> {
    run(Command::new("systemctl").args(words)).map(drop)
}

pub(super) fn check_systemd() -> Result<(), Failed> {
    if !files::is_root() {
        return Err(Failed::wrong("--services needs root: run this with sudo"));
    }
    if !Path::new("/run/systemd/system").is_dir() {
        return Err(Failed::wrong(
            "--services needs systemd, which doesn't run here. Without the option, the node runs in \
             this terminal",
        ));
    }
    Ok(())
}

pub(super) fn check_unit(unit: &str) -> Result<(), Failed> {
    systemctl(&["cat", unit]).map_err(|why| Failed::wrong(format!("{why}\n{FROM_PACKAGES}")))
}

pub(super) fn user_id(user: &str) -> Result<u32, Failed> {
    let id = run(Command::new("id").args(["-u", user]));
    let id = id.map_err(|why| Failed::wrong(format!("{why}\n{FROM_PACKAGES}")))?;
    id.trim().parse().map_err(|why| Failed::wrong(format!("the id of the user {user}: {why}")))
}

/// Gives a file to a user and its group. It doesn't follow a link, which that user could have made.
pub(super) fn give(path: &Path, user: &str) -> Result<(), Failed> {
    run(Command::new("chown").args(["-h", &format!("{user}:")]).arg(path)).map(drop)
}

/// The same for a folder with everything in it. The folder itself is changed last.
pub(super) fn give_tree(path: &Path, user: &str) -> Result<(), Failed> {
    run(Command::new("chown").args(["-hR", &format!("{user}:")]).arg(path)).map(drop)
}

/// A new folder gets `mode` whatever the umask is.
pub(super) fn create_dir(dir: &Path, mode: u32) -> Result<(), Failed> {
    if dir.is_dir() {
        return Ok(());
    }
    let created = fs::create_dir_all(dir)
        .and_then(|()| fs::set_permissions(dir, fs::Permissions::from_mode(mode)));
    created.map_err(|why| Failed::wrong(format!("can't create {}: {why}", dir.display())))
}

/// Writes a file without secrets, which every user can read whatever the umask is.
pub(super) fn write_public(path: &Path, text: &str) -> Result<(), Failed> {
    let written = durable::replace(path, text.as_bytes())
        .and_then(|()| fs::set_permissions(path, fs::Permissions::from_mode(0o644)));
    written.map_err(|why| Failed::wrong(format!("can't write {}: {why}", path.display())))
}

pub(super) fn drop_in_path(unit: &str) -> PathBuf {
    format!("/etc/systemd/system/{unit}.service.d/quorate-node.conf").into()
}

/// Writes a file that `unit` reads when it starts, unless the file has this text already.
pub(super) fn configure(unit: &str, path: &Path, text: &str) -> Result<(), Failed> {
    let old = fs::metadata(path).ok();
    if fs::read_to_string(path).is_ok_and(|found| found == text) {
        return Ok(());
    }
    create_dir(Path::new(OUTDATED), 0o755)?;
    write_public(&Path::new(OUTDATED).join(unit), "")?;
    create_dir(path.parent().expect("a file is in a directory"), 0o755)?;
    // The operator may have put secrets into the file, and restricted it.
    let mode = old.map_or(0o644, |old| old.permissions().mode() & 0o777);
    files::write_new(path, text, mode)
}

/// Enables and starts a unit, or restarts it if [`configure`] has changed it.
pub(super) fn start(unit: &str) -> Result<(), Failed> {
    let marker = Path::new(OUTDATED).join(unit);
    if marker.exists() {
        systemctl(&["daemon-reload"])?;
        systemctl(&["restart", unit])?;
        fs::remove_file(&marker)
            .map_err(|why| Failed::wrong(format!("can't remove {}: {why}", marker.display())))?;
    }
    systemctl(&["enable", "--now", unit])
}

/// Every service has the `/readyz` that `quorate gateway --check-ready` asks.
pub(super) fn wait_until_ready(unit: &str, metrics: &str) -> Result<(), Failed> {
    let began = Instant::now();
    while run(quorate().args(["--no-env", "gateway", "--check-ready", metrics])).is_err() {
        if began.elapsed() > READY_WITHIN {
            return Err(Failed::not_yet(format!(
                "{unit} is not ready after {} s, and keeps trying. This shows why: journalctl -u {unit}",
                READY_WITHIN.as_secs()
            )));
        }
        thread::sleep(PAUSE);
    }
    Ok(())
}
