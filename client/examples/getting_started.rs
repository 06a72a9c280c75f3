//! The program of `docs/getting-started.md`: it sends three records to a topic, and processes them.

use quorate_client::{
    Client, Record,
    topic::{Settings, Topic, TopicError},
};

#[tokio::main]
pub async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let endpoints = std::env::var("QUORATE_ENDPOINTS")?;
    let client = Client::builder().endpoints(endpoints.split(',')).build()?;
    match client.topics().create(&Topic::new("parcels", 3, Settings::default())).await {
        Ok(()) | Err(TopicError::Exists(_)) => {}
        Err(error) => return Err(error.into()),
    }

    let producer = client.topic_producer("parcels").await?;
    for step in ["packed", "shipped", "delivered"] {
        producer.send(Record::new(step).with_key("parcel-7")).await?;
    }
    producer.close().await?; // waits until all records are durable

    let mut worker = client.consume_topic("parcels", "tracking").open().await?;
    let mut handled = 0;
    while handled < 3 {
        let delivery = worker.next().await?;
        for read in delivery.records() {
            println!("{}", String::from_utf8_lossy(&read?.record.value));
            handled += 1;
        }
        worker.done(&delivery);
    }
    worker.close().await?;
    Ok(())
}
