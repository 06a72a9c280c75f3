//! One HTTP request to a node's or a service's own port: for metrics, probes and the status page.
//!
//! It follows no redirect and uses no proxy. The caller opens the connection and limits the time.

use std::{
    convert::Infallible,
    error::Error as _,
    future::{pending, poll_fn},
    io,
    pin::Pin,
};

use hyper::{
    Request,
    body::{Body as _, Incoming},
    client::conn::http1,
    header,
};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

/// A complete answer.
#[derive(Debug, PartialEq, Eq)]
pub struct Answer {
    /// Its HTTP status.
    pub status: u16,
    /// Its body, with a replacement character for whatever is not UTF-8.
    pub body: String,
}

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The other end sent something else, or closed the connection without a word.
    #[error("its answer is not HTTP")]
    NotHttp,
    /// The body is over the caller's limit.
    #[error("its answer is larger than {max_bytes} bytes")]
    TooLarge {
        /// That limit.
        max_bytes: usize,
    },
    /// The connection failed, or ended within the body.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl From<hyper::Error> for Error {
    fn from(error: hyper::Error) -> Self {
        match error.source().and_then(|source| source.downcast_ref::<io::Error>()) {
            Some(why) => Self::Io(io::Error::new(why.kind(), why.to_string())),
            None => Self::NotHttp,
        }
    }
}

/// Sends a GET over `stream`, which leads to `host` (`HOST:PORT`).
///
/// # Errors
/// There is no complete answer of at most `max_bytes`.
pub async fn get(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    host: &str,
    path: &str,
    max_bytes: usize,
) -> Result<Answer, Error> {
    let request = Request::get(path).header(header::HOST, host).header(header::CONNECTION, "close");
    let request = request.body(String::new()).map_err(io::Error::other)?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    let carry = async {
        // The request or its body fails too, and has the cause.
        let _ended = connection.await;
        pending::<Infallible>().await
    };
    let exchange = async {
        let response = sender.send_request(request).await?;
        let status = response.status().as_u16();
        let body = read_body(response.into_body(), max_bytes).await?;
        Ok(Answer { status, body })
    };
    tokio::select! {
        answer = exchange => answer,
        never = carry => match never {},
    }
}

async fn read_body(mut body: Incoming, max_bytes: usize) -> Result<String, Error> {
    let mut bytes = Vec::new();
    while let Some(frame) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
        if let Some(data) = frame?.data_ref() {
            bytes.extend_from_slice(data);
        }
        if bytes.len() > max_bytes {
            return Err(Error::TooLarge { max_bytes });
        }
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader, copy, duplex, repeat};

    use super::*;

    const MAX_BYTES: usize = 1000;

    /// Asks a server that reads the request, sends `answer`, and closes the connection.
    async fn ask(mut answer: impl AsyncRead + Unpin) -> Result<Answer, Error> {
        let (client, server) = duplex(256);
        let serve = async {
            let mut server = BufReader::new(server);
            let mut request = String::new();
            while !request.ends_with("\r\n\r\n") {
                assert_ne!(server.read_line(&mut request).await.expect("a request"), 0);
            }
            assert!(request.starts_with("GET /page HTTP/1.1\r\nhost: a:1\r\n"), "{request}");
            // The client may stop reading.
            let _sent = copy(&mut answer, &mut server).await;
        };
        tokio::join!(get(client, "a:1", "/page", MAX_BYTES), serve).0
    }

    #[tokio::test]
    async fn only_a_complete_answer_counts() {
        for text in [
            "HTTP/1.1 503 Busy\r\ncontent-length: 4\r\n\r\nwait",
            "HTTP/1.1 503 Busy\r\ntransfer-encoding: chunked\r\n\r\n1\r\nw\r\n3\r\nait\r\n0\r\n\r\n",
        ] {
            let whole = ask(text.as_bytes()).await.expect("an answer");
            assert_eq!(whole, Answer { status: 503, body: "wait".to_owned() });
            for length in 0..text.len() {
                assert!(ask(&text.as_bytes()[..length]).await.is_err(), "{length} bytes");
            }
        }
    }

    #[tokio::test]
    async fn another_protocol_is_told_from_a_broken_connection() {
        let tls_alert: &[u8] = &[21, 3, 3, 0, 2, 2, 50];
        assert!(matches!(ask(tls_alert).await, Err(Error::NotHttp)));
        let cut_off: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nw";
        assert!(matches!(ask(cut_off).await, Err(Error::Io(_))));
    }

    #[tokio::test]
    async fn an_endless_answer_is_given_up() {
        let head: &[u8] = b"HTTP/1.1 200 OK\r\n\r\n";
        assert!(matches!(ask(head.chain(repeat(b'x'))).await, Err(Error::TooLarge { .. })));
    }
}
