//! A connection to a NATS server.

use bytes::{Bytes, BytesMut};
use quorate_kit::exit::Failure;
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use super::{
    super::connect,
    protocol::{self, ServerMessage},
};

/// How many bytes to read at a time.
const READ_BYTES: usize = 64 << 10;

/// A cluster that is electing a leader drops requests without a word.
const ANSWER_WITHIN: std::time::Duration = std::time::Duration::from_secs(10);

/// The parts of a server's greeting that are used.
#[derive(Debug, Deserialize)]
struct Info {
    server_name: String,
    version: String,
}

/// A connection that receives all messages to its own inbox.
pub struct Connection {
    stream: TcpStream,
    received: BytesMut,
    /// Output that [`Connection::flush`] sends.
    pub out: BytesMut,
    /// The server's name.
    pub server: String,
    /// The server's version.
    pub version: String,
    inbox: String,
}

/// The failure for an error of the connection or the server.
pub fn broken(address: &str, why: impl std::fmt::Display) -> Failure {
    Failure::unknown(format!("NATS at {address}: {why}"))
}

impl Connection {
    /// Connects and subscribes.
    ///
    /// # Errors
    /// The server can't be reached, or it is not NATS.
    pub async fn open(address: &str, id: usize) -> Result<Self, Failure> {
        let host = address.trim_start_matches("http://");
        let stream = TcpStream::connect(host).await;
        let stream = stream.map_err(|e| connect::unreachable(host, &e))?;
        stream.set_nodelay(true).map_err(|e| broken(host, e))?;
        let mut connection = Self {
            stream,
            received: BytesMut::with_capacity(READ_BYTES),
            out: BytesMut::new(),
            server: String::new(),
            version: String::new(),
            inbox: format!("_INBOX.{}.{id}", uuid::Uuid::new_v4().simple()),
        };
        let ServerMessage::Info(info) = connection.next().await? else {
            return Err(broken(host, "it sends no greeting"));
        };
        let info: Info = serde_json::from_slice(&info).map_err(|e| broken(host, e))?;
        (connection.server, connection.version) = (info.server_name, info.version);
        let connect = r#"CONNECT {"verbose":false,"pedantic":false,"headers":true,"no_responders":true,"lang":"rust","name":"quorate-bench","version":"1","protocol":1}"#;
        let subscribe = format!("{connect}\r\nSUB {}.* 1\r\nPING\r\n", connection.inbox);
        connection.out.extend_from_slice(subscribe.as_bytes());
        connection.flush().await?;
        match connection.next().await? {
            ServerMessage::Pong => Ok(connection),
            other => Err(broken(host, format_args!("{other:?}"))),
        }
    }

    /// The subject for the answer to request number `slot`.
    #[must_use]
    pub fn reply_to(&self, slot: usize) -> String {
        format!("{}.{slot}", self.inbox)
    }

    /// The number of the request that a message to `subject` answers.
    #[must_use]
    pub fn slot(subject: &[u8]) -> Option<usize> {
        let number = subject.rsplit(|b| *b == b'.').next()?;
        std::str::from_utf8(number).ok()?.parse().ok()
    }

    /// Sends the content of [`Connection::out`].
    ///
    /// # Errors
    /// The connection is broken.
    pub async fn flush(&mut self) -> Result<(), Failure> {
        if self.out.is_empty() {
            return Ok(());
        }
        self.stream.write_all(&self.out).await.map_err(|e| broken(&self.server, e))?;
        self.out.clear();
        Ok(())
    }

    /// The next message of the protocol, if it was already received.
    ///
    /// # Errors
    /// It is not NATS.
    pub fn buffered(&mut self) -> Result<Option<ServerMessage>, Failure> {
        protocol::take(&mut self.received).map_err(|e| broken(&self.server, e))
    }

    /// Waits for the next message of the protocol, and answers pings.
    ///
    /// # Errors
    /// The connection is broken, or it is not NATS.
    pub async fn next(&mut self) -> Result<ServerMessage, Failure> {
        loop {
            match self.buffered()? {
                Some(ServerMessage::Ping) => {
                    self.out.extend_from_slice(b"PONG\r\n");
                    self.flush().await?;
                }
                Some(message) => return Ok(message),
                None => {
                    self.received.reserve(READ_BYTES);
                    let read = self.stream.read_buf(&mut self.received).await;
                    match read.map_err(|e| broken(&self.server, e))? {
                        0 => return Err(broken(&self.server, "it closed the connection")),
                        _ => continue,
                    }
                }
            }
        }
    }

    /// Sends a request and waits for the answer. For the few requests before and after a measurement.
    ///
    /// # Errors
    /// The connection is broken, or no server answers requests to `subject`.
    pub async fn ask(&mut self, subject: &str, request: &impl Serialize) -> Result<Bytes, Failure> {
        let body = quorate_kit::output::json_text(request, false);
        let reply_to = self.reply_to(0);
        protocol::publish(subject, &reply_to, body.as_bytes(), &mut self.out);
        self.flush().await?;
        let deadline = tokio::time::Instant::now() + ANSWER_WITHIN;
        loop {
            let Ok(message) = tokio::time::timeout_at(deadline, self.next()).await else {
                return Err(broken(&self.server, format_args!("{subject}: no answer in time")));
            };
            match message? {
                ServerMessage::Message { status: Some(status), .. } => {
                    return Err(broken(&self.server, format_args!("{subject}: {status}")));
                }
                ServerMessage::Message { payload, .. } => return Ok(payload),
                ServerMessage::Err(why) => return Err(broken(&self.server, why)),
                _ => {}
            }
        }
    }
}
