//! Calls whose timeout leaves no time for a second attempt.

use std::{sync::Arc, time::Duration};

use quorate_client::{Client, Endpoint, Error, ErrorKind, Result};
use quorate_proto::v1 as wire;

/// The node at port 1 is silent, and the other one leads.
struct FirstIsSilent;

crate::sdk::fake::transport!(FirstIsSilent {
    call TrimLog => trim_log;
});

impl FirstIsSilent {
    async fn trim_log(
        &self,
        to: &Endpoint,
        _: wire::TrimLogRequest,
        timeout: Duration,
    ) -> Result<wire::TrimLogResponse> {
        if to.as_str().ends_with(":1") {
            tokio::time::sleep(timeout).await;
            return Err(Error::from_status(&tonic::Status::deadline_exceeded("silence"), true));
        }
        Ok(wire::TrimLogResponse::default())
    }
}

#[tokio::test]
async fn the_call_after_a_timeout_begins_at_another_node() {
    let client = Client::builder()
        .endpoints(["127.0.0.1:1", "127.0.0.1:2"])
        .transport(Arc::new(FirstIsSilent))
        .request_timeout(Duration::from_millis(100))
        .build()
        .unwrap();
    assert_eq!(client.trim_log("l", 0, None).await.unwrap_err().kind(), ErrorKind::Deadline);
    client.trim_log("l", 0, None).await.unwrap();
}
