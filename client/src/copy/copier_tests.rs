use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use futures::StreamExt;
use quorate_proto::{copy::v1::CopyResponse, v1::StoredBatch};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio_stream::wrappers::UnboundedReceiverStream;

use super::{CopyRequest, LogCopy};
use crate::{
    Client,
    errors::{Error, Result},
    transport::{Answers, Endpoint, Transport},
};

#[derive(Default)]
struct Target {
    accepts_packed: AtomicBool,
    received: Arc<Mutex<Vec<StoredBatch>>>,
}

#[async_trait]
impl Transport for Target {
    async fn copy(
        &self,
        _: &Endpoint,
        requests: UnboundedReceiver<CopyRequest>,
        _: Duration,
    ) -> Result<Answers<CopyResponse>> {
        let accepts_packed = self.accepts_packed.load(Ordering::Relaxed);
        let received = self.received.clone();
        let answer = move |request: CopyRequest| {
            let batch = &request.logs[0].batches[0];
            received.lock().unwrap().push(batch.clone());
            match batch.packed.is_some() && !accepts_packed {
                true => Err(Error::invalid("an empty batch")),
                false => Ok(CopyResponse { log_index: 1, accepts_packed }),
            }
        };
        Ok(UnboundedReceiverStream::new(requests).map(answer).boxed())
    }
}

#[tokio::test]
async fn packed_batches_are_passed_on_only_while_the_target_accepts_them() {
    let sample = quorate_packing::kafka::sample(&[&[b'a'; 1000][..]], 1);
    let common = StoredBatch { sent_bytes: Some(90), ..Default::default() };
    let plain = StoredBatch { batch: sample.unpack().unwrap(), ..common.clone() };
    let packed = StoredBatch { packed: Some(sample.into()), ..common };
    let log = LogCopy { name: "log".into(), batches: vec![packed.clone()], ..Default::default() };
    let request = CopyRequest { logs: vec![log], mirror: None };

    let target = Arc::new(Target::default());
    let builder = Client::builder().endpoints(["127.0.0.1:1"]).transport(target.clone());
    let mut copier = builder.build().unwrap().copier();
    // Each stream has two requests.
    let streams = [
        (true, vec![&plain, &packed]),
        (true, vec![&packed, &packed]),
        (false, vec![&packed, &plain, &plain]),
        (false, vec![&plain, &plain]),
    ];
    for (accepts_packed, expected) in streams {
        target.accepts_packed.store(accepts_packed, Ordering::Relaxed);
        copier.send(request.clone()).await.unwrap();
        copier.send(request.clone()).await.unwrap();
        copier.flush().await.unwrap();
        let received = std::mem::take(&mut *target.received.lock().unwrap());
        assert_eq!(received.iter().collect::<Vec<_>>(), expected);
    }
}
