//! Refuses `{}` in an argument that a program runs as code: anyone who may append could then run commands as the
//! worker. This catches the usual mistakes; it can't know what an arbitrary program does with its arguments.

use quorate_kit::exit::Failure;

use super::VALUE;

/// Shells whose script is the first operand, if an option has the letter `c`.
const SHELLS: &[&str] = &[
    "sh", "ash", "bash", "rbash", "dash", "hush", "ksh", "mksh", "pdksh", "posh", "yash", "zsh",
    "csh", "tcsh",
];

/// Other programs, with the letters and long names of the options whose value is code.
const INTERPRETERS: &[(&[&str], &str, &[&str])] = &[
    (&["fish", "nu", "elvish", "xonsh", "rc"], "cC", &["command", "commands", "init-command"]),
    (&["su", "runuser", "sg", "flock", "script"], "c", &["command", "session-command"]),
    (&["python", "pypy"], "c", &[]),
    (&["perl", "ruby", "lua", "rscript", "osascript"], "eE", &[]),
    (&["node", "nodejs", "bun"], "ep", &["eval", "print"]),
    (&["php"], "r", &[]),
    (&["env"], "S", &["split-string"]),
];

/// Programs that join their arguments into a script.
const JOINERS: &[&str] = &["ssh", "rsh", "watch", "parallel", "pwsh", "powershell"];

/// Programs that run the rest of their command line.
const WRAPPERS: &[&str] = &[
    "env", "sudo", "doas", "timeout", "nice", "ionice", "nohup", "setsid", "stdbuf", "busybox",
    "sshpass",
];

/// # Errors
/// The command has `{}` inside a script.
pub(super) fn check(command: &[String]) -> Result<(), Failure> {
    let wrapped = command.first().is_some_and(|first| WRAPPERS.contains(&name(first).as_str()));
    // Any word may be the program: `docker exec app sh -c ...`.
    for (at, word) in command.iter().enumerate() {
        let (program, rest) = (name(word), &command[at + 1..]);
        if scripts(&program, rest, at == 0 || wrapped).iter().any(|script| script.contains(VALUE)) {
            let what = format!(
                "{VALUE} is inside a script of {word}, which would run the text of each record as code"
            );
            return Err(Failure::usage(what).advise(match JOINERS.contains(&program.as_str()) {
                true => "leave out {}, and read the value from standard input",
                false => {
                    "pass the value as an argument of its own, as in sh -c 'echo \"$1\"' sh {}; or leave out \
                     {}, and read it from standard input"
                }
            }));
        }
    }
    Ok(())
}

/// A program without its folder and version: `/usr/bin/python3.11` is `python`.
fn name(word: &str) -> String {
    let file = word.rsplit('/').next().unwrap_or(word).trim_end_matches(".exe");
    file.trim_end_matches(|c: char| c.is_ascii_digit() || ".-".contains(c)).to_ascii_lowercase()
}

/// The arguments that are code. `certain`: the word is known to be a program, not another program's argument.
fn scripts<'a>(program: &str, arguments: &'a [String], certain: bool) -> Vec<&'a String> {
    let interpreter = INTERPRETERS.iter().find(|(names, ..)| names.contains(&program));
    match interpreter {
        Some((_, letters, names)) => option_values(arguments, letters, names),
        None if SHELLS.contains(&program) => shell_script(arguments).into_iter().collect(),
        None if certain && JOINERS.contains(&program) => arguments.iter().collect(),
        None if certain && ["awk", "gawk", "mawk"].contains(&program) => awk_script(arguments),
        None => Vec::new(),
    }
}

fn shell_script(arguments: &[String]) -> Option<&String> {
    let (mut words, mut has_script) = (arguments.iter(), false);
    while let Some(word) = words.next() {
        let letters = word.strip_prefix(['-', '+']).filter(|rest| !rest.starts_with('-'));
        has_script |= letters.is_some_and(|letters| letters.contains('c'));
        match (word.as_str(), letters) {
            ("--" | "-", _) => return words.next().filter(|_| has_script),
            ("--rcfile" | "--init-file", _) => drop(words.next()),
            (_, Some(letters)) => {
                words.by_ref().take(letters.matches(['o', 'O']).count()).for_each(drop)
            }
            (word, None) if word.starts_with("--") => {}
            _ => return has_script.then_some(word),
        }
    }
    None
}

