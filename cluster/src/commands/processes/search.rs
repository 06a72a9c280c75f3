//! Finds processes in `/proc`. A search can miss a process that starts meanwhile.

use std::{collections::HashMap, fs, io};

use rustix::process::{Pid, getpid};

/// Calls `visit` with each process and the content of one of its files.
fn for_each_process(file: &str, mut visit: impl FnMut(Pid, &[u8])) -> io::Result<()> {
    for entry in fs::read_dir("/proc")? {
        let entry = entry?;
        let Some(pid) = entry.file_name().to_str().and_then(parse_pid) else { continue };
        // This fails if the process has exited, or if only its own user may read the file.
        let Ok(content) = fs::read(entry.path().join(file)) else { continue };
        visit(pid, &content);
    }
    Ok(())
}

/// The processes whose environment has this entry, `NAME=VALUE`.
pub(super) fn with_variable(entry: &str) -> io::Result<Vec<Pid>> {
    let mut found = Vec::new();
    for_each_process("environ", |pid, environment| {
        if environment.split(|byte| *byte == 0).any(|variable| variable == entry.as_bytes()) {
            found.push(pid);
        }
    })?;
    Ok(found)
}

/// The processes below this one, parents first, without zombies, and without the `spared` processes
/// and those below them.
pub(super) fn descendants(spared: &[Pid]) -> io::Result<Vec<Pid>> {
    let mut children: HashMap<Pid, Vec<Pid>> = HashMap::new();
    for_each_process("stat", |pid, stat| {
        if let Some(parent) = parent_if_running(&String::from_utf8_lossy(stat))
            && !spared.contains(&pid)
        {
            children.entry(parent).or_default().push(pid);
        }
    })?;
    let mut found = children.remove(&getpid()).unwrap_or_default();
    let mut visited = 0;
    while let Some(parent) = found.get(visited).copied() {
        found.extend(children.remove(&parent).unwrap_or_default());
        visited += 1;
    }
    Ok(found)
}

fn parse_pid(text: &str) -> Option<Pid> {
    Pid::from_raw(text.parse().ok()?)
}

fn parent_if_running(stat: &str) -> Option<Pid> {
    // The fields follow the program's name, which is in parentheses and may hold anything.
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let state = *fields.first()?;
    let threads: u32 = fields.get(17)?.parse().ok()?;
    // A process whose first thread has exited looks like a zombie while the others run.
    parse_pid(fields[1]).filter(|_| state != "Z" || threads > 1)
}
