//! `quorate clock accept`.

use std::time::{Duration, Instant};

use futures::future::join_all;
use quorate_kit::{
    confirm,
    exit::Failure,
    options::Global,
    output::{Output, units},
};
use quorate_proto::groups::name_groups;
use serde_json::json;

use super::member;
use crate::args::ClockCommand;

/// Runs the command.
///
/// # Errors
/// The time was not confirmed, or a group is unavailable. The available groups have jumped in that case.
pub async fn run(command: &ClockCommand, global: &Global, output: Output) -> Result<(), Failure> {
    let ClockCommand::Accept(args) = command;
    let groups = member::groups(global, output).await?;
    let questions = groups.iter().map(async |group| {
        let clock = group.accept_time(None).await;
        (group, clock, Instant::now())
    });
    let mut waiting = Vec::new();
    let mut failed = Vec::new();
    for (group, clock, answered) in join_all(questions).await {
        match clock {
            Ok(clock) if clock.waited => waiting.push((group, clock, answered)),
            Ok(_) => {}
            Err(failure) => failed.push((group.number, failure)),
        }
    }
    let mut accepted = Vec::new();
    if let Some((_, clock, answered)) = waiting.first() {
        let agreed_ms = || clock.agreed_ms + answered.elapsed().as_millis() as u64;
        output.note(&format!(
            "The nodes agree that it is {}. New records are dated {} earlier.",
            units::timestamp(agreed_ms()),
            units::duration(Duration::from_millis(clock.agreed_ms.saturating_sub(clock.clock_ms))),
        ));
        if !args.yes {
            confirm::ask("Dates can't go back. Is the nodes' time right?", "nothing was changed")?;
        }
        for (group, ..) in &waiting {
            match group.accept_time(Some(agreed_ms())).await {
                Ok(_) => accepted.push(group.number),
                Err(failure) => failed.push((group.number, failure)),
            }
        }
    }
    let text = match accepted.is_empty() {
        true => "No group is waiting for a jump of its clock.".to_owned(),
        false => format!("New records in {} get the nodes' time.", name_groups(&accepted)),
    };
    let (unfinished, failures): (Vec<u32>, Vec<Failure>) = failed.into_iter().unzip();
    let Some(failure) = failures.into_iter().next() else {
        return output.answer(&json!({ "accepted_groups": accepted }), || format!("{text}\n"));
    };
    if !accepted.is_empty() {
        output.note(&text);
    }
    Err(failure.at(format!("this command has to be repeated for {}", name_groups(unfinished))))
}
