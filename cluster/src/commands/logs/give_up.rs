//! `quorate log give-up`.

use std::ops::Range;

use quorate_client::{Client, Consistency};
use quorate_kit::{confirm, exit::Failure, output::Output};
use quorate_proto::admin::v1::GiveUpRecordsRequest;
use serde_json::json;

use crate::commands::member::Group;

/// Gives up one batch after another, and stops at the first that has an intact copy.
pub(super) async fn run(
    client: &Client,
    name: &str,
    offsets: Range<u64>,
    lost_nodes: &[u64],
    compact: bool,
    is_confirmed: bool,
    output: Output,
) -> Result<(), Failure> {
    if offsets.is_empty() {
        return Err(Failure::usage("--before must be higher than --from"));
    }
    let (log, _) = client.describe_log(name, &Consistency::linearizable()).await?;
    if !is_confirmed {
        output.note(
            "Nodes search neither mirrors, nor an archive that is not in their setting archive.url.",
        );
        if compact {
            output.note("All earlier records leave the log too. The rows stay.");
        }
        let question = format!("Give up {} of {name} permanently?", describe(&offsets));
        confirm::ask(&question, "nothing was given up")?;
    }
    let group = Group::new(log.group, client.clone(), client.timeout(), output);
    let mut done = offsets.start..offsets.start;
    while done.end < offsets.end {
        let request = GiveUpRecordsRequest {
            log: name.to_owned(),
            incarnation: Some(log.incarnation),
            from_offset: done.end,
            to_offset: offsets.end,
            lost_nodes: lost_nodes.to_vec(),
            compact,
        };
        match group.give_up(&request).await {
            Ok(Ok(next_offset)) => done.end = next_offset,
            Ok(Err(intact)) if done.is_empty() => return Err(intact.into()),
            Ok(Err(intact)) => {
                output.remark(&Failure::from(intact).what);
                break;
            }
            Err(failure) if done.is_empty() => return Err(failure),
            Err(failure) => return Err(failure.at(format!("after giving up {}", describe(&done)))),
        }
    }
    let document = json!({ "log": name, "from_offset": done.start, "to_offset": done.end, "compacted": compact });
    output.answer(&document, || {
        if compact {
            return format!("{name} has all its rows, and no records before offset {}\n", done.end);
        }
        format!("{name} has placeholders with the header quorate-lost at {}\n", describe(&done))
    })
}

fn describe(offsets: &Range<u64>) -> String {
    match offsets.end - 1 {
        last if last == offsets.start => format!("offset {last}"),
        last => format!("offsets {} to {last}", offsets.start),
    }
}
