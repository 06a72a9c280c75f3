//! `/v1/topics` and `/v1/topics/NAME`.

use std::collections::BTreeMap;

use axum::{http::StatusCode, response::Response};
use quorate_client::{
    Client, Error,
    topic::{
        Change, Defaults, Edit, Operation as Setting, Rewind, Settings, Topic, TopicError, Topics,
    },
};
use quorate_kit::views::topic::{self as view, Description};
use quorate_proto::{refusals::Refusal, v1 as wire};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    answers, body,
    call::number,
    operations::{Input, Operation},
    problem::{OTHERS_WORK, Problem},
    read,
    upload::Upload,
};

const TOPIC: &str = "/v1/topics/{name}";

pub const OPERATIONS: &[Operation] = &[
    Operation::new("GET", "/v1/topics", |i| Box::pin(list(i))).query(&["prefix"]),
    Operation::new("GET", TOPIC, |i| Box::pin(show(i))),
    Operation::new("PUT", TOPIC, |i| Box::pin(put(i))),
    Operation::new("PATCH", TOPIC, |i| Box::pin(patch(i))),
    Operation::new("DELETE", TOPIC, |i| Box::pin(delete(i))),
    Operation::new("GET", "/v1/topics/{name}/route", |i| Box::pin(route(i))).query(&["partition"]),
    Operation::new("PUT", "/v1/topics/{name}/cursors/{cursor}", |i| Box::pin(rewind(i))),
];

fn problem(error: TopicError) -> Problem {
    let exists = matches!(error, TopicError::Exists(_));
    let problem = Problem::from(error.into_error());
    match exists {
        true => problem.advise("GET /v1/topics/NAME describes it, and PATCH adds partitions"),
        false => problem,
    }
}

/// For a change of several steps that has passed its checks. Earlier steps stay in effect.
fn interrupted(error: TopicError) -> Problem {
    match error {
        TopicError::Cluster(error) if error.is_retryable() => {
            let message = format!("the change may be unfinished: {}", error.message());
            let mut detail = Refusal::of(wire::ErrorKind::Unavailable).detail(message);
            detail.set_effect(wire::Effect::Unknown);
            Problem::from(Error::from_detail(detail)).advise("repeat the request to finish it")
        }
        error => problem(error),
    }
}

/// A topic as `quorate topic describe --output json` shows it. Only the incarnations are text, as
/// in the description of a log.
async fn describe(client: &Client, topic: Topic) -> Response {
    // The partitions are asked twice. If a group is down, the answer must still come in time.
    let client = client.with_timeout(client.timeout() / 2);
    let mut document = Description::of(&client, topic).await.document();
    for partition in document["partitions"].as_array_mut().into_iter().flatten() {
        if let Some(incarnation) = partition.pointer_mut("/log/incarnation") {
            *incarnation = incarnation.to_string().into();
        }
    }
    answers::json(&document)
}

async fn list(Input { client, call, .. }: Input<'_>) -> Result<Response, Problem> {
    let prefix = call.query("prefix", str::parse::<String>)?.unwrap_or_default();
    let listing = client.topics().list(&prefix).await.map_err(problem)?;
    Ok(answers::json(&view::list(&listing)))
}

async fn show(Input { client, call, .. }: Input<'_>) -> Result<Response, Problem> {
    // A description must not continue an interrupted creation.
    let topics = client.topics().dry_run(true);
    let topic = topics.find_available(&call.log).await.map_err(problem)?;
    Ok(describe(client, topic).await)
}

/// What a producer or a worker needs. Unlike a description, it doesn't wait for other partitions.
async fn route(Input { client, call, .. }: Input<'_>) -> Result<Response, Problem> {
    let index = call.query("partition", number::<u32>)?;
    let topic = client.topics().find_available(&call.log).await.map_err(problem)?;
    let mut document = json!({ "partition_count": topic.partitions });
    if let Some(index) = index {
        let log = match client.topics().partition(&topic, index).await {
            // Another log has taken the name of a lost partition.
            Err(TopicError::Blocked(why)) => {
                return Err(Problem::of(wire::ErrorKind::LogNotFound, why).advise(OTHERS_WORK));
            }
            found => found.map_err(problem)?,
        };
        document["incarnation"] = log.incarnation.to_string().into();
        if log.table.is_some() {
            document["compacted"] = true.into();
        }
        document["log"] = log.name.into();
    }
    Ok(answers::json(&document))
}

/// Moves a cursor in all partitions, and creates it where it is missing.
async fn rewind(Input { client, call, upload, .. }: Input<'_>) -> Result<Response, Problem> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Request {
        to: Option<String>,
        since: Option<String>,
    }
    let Request { to, since } = body::read(upload, "a place in a topic").await?;
    let target = match (to.as_deref(), since) {
        (Some("oldest"), None) => Rewind::Oldest,
        (Some("end"), None) => Rewind::End,
        (None, Some(time)) => Rewind::TimestampMs(
            read::time(&time, Some(quorate_kit::output::moment::Start::Cursor))
                .map_err(|why| Problem::invalid(format!("since: {why}")))?,
        ),
        _ => return Err(Problem::invalid("give either to, which is oldest or end, or since")),
    };
    let cursors = client.topics().rewind(&call.log, &call.cursor, target).await?;
    let partitions = (0..).zip(&cursors).map(
        |(partition, cursor): (u32, _)| json!({ "partition": partition, "offset": cursor.offset }),
    );
    Ok(answers::json(&json!({ "partitions": partitions.collect::<Value>() })))
}

