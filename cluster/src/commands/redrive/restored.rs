//! Finds the queue of dead letters that were restored with a prefix.
//!
//! Their headers still name the original queue, which may be live. A restore does rename the
//! dead-letter log in the queue's cursors, so those show which logs belong together.

use quorate_client::{Client, ErrorKind, LogInfo};
use quorate_kit::exit::Failure;

/// Restored and promoted logs have incarnations from here on.
const FIRST_COPIED_INCARNATION: u64 = 1 << 52;

/// The log that gets those of the `dead` letters whose header has the name `named`.
pub(super) async fn queue(client: &Client, dead: &LogInfo, named: &str) -> Result<String, Failure> {
    if dead.incarnation < FIRST_COPIED_INCARNATION {
        return Ok(named.to_owned());
    }
    let of_original = dead_letter_logs(client, named).await?.unwrap_or_default();
    if of_original.contains(&dead.name) {
        return Ok(named.to_owned());
    }
    let mut may_be_renamed = of_original.iter().any(|log| dead.name.ends_with(log.as_str()));
    for (length, _) in dead.name.char_indices().skip(1) {
        let copy = format!("{}{named}", &dead.name[..length]);
        match dead_letter_logs(client, &copy).await? {
            Some(logs) if logs.contains(&dead.name) => return Ok(copy),
            Some(_) => may_be_renamed |= copy != dead.name,
            None => {}
        }
    }
    if may_be_renamed {
        return Err(Failure::refused(format!(
            "{} seems to be restored under another name, but its records name the original {named}",
            dead.name
        ))
        .advise("choose the log that gets them with --to LOG"));
    }
    Ok(named.to_owned())
}

/// Where the cursors of `log` have moved dead letters. `None` if the caller can see no such log.
async fn dead_letter_logs(client: &Client, log: &str) -> Result<Option<Vec<String>>, Failure> {
    match client.cursors(log).await {
        Ok(cursors) => {
            let logs = cursors.into_iter().map(|cursor| cursor.dead_letter_log);
            Ok(Some(logs.filter(|log| !log.is_empty()).collect()))
        }
        Err(error) => match error.kind() {
            ErrorKind::LogNotFound | ErrorKind::NotAllowed | ErrorKind::Invalid => Ok(None),
            _ => Err(error.into()),
        },
    }
}
