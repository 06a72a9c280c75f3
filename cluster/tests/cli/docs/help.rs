//! What the help of a program must be like. `quorate` and `quorate-bench` both run these tests.

use std::{any::TypeId, fmt::Write as _, fs, path::Path, time::Duration};

use clap::{Arg, Command, CommandFactory as _, Parser as _};
use quorate_units::moment::Moment;

use super::{Cli, INTRODUCTION, PAGE};

/// Visits a command and all of its subcommands.
fn walk(command: &Command, visit: &mut impl FnMut(&Command)) {
    visit(command);
    for below in command.get_subcommands() {
        walk(below, visit);
    }
}

/// The examples in a help text, each from the program's name on.
fn examples(help: &str, program: &str) -> Vec<String> {
    let start = format!("{program} ");
    let indented = help.lines().filter(|line| line.starts_with("  "));
    indented.filter_map(|line| Some(line[line.find(&start)?..].to_owned())).collect()
}

#[test]
fn clap_finds_no_contradiction() {
    Cli::command().debug_assert();
}

#[test]
fn every_command_has_an_example() {
    let program = Cli::command();
    let start = format!("{} ", program.get_name());
    walk(&program, &mut |command| {
        let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        assert!(help.contains("\n  ") && help.contains(&start), "{command} has no example");
    });
}

#[test]
fn every_example_parses() {
    let program = Cli::command();
    let mut found = Vec::new();
    walk(&program, &mut |command| {
        let help = command.get_after_long_help().or(command.get_after_help());
        let help = help.map(ToString::to_string).unwrap_or_default();
        found.extend(examples(&help, program.get_name()));
    });
    assert!(found.len() > 20, "{found:#?}");
    for line in found {
        let command = line.split([';', '|', '>', '<', '&', '#']).next().unwrap_or_default();
        let has_pairs = command.matches('\'').count().is_multiple_of(2);
        let mut is_quoted = false;
        let ends_word = |c: char| {
            is_quoted ^= has_pairs && c == '\'';
            c.is_whitespace() && !is_quoted
        };
        let words = command.split(ends_word).filter(|w| !w.is_empty());
        let words = words.map(|w| w.trim_matches(['\'', ')']));
        if let Err(e) = Cli::try_parse_from(words) {
            panic!("{line:?} does not parse: {e}");
        }
    }
}

#[test]
fn every_duration_size_and_time_of_every_command_needs_its_unit() {
    walk(&Cli::command(), &mut |command| {
        for arg in command.get_arguments() {
            let parser = arg.get_value_parser();
            let is_time = [TypeId::of::<Duration>(), TypeId::of::<Moment>()]
                .into_iter()
                .any(|id| parser.type_id() == id);
            let names = arg.get_value_names().unwrap_or_default();
            if !is_time && !names.iter().any(|name| ["TIME", "SIZE"].contains(&name.as_str())) {
                continue;
            }
            let alone = Command::new("alone").arg(Arg::new("value").value_parser(parser.clone()));
            let parsed = alone.try_get_matches_from(["alone", "7"]);
            assert!(parsed.is_err(), "{command} {} takes a number", arg.get_id());
        }
    });
}

/// A command and its subcommands, each with a heading.
fn describe(command: &mut Command, parent: &str, page: &mut String) {
    let path = format!("{parent} {}", command.get_name()).trim_start().to_owned();
    let help = command.clone().bin_name(&path).term_width(100).render_long_help().to_string();
    // The global options are the same for every command.
    let (own, rest) = match help.split_once("Global options:") {
        Some((own, rest)) if !parent.is_empty() => (own.to_owned(), rest),
        _ => (help.clone(), ""),
    };
    // After the options, which are indented, follow the command's examples and explanations.
    let explanations =
        rest.lines().skip(1).skip_while(|line| line.is_empty() || line.starts_with(' '));
    let examples: Vec<&str> = explanations.collect();
    let examples = match examples.join("\n").trim_end() {
        "" => String::new(),
        examples => format!("\n\n{examples}"),
    };
    let text = own.trim_end().lines().map(str::trim_end).collect::<Vec<_>>().join("\n");
    write!(page, "\n## {path}\n\n```text\n{text}{examples}\n```\n").unwrap();
    for below in command.get_subcommands_mut().filter(|below| below.get_name() != "help") {
        describe(below, &path, page);
    }
}

#[test]
fn the_reference_page_of_commands_is_what_help_says() {
    let mut page = INTRODUCTION.to_owned();
    let mut command = Cli::command();
    command.build();
    describe(&mut command, "", &mut page);
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(PAGE);
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        fs::write(&path, &page).unwrap();
    }
    let on_disk = fs::read_to_string(&path).unwrap();
    assert!(on_disk == page, "{PAGE} is outdated; update it with UPDATE_GOLDEN=1");
}