/// What a topic can be set to. What is left out stays as it is.
struct Wanted {
    partitions: Option<u32>,
    change: Change,
    /// A new topic follows the cluster's defaults.
    defaults: bool,
}

impl Wanted {
    async fn read(upload: &mut Upload) -> Result<Self, Problem> {
        #[derive(Default, Deserialize)]
        #[serde(deny_unknown_fields, default)]
        struct Request {
            partitions: Option<u32>,
            settings: BTreeMap<String, Value>,
            defaults: bool,
        }
        let Request { partitions, settings, defaults } =
            body::read(upload, "the settings of a topic").await?;
        let edit = |(name, value): (String, Value)| {
            let operation = match value {
                Value::Null => Setting::Reset,
                Value::String(text) => Setting::Set(text),
                other => Setting::Set(other.to_string()),
            };
            Edit { name, operation }
        };
        let edits = settings.into_iter().map(edit).collect();
        Ok(Self { partitions, change: Change { replaces: false, edits }, defaults })
    }

    fn new_topic(&self, name: &str, defaults: Option<&Defaults>) -> Result<Topic, TopicError> {
        let mut settings = Settings::default();
        for Edit { name, operation } in &self.change.edits {
            match operation {
                Setting::Set(value) => settings.set(name, value)?,
                _ => settings.reset(name)?,
            }
        }
        let partitions = self.partitions.or(defaults.map(Defaults::partitions)).unwrap_or(1);
        Ok(match defaults {
            Some(defaults) => Topic::inheriting(name, partitions, settings, defaults),
            None => Topic::new(name, partitions, settings),
        })
    }

    async fn apply(&self, topics: &Topics, name: &str) -> Result<(), TopicError> {
        if !self.change.edits.is_empty() {
            topics.configure(name, &self.change).await?;
        }
        if let Some(count) = self.partitions {
            topics.grow(name, count).await?;
        }
        Ok(())
    }
}

/// The answer to a change describes the topic. If the caller may not see that, the refusal must come before the change.
async fn check_may_describe(topics: &Topics, name: &str) -> Result<(), Problem> {
    match topics.lookup(name).await {
        Err(error @ TopicError::Cluster(_)) => Err(problem(error)),
        // The change itself judges the name, and what has it.
        _ => Ok(()),
    }
}

/// Creates a topic, or changes the settings of the one that exists. It adds no partitions to that,
/// because a program that only makes sure that its topic exists must not move keys.
async fn put(Input { client, call, upload, .. }: Input<'_>) -> Result<Response, Problem> {
    let wanted = Wanted::read(upload).await?;
    let name = &call.log;
    let topics = client.topics();
    let defaults = match wanted.defaults {
        true => Some(topics.defaults().await.map_err(problem)?),
        false => None,
    };
    let new = wanted.new_topic(name, defaults.as_ref()).map_err(problem)?;
    check_may_describe(&topics, name).await?;
    let status = match topics.create(&new).await {
        Ok(()) => StatusCode::CREATED,
        Err(exists @ TopicError::Exists(_)) => {
            let count = match topics.find(name).await {
                Err(TopicError::Unknown(_)) => return Err(problem(exists)),
                found => found.map_err(problem)?.partitions,
            };
            if wanted.partitions.is_some_and(|wanted| wanted != count) {
                let message = format!("the topic {name:?} already exists, with {count} partitions");
                return Err(problem(TopicError::Exists(message)));
            }
            let settings = Wanted { partitions: None, ..wanted };
            settings.apply(&topics, name).await.map_err(interrupted)?;
            StatusCode::OK
        }
        Err(error) => return Err(interrupted(error)),
    };
    let topic = topics.find(name).await.map_err(interrupted)?;
    let mut answer = describe(client, topic).await;
    *answer.status_mut() = status;
    Ok(answer)
}

/// Changes the settings of a topic, and adds partitions. If either is invalid, nothing is changed.
async fn patch(Input { client, call, upload, .. }: Input<'_>) -> Result<Response, Problem> {
    let wanted = Wanted::read(upload).await?;
    if wanted.defaults {
        return Err(Problem::invalid("defaults apply only to a new topic, which PUT creates"));
    }
    let topics = client.topics();
    check_may_describe(&topics, &call.log).await?;
    wanted.apply(&topics.clone().dry_run(true), &call.log).await.map_err(problem)?;
    wanted.apply(&topics, &call.log).await.map_err(interrupted)?;
    let topic = topics.find(&call.log).await.map_err(interrupted)?;
    Ok(describe(client, topic).await)
}

async fn delete(Input { client, call, .. }: Input<'_>) -> Result<Response, Problem> {
    match client.topics().delete(&call.log).await {
        Ok(()) => Ok(answers::no_content()),
        // Programs repeat a 503 automatically, which could delete a later topic of this name.
        Err(error) if error.is_outage() => {
            Err(interrupted(error).with_status(StatusCode::CONFLICT))
        }
        Err(error) => Err(problem(error)),
    }
}
