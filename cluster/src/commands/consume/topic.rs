//! Opens the consumer of `quorate topic consume`, and reports what happens to its partitions.

use quorate_client::{Client, Consumer, CursorPlace, Error, TopicEvent, topic::TopicError};
use quorate_kit::{exit::Failure, output::Output, sdk};

use super::{describe_dead_letter, describe_missed, worker_name};
use crate::{
    args::{ConsumeArgs, Place},
    commands::place,
};

pub(super) async fn open(
    args: &ConsumeArgs,
    client: &Client,
    output: Output,
) -> Result<Consumer, Failure> {
    // The consumer's own error would come with the advice for a missing log.
    client.topics().find_available(&args.log).await?;
    let start = match &args.start {
        Place::Time(_) => {
            start_at_time(args, client, output).await.map(|()| CursorPlace::Oldest)?
        }
        start => place::of_cursor(client, &args.log, start, output).await?,
    };
    let topic = args.log.clone();
    let mut consume = client
        .consume_topic(&args.log, &args.cursor)
        .worker(&args.worker.clone().unwrap_or_else(worker_name))
        .lease(args.lease)
        .retry_delay(args.retry_after)
        .start_at(start)
        .on_topic_event(move |event| report(&topic, event, output))
        .on_outage(move |error| match error.map(|error| sdk::plain(error.message())) {
            Some(why) => output.remark(&format!("waiting for {why}")),
            None => output.remark("all partitions are available again"),
        });
    if !args.command.is_empty() {
        // A partition has one delivery at a time, so concurrent commands keep its order.
        consume = consume.max_records(1);
    }
    if let Some(log) = &args.dead_letter {
        consume = consume.dead_letter(args.attempts, log);
    }
    Ok(consume.open().await?)
}

/// Creates a new cursor at the offset that the time has in each partition.
async fn start_at_time(args: &ConsumeArgs, client: &Client, output: Output) -> Result<(), Error> {
    let topics = client.topics();
    let topic = topics.find_available(&args.log).await.map_err(TopicError::into_error)?;
    if topics.has_cursor(&topic, &args.cursor).await.map_err(TopicError::into_error)? {
        output.note("the cursor exists, so --from has no effect");
        return Ok(());
    }
    place::explain("starting at", &args.start, output);
    for index in (0..topic.partitions).rev() {
        let log = topics.partition(&topic, index).await.map_err(TopicError::into_error)?.name;
        let offset = place::offset(client.read(&log), &args.start).await?;
        client.ensure_ordered_cursor(&log, &args.cursor, CursorPlace::Offset(offset)).await?;
    }
    Ok(())
}

/// What added partitions mean for the order of keys.
#[must_use]
pub fn growth_notice(topic: &str, total: u32) -> String {
    format!(
        "{topic} has grown to {total} partitions, so keys have moved: a key's new records may be \
         processed before its waiting ones"
    )
}

fn report(topic: &str, event: &TopicEvent, output: Output) {
    match event {
        TopicEvent::Assigned { partitions, .. } if partitions.is_empty() => {
            output.note("standing by: no partition is assigned to this worker");
        }
        TopicEvent::Assigned { partitions, total } => {
            let numbers: Vec<_> = partitions.iter().map(u32::to_string).collect();
            output.note(&format!(
                "assigned {} of {total} partitions: {}",
                numbers.len(),
                numbers.join(", ")
            ));
        }
        TopicEvent::Grown { total } => output.remark(&growth_notice(topic, *total)),
        TopicEvent::Missed { partition, missed } => {
            output.remark(&format!("partition {partition}: {}", describe_missed(missed)));
        }
        TopicEvent::DeadLetter { partition, letter } => {
            output.remark(&format!("partition {partition}, {}", describe_dead_letter(letter)));
        }
        _ => {}
    }
}
