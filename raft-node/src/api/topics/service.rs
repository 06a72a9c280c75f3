//! The service for topics: the handler of each RPC, and the permissions that admit it.

use std::sync::Arc;

use quorate_client::topic::TopicError;
use quorate_proto::v1::{
    self as wire, change_topic_request::Change, topic_service_server::TopicService,
};
use quorate_state_machine::access::Action;
use tonic::{Request, Response, Status};

use super::{create, describe, job::Job, partitions};
use crate::api::{
    access::{Caller, Need, Needs, needs},
    context::{Context, Deadline, at_leader, open, unary},
    errors::ApiError,
    relay::Errand,
};

/// `quorate.v1.TopicService` on this node.
pub struct Topics {
    /// Shared with the other services.
    pub context: Arc<Context>,
}

#[tonic::async_trait]
impl TopicService for Topics {
    at_leader! {
        create_topic(CreateTopicRequest) -> CreateTopicResponse = create_topic;
        change_topic(ChangeTopicRequest) -> ChangeTopicResponse = change_topic;
        delete_topic(DeleteTopicRequest) -> DeleteTopicResponse = delete_topic;
        create_partition(CreatePartitionRequest) -> CreateLogResponse = partitions::create_log;
    }

    unary! {
        describe_topic(DescribeTopicRequest) -> DescribeTopicResponse = describe::describe;
        list_topics(ListTopicsRequest) -> ListTopicsResponse = describe::list;
    }
}

async fn create_topic(
    context: &Context,
    caller: Caller,
    request: wire::CreateTopicRequest,
    deadline: Deadline,
) -> Result<wire::CreateTopicResponse, ApiError> {
    let topic = create::plan(&request)?;
    Job::run(Errand::new(context, &caller, deadline), &request.name, request.dry_run, move |job| {
        Box::pin(async move { job.create(&topic).await.map(|()| wire::CreateTopicResponse {}) })
    })
    .await
}

async fn carry_out(
    job: &Job,
    name: &str,
    change: Change,
) -> Result<wire::ChangeTopicResponse, TopicError> {
    match change {
        Change::Partitions(count) => return job.grow(name, count).await,
        Change::Settings(change) => job.configure(name, change).await,
        Change::Replicas(replicas) => job.declare_replicas(name, replicas).await,
        Change::Recreate(index) => job.recreate(name, index).await,
        Change::Adopt(defaults) => job.adopt(name, &defaults).await,
        Change::Follow(request) => job.follow(name, request).await,
    }
    .map(|()| wire::ChangeTopicResponse::default())
}

async fn change_topic(
    context: &Context,
    caller: Caller,
    request: wire::ChangeTopicRequest,
    deadline: Deadline,
) -> Result<wire::ChangeTopicResponse, ApiError> {
    let name = request.name.clone();
    let change = request.change.ok_or_else(|| ApiError::invalid("the request names no change"))?;
    Job::run(Errand::new(context, &caller, deadline), &request.name, request.dry_run, move |job| {
        Box::pin(async move { carry_out(job, &name, change).await })
    })
    .await
}

async fn delete_topic(
    context: &Context,
    caller: Caller,
    request: wire::DeleteTopicRequest,
    deadline: Deadline,
) -> Result<wire::DeleteTopicResponse, ApiError> {
    let (name, incarnation) = (request.name.clone(), request.incarnation);
    Job::run(Errand::new(context, &caller, deadline), &request.name, request.dry_run, move |job| {
        Box::pin(async move { job.delete(&name, incarnation).await })
    })
    .await?;
    Ok(wire::DeleteTopicResponse {})
}

needs! {
    wire::DeleteTopicRequest => Delete on name;
}

/// Programs make sure of their topics when they start. So whoever may see a topic learns that it exists already, or has
/// its partitions already. The handler checks what a change needs.
fn to_change<'a>(actions: &[Action], name: &'a str, needs: &mut Vec<Need<'a>>) {
    let all = actions.iter().chain(&[Action::View, Action::Append]);
    needs.extend(all.map(|action| (*action, Some(name))));
}

impl Needs for wire::CreateTopicRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        to_change(&[Action::Create], &self.name, needs);
    }

    fn any_suffices(&self) -> bool {
        true
    }
}

impl Needs for wire::ChangeTopicRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        match self.change {
            Some(Change::Partitions(_)) => to_change(&[Action::Configure], &self.name, needs),
            Some(Change::Recreate(_)) => to_change(&[Action::Create], &self.name, needs),
            _ => needs.push((Action::Configure, Some(&self.name))),
        }
    }

    fn any_suffices(&self) -> bool {
        true
    }
}

impl Needs for wire::DescribeTopicRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        needs.push((Action::View, Some(&self.name)));
    }

    fn instead(&self) -> Option<Action> {
        (!self.with_lag).then_some(Action::Append)
    }
}

/// The answer leaves out the topics that the caller may not view.
impl Needs for wire::ListTopicsRequest {
    fn needs<'a>(&'a self, _: &mut Vec<Need<'a>>) {}
}

impl Needs for wire::CreatePartitionRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        needs.push((Action::Create, Some(self.log.as_ref().map_or("", |log| &log.name))));
    }
}
