//! `quorate fence`.

use quorate_kit::{exit::Failure, options::Global, output::Output, sdk};

use super::topic::naming::known_partitions;
use crate::args::FenceArgs;

/// Raises the writer epoch.
///
/// # Errors
/// The cluster refuses it.
pub async fn run(args: &FenceArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let client = sdk::client(global)?;
    let fenced = client.fence(&args.log, args.min_epoch, None).await?;
    if args.epoch_only {
        return output.print(&format!("{}\n", fenced.writer_epoch));
    }
    let partitions = known_partitions(&client, &args.log).await;
    if partitions > 1 {
        let document =
            serde_json::json!({ "writer_epoch": fenced.writer_epoch, "partitions": partitions });
        return output.answer(&document, || {
            format!("writer epoch {} in all {partitions} partitions\n", fenced.writer_epoch)
        });
    }
    let document = serde_json::json!({
        "writer_epoch": fenced.writer_epoch,
        "next_offset": fenced.next_offset,
        "incarnation": fenced.incarnation,
    });
    output.answer(&document, || {
        format!(
            "writer epoch {}; all records of earlier writers are before offset {}\n",
            fenced.writer_epoch, fenced.next_offset
        )
    })
}
