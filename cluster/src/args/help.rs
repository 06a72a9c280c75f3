//! The list of commands in `quorate --help` and `-h`, grouped by task. clap has only one list.

use clap::{
    Subcommand as _,
    builder::{StyledStr, Styles},
};

use super::Command;

const GROUPS: [(&str, &[&str]); 9] = [
    ("Get started", &["dev", "status"]),
    ("Logs and topics", &["log", "topic", "append", "read", "tail", "fence", "outbox"]),
    ("Tables", &["put", "get", "delete-key", "scan"]),
    ("Workers and locks", &["consume", "cursor", "redrive", "lock"]),
    ("HTTP and Kafka", &["gateway"]),
    ("Backups and sites", &["archive", "restore", "mirror", "drill"]),
    ("Run a cluster", &["member", "leaders", "group", "placement", "upgrade", "clock", "verify"]),
    ("Security", &["access", "cert"]),
    ("Tools", &["config", "completions", "manual"]),
];

/// Puts the text that usually precedes the help in the place of clap's list.
pub(super) fn template() -> StyledStr {
    let usage = "{about}\n\n{usage-heading} {usage}";
    format!("{usage}\n\n{{before-help}}{}\n{{options}}{{after-help}}", heading("Global options"))
        .into()
}

/// A line for each task.
pub(super) fn names() -> StyledStr {
    let lines = GROUPS.map(|(task, names)| format!("  {task:19}{}", names.join(", ")));
    format!("{}\n{}", heading("Commands"), lines.join("\n")).into()
}

/// A line for each command.
pub(super) fn summaries() -> StyledStr {
    let all = Command::augment_subcommands(clap::Command::new("quorate"));
    let bold = *Styles::default().get_literal();
    let groups = GROUPS.map(|(task, names)| {
        let mut text = heading(task);
        for command in names.iter().filter_map(|name| all.find_subcommand(name)) {
            let about = command.get_about().expect("each command has a summary");
            text += &format!("\n  {bold}{:13}{bold:#}{about}", command.get_name());
            text.extend(command.get_visible_aliases().map(|alias| format!(" [alias: {alias}]")));
        }
        text
    });
    groups.join("\n\n").into()
}

fn heading(text: &str) -> String {
    let style = *Styles::default().get_header();
    format!("{style}{text}:{style:#}")
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::args::Cli;

    #[test]
    fn each_command_is_in_exactly_one_group() {
        let cli = Cli::command();
        let mut commands: Vec<_> = cli.get_subcommands().map(clap::Command::get_name).collect();
        let mut listed = GROUPS.map(|(_, names)| names).concat();
        commands.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, commands);
    }
}
