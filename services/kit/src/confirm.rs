//! Asks on the terminal before something is deleted or overwritten.

use std::io::{self, IsTerminal, Write};

use crate::exit::Failure;

/// Asks a question that ends with `?`, and blocks until it is answered.
///
/// # Errors
/// `declined`, unless the answer is yes. Without a terminal, a refusal that names `--yes`.
pub fn ask(question: &str, declined: &str) -> Result<(), Failure> {
    let cannot_ask =
        |why: String| Failure::refused(why).advise("add --yes to continue without confirmation");
    if !io::stdin().is_terminal() {
        return Err(cannot_ask(
            "can't ask for confirmation, because stdin is not a terminal".into(),
        ));
    }
    let mut answer = String::new();
    write!(io::stderr(), "{question} [y/N] ")
        .and_then(|()| io::stdin().read_line(&mut answer))
        .map_err(|error| cannot_ask(format!("can't ask for confirmation: {error}")))?;
    match answer.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(Failure::refused(declined)),
    }
}
