//! Writes a topic's attributes as a node does, to set up what earlier releases or an interruption have left. Only a
//! cluster without principals accepts that.

use quorate_client::Attributes;
use quorate_proto::{
    TOPIC_STEP,
    v1::{self as wire, log_service_client::LogServiceClient},
};
use tonic::{Request, transport::Channel};

async fn connect(address: &str) -> LogServiceClient<Channel> {
    LogServiceClient::connect(format!("http://{address}")).await.expect("the node runs")
}

fn as_step<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(TOPIC_STEP, "true".parse().unwrap());
    request
}

fn to_wire(attributes: &Attributes) -> Option<wire::Attributes> {
    let entries =
        attributes.clone().into_iter().map(|(name, value)| wire::Attribute { name, value });
    Some(wire::Attributes { entries: entries.collect(), version: 0 })
}

/// Creates a log, unless it exists.
pub async fn create(address: &str, log: &str, attributes: &Attributes) {
    let (name, attributes) = (log.to_owned(), to_wire(attributes));
    let request =
        wire::CreateLogRequest { name, attributes, if_absent: true, ..Default::default() };
    connect(address).await.create_log(as_step(request)).await.unwrap();
}

pub async fn set(address: &str, log: &str, attributes: &Attributes) {
    let (name, attributes) = (log.to_owned(), to_wire(attributes));
    let request = wire::SetAttributesRequest { name, attributes, ..Default::default() };
    connect(address).await.set_attributes(as_step(request)).await.unwrap();
}
