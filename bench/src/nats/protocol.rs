//! The part of the NATS client protocol that is needed to publish to JetStream: text lines, some of them
//! followed by a payload. Does no input or output.

use bytes::{Buf, Bytes, BytesMut};

/// A message from the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerMessage {
    /// Its greeting, a JSON document.
    Info(Bytes),
    /// It asks for a pong.
    Ping,
    /// The answer to our ping.
    Pong,
    Ok,
    /// An error, after which the server usually closes the connection.
    Err(String),
    /// A published message.
    Message {
        /// The subject it was sent to.
        subject: Bytes,
        /// Its content; empty if there is only a status in its headers.
        payload: Bytes,
        /// This status, for instance "503 No Responders" if the subject has no subscribers.
        status: Option<String>,
    },
}

/// A line that is not in the NATS protocol.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("not the NATS protocol: {0:?}")]
pub struct Malformed(pub String);

/// Takes the next message from the received bytes; `None` if it is not complete yet.
///
/// # Errors
/// [`Malformed`].
pub fn take(received: &mut BytesMut) -> Result<Option<ServerMessage>, Malformed> {
    let Some(end) = memchr::memchr(b'\n', received) else { return Ok(None) };
    let line = received[..end].strip_suffix(b"\r").unwrap_or(&received[..end]);
    let malformed = || Malformed(String::from_utf8_lossy(line).into_owned());
    let (verb, rest) = match memchr::memchr2(b' ', b'\t', line) {
        Some(at) => (&line[..at], line[at + 1..].trim_ascii()),
        None => (line, &b""[..]),
    };
    let parsed = match verb {
        b"MSG" | b"HMSG" => return published(received, end + 1, verb == b"HMSG"),
        b"INFO" => ServerMessage::Info(Bytes::copy_from_slice(rest)),
        b"PING" => ServerMessage::Ping,
        b"PONG" => ServerMessage::Pong,
        b"+OK" => ServerMessage::Ok,
        b"-ERR" => ServerMessage::Err(String::from_utf8_lossy(rest).trim_matches('\'').to_owned()),
        _ => return Err(malformed()),
    };
    received.advance(end + 1);
    Ok(Some(parsed))
}

/// `MSG subject sid [reply] bytes` and `HMSG subject sid [reply] header-bytes bytes`.
fn published(
    received: &mut BytesMut,
    header_at: usize,
    with_headers: bool,
) -> Result<Option<ServerMessage>, Malformed> {
    let line = received[..header_at].trim_ascii_end();
    let malformed = || Malformed(String::from_utf8_lossy(line).into_owned());
    let words: Vec<&[u8]> =
        line.split(|b| b.is_ascii_whitespace()).filter(|w| !w.is_empty()).collect();
    let number = |from_end: usize| -> Option<usize> {
        let word = words.get(words.len().checked_sub(from_end)?)?;
        std::str::from_utf8(word).ok()?.parse().ok()
    };
    let numbers = 1 + usize::from(with_headers);
    if words.len() < 3 + numbers {
        return Err(malformed());
    }
    let total = number(1).ok_or_else(malformed)?;
    let headers = if with_headers { number(2).ok_or_else(malformed)? } else { 0 };
    if headers > total {
        return Err(malformed());
    }
    let subject = Bytes::copy_from_slice(words[1]);
    if received.len() < header_at + total + 2 {
        return Ok(None);
    }
    received.advance(header_at);
    let head = received.split_to(headers);
    let payload = received.split_to(total - headers).freeze();
    received.advance(2);
    // `NATS/1.0 503 No Responders`: only a first line with more than the version is a status.
    let first = head[..].split(|b: &u8| *b == b'\r').next().unwrap_or_default();
    let status = std::str::from_utf8(first).ok().and_then(|l| l.strip_prefix("NATS/1.0"));
    let status = status.map(str::trim).filter(|s| !s.is_empty()).map(str::to_owned);
    Ok(Some(ServerMessage::Message { subject, payload, status }))
}

/// Adds a message to the output.
pub fn publish(subject: &str, reply_to: &str, payload: &[u8], out: &mut BytesMut) {
    let head = format!("PUB {subject} {reply_to} {}\r\n", payload.len());
    out.reserve(head.len() + payload.len() + 2);
    out.extend_from_slice(head.as_bytes());
    out.extend_from_slice(payload);
    out.extend_from_slice(b"\r\n");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_do_not_matter() {
        let stream = b"INFO {\"server_name\":\"n1\"} \r\nPING\r\n+OK\r\n-ERR 'Slow Consumer'\r\n\
            MSG _INBOX.1.7 1 12\r\n{\"seq\":1}\r\n\n\r\nMSG a.b 1 reply.to 0\r\n\r\n\
            HMSG _INBOX.1.8 1 28 28\r\nNATS/1.0 503 No Responders\r\n\r\nHMSG s 1 12 15\r\nNATS/1.0\r\n\r\nabc\r\nPONG\r\n";
        let message = |subject: &'static str, payload: &'static [u8], status: Option<&str>| {
            ServerMessage::Message {
                subject: subject.into(),
                payload: payload.into(),
                status: status.map(str::to_owned),
            }
        };
        let want = [
            ServerMessage::Info("{\"server_name\":\"n1\"}".into()),
            ServerMessage::Ping,
            ServerMessage::Ok,
            ServerMessage::Err("Slow Consumer".into()),
            message("_INBOX.1.7", b"{\"seq\":1}\r\n\n", None),
            message("a.b", b"", None),
            message("_INBOX.1.8", b"", Some("503 No Responders")),
            message("s", b"abc", None),
            ServerMessage::Pong,
        ];
        for piece in [1, 2, 7, 1000] {
            let (mut received, mut messages) = (BytesMut::new(), Vec::new());
            for part in stream.chunks(piece) {
                received.extend_from_slice(part);
                while let Some(next) = take(&mut received).expect("well formed") {
                    messages.push(next);
                }
            }
            assert!(received.is_empty(), "pieces of {piece}");
            assert_eq!(messages, want, "pieces of {piece}");
        }
    }

    #[test]
    fn invalid_lines() {
        for text in ["HELLO\r\n", "MSG\r\n", "MSG a 1 x\r\n", "HMSG a 1 9 3\r\n", "\r\n"] {
            take(&mut BytesMut::from(text)).expect_err(text);
        }
        assert_eq!(take(&mut BytesMut::from("MSG a 1 3\r\nab")), Ok(None));
    }

    #[test]
    fn a_published_message() {
        let mut out = BytesMut::new();
        publish("bench.x", "_INBOX.1.2", b"hello", &mut out);
        assert_eq!(&out[..], b"PUB bench.x _INBOX.1.2 5\r\nhello\r\n");
    }
}
