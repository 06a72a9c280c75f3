//! Packed batches in `Export` and `Copy`.

use quorate_proto::{
    copy::v1::{
        BeginCopy, CopyRequest, Cut, ExportRequest, FinishCopy, LogCopy, Open,
        copy_service_client::CopyServiceClient, export_request::Step,
    },
    v1::ErrorKind,
};

use super::*;
use crate::service::refused;

async fn export(cluster: &Cluster, log: &str, packings: &[Packing]) -> Vec<StoredBatch> {
    let open = Open {
        patterns: vec![log.into()],
        packings: codes(packings),
        format_level: quorate_client::copy::FORMAT_LEVEL,
        ..Default::default()
    };
    let steps = [Step::Open(open), Step::Cut(Cut::default())];
    let requests = tokio_stream::iter(steps.map(|step| ExportRequest { step: Some(step) }));
    let mut client = CopyServiceClient::new(cluster.channel_for(0, ""));
    let mut stream = client.export(requests).await.unwrap().into_inner();
    let mut batches = Vec::new();
    while let Some(response) = stream.message().await.unwrap() {
        batches.extend(response.changes.into_iter().flat_map(|change| change.batches));
    }
    batches
}

/// Creates a log, and sends its batches without waiting for that.
async fn copy(cluster: &Cluster, log: &str, batches: Vec<StoredBatch>) -> Result<(), Status> {
    let incarnation = (1 << 52) + u64::from(crc32c::crc32c(log.as_bytes()));
    let named = LogCopy { name: log.into(), incarnation, ..Default::default() };
    let begin = Some(BeginCopy { label: "test".into(), ..Default::default() });
    let next_offset = batches.iter().map(|batch| u64::from(batch.count)).sum();
    let finish = Some(FinishCopy { next_offset, ..Default::default() });
    let steps = [LogCopy { begin, ..named.clone() }, LogCopy { batches, finish, ..named }];
    let requests = steps.map(|step| CopyRequest { logs: vec![step], mirror: None });
    let mut client = CopyServiceClient::new(cluster.channel_for(0, ""));
    let mut stream = client.copy(tokio_stream::iter(requests)).await?.into_inner();
    while let Some(response) = stream.message().await? {
        assert!(response.accepts_packed);
    }
    Ok(())
}

#[tokio::test]
async fn a_copy_keeps_the_records_and_the_sent_size_in_any_form() {
    let (cluster, mut logs) = start(1, "").await;
    send(&mut logs, packed_part(kafka(1))).await.unwrap();
    let packed = export(&cluster, LOG, BOTH).await;
    let plain = export(&cluster, LOG, &[]).await;
    assert_eq!([forms(&packed), forms(&plain)], [[Some(Packing::Kafka)], [None]]);
    for (log, batches, form) in
        [("kept", packed, Packing::Kafka), ("repacked", plain, Packing::Zstd)]
    {
        copy(&cluster, log, batches).await.unwrap();
        let copied = export(&cluster, log, BOTH).await;
        assert_eq!(forms(&copied), [Some(form)]);
        assert!(contents(&copied) == [kafka(1).unpack().unwrap()]);
        assert_eq!(copied[0].sent_bytes, Some(kafka(1).bytes.len() as u32));
    }
}

#[tokio::test]
async fn a_copy_is_checked_and_limited_as_if_it_were_plain() {
    let (cluster, mut logs) = start(1, "").await;
    for _ in 0..11 {
        send(&mut logs, packed_part(zstd(&batch(1_000_000)))).await.unwrap();
    }
    let batches = export(&cluster, LOG, BOTH).await;
    let damaged = StoredBatch { batch_crc32c: 1, ..batches[0].clone() };
    refused(copy(&cluster, "damaged", vec![damaged]).await, ErrorKind::Invalid);
    let error = refused(copy(&cluster, "large", batches).await, ErrorKind::Invalid);
    assert_eq!(error.limit, "copy_bytes");
}

#[tokio::test]
async fn a_caller_that_would_drop_fields_gets_no_export() {
    let (cluster, _) = start(1, "").await;
    let open = Open { patterns: vec![LOG.into()], format_level: 14, ..Default::default() };
    let requests = tokio_stream::iter([ExportRequest { step: Some(Step::Open(open)) }]);
    let mut client = CopyServiceClient::new(cluster.channel_for(0, ""));
    let first = async { client.export(requests).await?.into_inner().message().await };
    refused(first.await, ErrorKind::Unsupported);
}
