//! `quorate topic rewind`.

use quorate_client::{
    Client, Effect,
    topic::{Rewind, log_name},
};
use quorate_kit::{
    exit::Failure,
    output::{Output, units},
};
use serde_json::{Value, json};

use crate::{
    args::{Place, TopicRewindArgs},
    commands::place,
};

pub(super) async fn run(
    client: &Client,
    args: &TopicRewindArgs,
    output: Output,
) -> Result<(), Failure> {
    let TopicRewindArgs { topic, cursor, to } = args;
    place::explain("starting at", to, output);
    let to = match to {
        Place::Oldest => Rewind::Oldest,
        Place::End => Rewind::End,
        Place::Time(moment) => Rewind::TimestampMs(moment.ms),
        Place::Offset(_) => unreachable!("the parser refuses offsets"),
    };
    let moved =
        client.topics().rewind(topic, cursor, to).await.map_err(|error| match error.effect() {
            Effect::None => Failure::from(error),
            _ => Failure::from(error).advise("repeat the command, to move it in all partitions"),
        })?;
    let partitions = (0..).zip(&moved).map(|(partition, moved)| {
        json!({ "partition": partition, "log": log_name(topic, partition), "offset": moved.offset })
    });
    let partitions: Value = partitions.collect();
    let document = json!({ "topic": topic, "cursor": cursor, "partitions": partitions });
    output.answer_verbatim(&document, || {
        let lag = units::grouped(moved.iter().map(|moved| moved.behind_records).sum());
        format!("moved cursor {cursor} in all partitions of {topic}; its lag is {lag}\n")
    })
}
