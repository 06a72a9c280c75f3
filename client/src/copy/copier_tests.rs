use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use futures::StreamExt;
use quorate_proto::{
    copy::v1::CopyResponse,
    rpc::{AnyAnswer, AnyRequest, Requests},
    v1::StoredBatch,
};

use super::{CopyRequest, LogCopy};
use crate::{
    Client,
    errors::Result,
    transport::{Answers, Endpoint, Transport},
};

#[derive(Default)]
struct Target {
    received: Arc<Mutex<Vec<StoredBatch>>>,
}

#[async_trait]
impl Transport for Target {
    async fn call_any(&self, _: &Endpoint, request: AnyRequest, _: Duration) -> Result<AnyAnswer> {
        panic!("a copier calls {}", request.method().name)
    }

    async fn stream_any(
        &self,
        _: &Endpoint,
        requests: Requests,
        _: Duration,
    ) -> Result<Answers<AnyAnswer>> {
        let received = self.received.clone();
        let answer = move |request| {
            let AnyRequest::Copy(request) = request else { panic!("another RPC") };
            let batch = &request.logs[0].batches[0];
            received.lock().unwrap().push(batch.clone());
            Ok(CopyResponse { log_index: 1, ..Default::default() }.into())
        };
        Ok(requests.map(answer).boxed())
    }
}

#[tokio::test]
async fn packed_batches_are_passed_on_as_they_are() {
    let sample = quorate_packing::kafka::sample(&[&[b'a'; 1000][..]], 1);
    let packed =
        StoredBatch { packed: Some(sample.into()), sent_bytes: Some(90), ..Default::default() };
    let log = LogCopy { name: "log".into(), batches: vec![packed.clone()], ..Default::default() };
    let request = CopyRequest { logs: vec![log], mirror: None };

    let target = Arc::new(Target::default());
    let builder = Client::builder().endpoints(["127.0.0.1:1"]).transport(target.clone());
    let mut copier = builder.build().unwrap().copier();
    // The first request opens the stream, and the second follows on it.
    copier.send(request.clone()).await.unwrap();
    copier.send(request).await.unwrap();
    copier.flush().await.unwrap();
    assert_eq!(*target.received.lock().unwrap(), [packed.clone(), packed]);
}
