//! `quorate topic list`, `describe` and `lag`.

use quorate_client::{
    Client, Consistency,
    topic::{Topic, TopicError, Unanswered},
};
use quorate_kit::{
    exit::Failure,
    listing::{first_site_down, unavailable},
    output::Output,
    views::{
        topic::{self as view, Description},
        topic_settings::Surroundings,
    },
};
use quorate_proto::topics::Mark;

use super::render;

pub(super) async fn list(client: &Client, prefix: &str, output: Output) -> Result<(), Failure> {
    let listing = client.topics().list(prefix).await?;
    if !listing.topics.is_empty() || output.is_json() {
        output.answer(&view::list(&listing), || render::list(&listing).render(output.color))?;
    } else if listing.missing_groups.is_empty() && !listing.lacks_first_site {
        output.note("there are no topics");
    }
    if !listing.strays.is_empty() {
        let names = render::some_of(listing.strays.iter().map(|log| &log.name));
        output.note(&format!(
            "these logs belong to topics whose partition 0 is lost or can't be read: {names}"
        ));
    }
    if !listing.missing_groups.is_empty() {
        return Err(unavailable(&listing.missing_groups, "the list is incomplete"));
    }
    if listing.lacks_first_site {
        return Err(first_site_down());
    }
    Ok(())
}

pub(super) async fn describe(client: &Client, name: &str, output: Output) -> Result<(), Failure> {
    let described = described(client, name).await?;
    output
        .answer_verbatim(&described.document(), || render::description(&described, output.color))?;
    check_complete(&described)
}

pub(super) async fn lag(
    client: &Client,
    name: &str,
    cursor: Option<&str>,
    output: Output,
) -> Result<(), Failure> {
    let mut described = described(client, name).await?;
    if let Some(wanted) = cursor {
        described.lag.groups.retain(|group| group.name() == wanted || group.cursor == wanted);
    }
    if described.lag.groups.is_empty() && described.lag.unknown.is_empty() {
        if let Some(wanted) = cursor {
            let what = format!("{name} has no cursor or consumer group {wanted:?}");
            return Err(Failure::refused(what).advise("leave out --cursor to see all of them"));
        }
        output.note(&format!("{name} has no consumer groups"));
    }
    output.answer_verbatim(&described.lag_document(), || render::lag(&described, output.color))?;
    check_complete(&described)
}

/// The topic, also while it is being deleted.
pub(super) async fn existing(client: &Client, name: &str) -> Result<Topic, TopicError> {
    let topics = client.topics();
    let Some(topic) = topics.lookup(name).await? else {
        topics.check_not_lost(name).await?;
        return Err(TopicError::unknown(name));
    };
    if let Some(Mark { topic, index, .. }) = Mark::of(&topic.log) {
        let message = format!("{name} is partition {index} of the topic {topic:?}; name the topic");
        return Err(TopicError::InvalidName(message));
    }
    Ok(topic)
}

/// The topic and all partitions that answer. If the group of partition 0 has no majority, a
/// remaining replica supplies the definition.
pub(super) async fn described(client: &Client, name: &str) -> Result<Description, TopicError> {
    let client = client.with_timeout(client.timeout() / 2);
    let topics = client.topics();
    let outage = match existing(&client, name).await {
        Err(error) if error.is_outage() => error,
        found => return Ok(Description::of(&client, found?).await),
    };
    let Ok((first, _)) = client.describe_log(name, &Consistency::eventual()).await else {
        return Err(outage);
    };
    let topic = Topic::of(first)?;
    let mut partitions = topics.partitions(&topic).await;
    partitions[0].log = Err(outage);
    let lag = topics.lag(&partitions).await;
    let surroundings = Surroundings::of(&client, &topic).await;
    Ok(Description { topic, partitions, lag, surroundings })
}

fn check_complete(described: &Description) -> Result<(), Failure> {
    if described.topic.deleting {
        let failure = Failure::refused("the topic's deletion has begun");
        return Err(failure.advise("quorate topic delete finishes it"));
    }
    let unknown = &described.lag.unknown;
    let Some(Unanswered { error, .. }) = unknown.first() else { return Ok(()) };
    let left_out = render::numbered(&unknown.iter().map(|left| left.index).collect::<Vec<_>>());
    Err(Failure::from(error.clone()).at(format!("the answer leaves out {left_out}")))
}
