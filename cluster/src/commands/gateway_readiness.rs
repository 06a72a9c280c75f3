//! `quorate gateway --check-ready`: a health check for an image that has no HTTP client.

use std::net::SocketAddr;

use quorate_kit::{exit::Failure, options::Global, output::Output, sdk};
use quorate_local::http::{self, Answer};
use tokio::{net::TcpStream, time};

/// Far more than a gateway sends. The address may be another program's.
const MAX_ANSWER_BYTES: usize = 4096;

const ADVICE: &str = "give the address in the --metrics of a running gateway";

/// Succeeds if the gateway that has `address` in its `--metrics` is ready.
pub async fn check(address: SocketAddr, global: &Global, output: Output) -> Result<(), Failure> {
    let asked = time::timeout(global.timeout(), ask(address)).await;
    match asked.unwrap_or_else(|elapsed| Err(http::Error::Io(elapsed.into()))) {
        Ok(Answer { status: 200, .. }) => {
            output.answer(&serde_json::json!({ "ready": true }), || "ready\n".to_owned())
        }
        Ok(Answer { status: 503, body }) => {
            let reasons = body.trim().replace(char::is_control, " ");
            Err(Failure::refused(format!("the gateway at {address} is not ready ({reasons})")))
        }
        Err(http::Error::Io(why)) => {
            let why = sdk::plain(&why.to_string());
            Err(Failure::refused(format!("no answer from {address}: {why}")).advise(ADVICE))
        }
        _ => Err(Failure::refused(format!("{address} doesn't serve /readyz over plain HTTP"))
            .advise(ADVICE)),
    }
}

async fn ask(address: SocketAddr) -> Result<Answer, http::Error> {
    let stream = TcpStream::connect(address).await?;
    http::get(stream, &address.to_string(), "/readyz", MAX_ANSWER_BYTES).await
}
