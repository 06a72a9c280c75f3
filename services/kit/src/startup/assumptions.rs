//! Warns about numbers without a unit, and asks before such a number deletes data.
//!
//! Released scripts rely on seconds and bytes, so these numbers can't be refused. The options are
//! found by their value names, `TIME` and `SIZE`, so that no command can forget the warning.

use std::io::{self, IsTerminal};

use clap::{Arg, ArgMatches, Command, parser::ValueSource};
use quorate_units::{duration, moment, size};

use crate::{
    confirm,
    exit::Failure,
    output::{Output, json_text},
};

/// The options whose `TIME` is a point in time, not a duration.
const MOMENTS: [&str; 3] = ["at", "from-timestamp", "to-timestamp"];

/// The options that delete more data if their value is too small.
const DELETING: [&str; 8] = [
    "default-ttl",
    "delete-idle",
    "hold-bytes",
    "keep",
    "keep-deletions",
    "max-age",
    "max-bytes",
    "ttl",
];

/// What was assumed about the values on a command line.
#[derive(Debug, Default)]
pub(super) struct Assumptions {
    warnings: Vec<String>,
    may_delete: bool,
}

impl Assumptions {
    /// `command` must be built, so that its subcommands have the global options.
    pub fn of(mut command: &Command, mut matches: &ArgMatches) -> Self {
        // A link's --max-age only raises an alarm, and a drill's only fails it.
        let is_harmless = matches!(matches.subcommand_name(), Some("mirror" | "drill"));
        while let Some((name, below)) = matches.subcommand() {
            command = command.find_subcommand(name).expect("clap has matched it");
            matches = below;
        }
        let mut found = Self::default();
        let mut is_confirmed = is_harmless;
        for arg in command.get_arguments() {
            let id = arg.get_id().as_str();
            let long = arg.get_long().unwrap_or_default();
            let name = match (matches.value_source(id), arg.get_env()) {
                (None | Some(ValueSource::DefaultValue), _) => continue,
                (Some(ValueSource::EnvVariable), Some(variable)) => variable.display().to_string(),
                _ if arg.is_positional() => arg.to_string(),
                _ => format!("--{long}"),
            };
            is_confirmed |= matches!(long, "yes" | "dry-run");
            let values = matches.get_raw(id).into_iter().flatten();
            // Each end of a range, such as 1..10, has a unit of its own.
            let ends =
                values.filter_map(|value| value.to_str()).flat_map(|value| value.split(".."));
            for warning in ends.filter_map(|end| warning(arg, end)) {
                found.warnings.push(format!("{name}: {warning}"));
                found.may_delete |= DELETING.contains(&long);
            }
        }
        found.may_delete &= !is_confirmed;
        found
    }

    /// Warns people before the command runs. On a terminal, asks if it may delete data.
    pub fn confirm(&self, output: Output) -> Result<(), Failure> {
        let asks = self.may_delete && io::stdin().is_terminal() && io::stderr().is_terminal();
        if asks || !output.is_json() {
            self.warnings.iter().for_each(|warning| output.remark(&format!("warning: {warning}")));
        }
        if asks {
            confirm::ask("Data past this limit will be deleted. Continue?", "nothing was changed")?;
        }
        Ok(())
    }

    /// Warns programs after a success. After a failure, they expect only the error on stderr.
    pub fn report_to_programs(&self, output: Output) {
        if output.is_json() && !self.warnings.is_empty() {
            output.remark(&json_text(&serde_json::json!({ "warnings": self.warnings }), false));
        }
    }
}

/// The warning that an option gives about this value.
#[must_use]
pub fn warning(arg: &Arg, value: &str) -> Option<String> {
    match arg.get_value_names()?.first()?.as_str() {
        "TIME" if arg.get_long().is_some_and(|long| MOMENTS.contains(&long)) => {
            moment::warning(value)
        }
        "TIME" => duration::warning(value),
        "SIZE" => size::warning(value),
        "LEVEL" => duration::warning(value.strip_prefix("bounded:")?),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_end_of_a_range_without_a_unit_gets_a_warning() {
        let pause = Arg::new("pause").long("retry-after").value_name("TIME");
        let mut command = Command::new("consume").arg(pause);
        command.build();
        for (range, count) in [("1..10", 2), ("1s..10", 1), ("1s..5m", 0)] {
            let line = ["consume", "--retry-after", range];
            let found = Assumptions::of(&command, &command.clone().get_matches_from(line));
            assert_eq!(found.warnings.len(), count, "{found:?}");
        }
    }
}
