//! `quorate mirror run`, the service.

use std::sync::atomic::{AtomicBool, Ordering};

use quorate_kit::{
    exit::{Failure, interrupt},
    options::Global,
    output::{Output, json_text, records::escaped, units},
    sdk, target,
};
use serde_json::json;

use super::{args::RunArgs, failover::loss_document, sites::Sites};
use crate::Event;

pub async fn run(args: &RunArgs, global: &Global, output: Output) -> Result<(), Failure> {
    // The runner reports each problem once, so its clients don't explain their waits.
    let client = |global: &Global| sdk::listening_client(global, |_| {});
    let sites = Sites::with_clients(&args.link.name, &args.link.from, global, client).await?;
    let was_behind = AtomicBool::new(false);
    let mirror = sites.mirror.clone().on_event(move |event| {
        // The backlog is reported every second. `quorate mirror status` shows the current one.
        let is_behind = matches!(event, Event::Behind { .. });
        if !(was_behind.swap(is_behind, Ordering::Relaxed) && is_behind) {
            log(&event, output);
        }
    });
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let host_and_pid = format!("{}:{}", host.trim(), std::process::id());
    let name = args.runner_name.as_ref().unwrap_or(&host_and_pid);
    let stop = async { drop(interrupt().await) };
    mirror.run(name, stop).await.map_err(|error| sites.failure(error))
}

fn log(event: &Event, output: Output) {
    if !output.is_json() {
        return output.note(&escaped(event.to_string().as_bytes()));
    }
    let (kind, mut line) = match event {
        Event::Standby { runner } => ("standby", json!({ "runner": runner })),
        Event::Copying { term, reversed } => {
            ("copying", json!({ "term": term, "reversed": reversed }))
        }
        Event::Behind { records } => ("behind", json!({ "records": records })),
        Event::CaughtUp => ("caught_up", json!({})),
        Event::Problem(_) => ("problem", json!({})),
        Event::Sealed { term } => ("sealed", json!({ "term": term })),
        Event::Extended { topics } => ("extended", json!({ "topics": topics })),
        Event::Partial { topics, .. } => ("partial", json!({ "topics": topics })),
        Event::Revived => ("revived", json!({})),
        Event::Lost(loss) => ("lost", loss_document(loss, None)),
    };
    line["event"] = kind.into();
    line["time_ms"] = units::now_ms().into();
    line["message"] = target::qualify(&event.to_string()).into();
    // Copying must continue if the reader of the events has gone.
    output.print(&(json_text(&line, false) + "\n")).unwrap_or_else(|failure| output.fail(&failure));
}
