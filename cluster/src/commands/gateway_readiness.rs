//! `quorate gateway --check-ready`: a health check for an image that has no HTTP client.

use std::{io, net::SocketAddr};

use quorate_kit::{exit::Failure, options::Global, output::Output, sdk};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time,
};

/// With this version, the answer has no chunks and ends with the connection.
const REQUEST: &[u8] = b"GET /readyz HTTP/1.0\r\n\r\n";

/// Far more than a gateway sends. The address may be another program's.
const MAX_ANSWER_BYTES: u64 = 4096;

const ADVICE: &str = "give the address in the --metrics of a running gateway";

/// Succeeds if the gateway that has `address` in its `--metrics` is ready.
pub async fn check(address: SocketAddr, global: &Global, output: Output) -> Result<(), Failure> {
    let asked = time::timeout(global.timeout(), ask(address)).await;
    let answer = asked.unwrap_or_else(|elapsed| Err(elapsed.into())).map_err(|why| {
        let why = sdk::plain(&why.to_string());
        Failure::refused(format!("no answer from {address}: {why}")).advise(ADVICE)
    })?;
    match status_and_body(&answer) {
        Some(("200", _)) => {
            output.answer(&serde_json::json!({ "ready": true }), || "ready\n".to_owned())
        }
        Some(("503", reasons)) => {
            let reasons = reasons.trim().replace(char::is_control, " ");
            Err(Failure::refused(format!("the gateway at {address} is not ready ({reasons})")))
        }
        _ => Err(Failure::refused(format!("{address} doesn't serve /readyz over plain HTTP"))
            .advise(ADVICE)),
    }
}

async fn ask(address: SocketAddr) -> io::Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(REQUEST).await?;
    let mut answer = Vec::new();
    stream.take(MAX_ANSWER_BYTES).read_to_end(&mut answer).await?;
    Ok(String::from_utf8_lossy(&answer).into_owned())
}

fn status_and_body(answer: &str) -> Option<(&str, &str)> {
    let (head, body) = answer.split_once("\r\n\r\n")?;
    let status = head.strip_prefix("HTTP/")?.split(' ').nth(1)?;
    Some((status, body))
}