/// The options with one of these letters or names, or the words after them.
fn option_values<'a>(arguments: &'a [String], letters: &str, names: &[&str]) -> Vec<&'a String> {
    let is_code = |letter| letters.contains(letter);
    let value = |(at, word): (usize, &'a String)| {
        let is_separate = match word.strip_prefix("--") {
            Some(long) => {
                let name = long.split('=').next().filter(|name| names.contains(name))?;
                name == long
            }
            None => {
                let short = word.strip_prefix('-')?;
                let cluster = short.split(|c: char| !c.is_ascii_alphanumeric()).next()?;
                cluster.contains(is_code).then_some(cluster == short)?
            }
        };
        if is_separate { arguments.get(at + 1) } else { Some(word) }
    };
    // What follows the first script may be its own options; only Perl and Ruby take several scripts.
    let most = if letters == "eE" { usize::MAX } else { 1 };
    let own = arguments.iter().enumerate().take_while(|(_, word)| *word != "--");
    let own = own.take_while(|(_, word)| *word != "-m" && !is_script_file(word));
    own.filter_map(value).take(most).collect()
}

fn is_script_file(word: &str) -> bool {
    let ends = |end| word.ends_with(end) && !word.contains(' ');
    [".py", ".pl", ".rb", ".js", ".mjs", ".cjs", ".ts", ".php", ".lua", ".fish"]
        .into_iter()
        .any(ends)
}

fn awk_script(arguments: &[String]) -> Vec<&String> {
    let mut words = arguments.iter();
    while let Some(word) = words.next() {
        match word.as_str() {
            "-f" => break,
            "-v" | "-F" => drop(words.next()),
            option if option.starts_with('-') => {}
            _ => return vec![word],
        }
    }
    Vec::new()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn is_refused(words: &str) -> bool {
        check(&words.split('|').map(str::to_owned).collect::<Vec<_>>()).is_err()
    }

    #[test]
    fn a_value_inside_a_script_is_refused() {
        for command in [
            "sh|-c|echo {}",
            "sh|-c|{}",
            "/bin/bash|-lc|echo '{}'",
            "bash|-euo|pipefail|-c|echo {}",
            "bash|-c|-e|--|echo {}",
            "bash|--norc|--rcfile|f|-c|echo {}",
            "env|A=1|timeout|5|dash|-c|echo {}",
            "docker|exec|app|busybox|sh|-c|echo {}",
            "sh|-c|\"$@\"|sh|zsh|-c|echo {}",
            "fish|--command=echo {}",
            "su|app|-c|echo {}",
            "env|-S|sh -c 'echo {}'",
            "python3.11|-u|-c|print('{}')",
            "python3|-cprint('{}')",
            "perl|-e|1;|-le|print '{}'",
            "node|--eval|log('{}')",
            "ssh|host|echo|{}",
            "sudo|ssh|host|echo {}",
            "awk|-F|,|BEGIN { print \"{}\" }",
        ] {
            assert!(is_refused(command), "{command}");
        }
    }

    #[test]
    fn a_value_as_data_is_accepted() {
        for command in [
            "",
            "echo|{}",
            "curl|-d|id={}|url",
            "sh|-c|echo \"$1\"|sh|{}",
            "bash|-eo|pipefail|-c|echo \"$1\"|bash|order-{}",
            "sh|job.sh|-c|{}",
            "grep|-c|{}|file",
            "./notify|ssh|{}",
            "python3|job.py|-c|{}",
            "python3|-m|job|-c|{}",
            "python3|-c|import sys|-c|{}",
            "awk|-v|value={}|BEGIN { print value }",
        ] {
            assert!(!is_refused(command), "{command}");
        }
    }

    proptest! {
        #[test]
        fn only_commands_with_a_value_are_refused(words in "((sh|env|ssh|awk|perl|-c|-o|--|-e|é|-|x)\\|){0,8}") {
            prop_assert!(!is_refused(&words));
            let shell = format!("{words}sh|-c|{VALUE}");
            prop_assert!(is_refused(&shell));
        }
    }
}
