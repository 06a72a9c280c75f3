//! The body of a request, decompressed. It is refused as soon as it is over a limit.

mod budget;
mod compression;

use std::time::Duration;

use axum::{
    body::{Body, BodyDataStream, Bytes},
    http::{HeaderMap, StatusCode, header},
};
use futures::StreamExt;
use quorate_proto::v1::ErrorKind;
use tokio::{task, time};

pub use self::budget::Budget;
use self::{budget::Share, compression::Compression};
use super::problem::Problem;

/// The memory for the first try at decompressing. The size of the content is not known in advance, and
/// most bodies need far less than their limit.
const FIRST_TRY_BYTES: usize = 64 << 10;

/// Each further try has this many times the memory.
const GROWTH: usize = 16;

/// A client that sends nothing for this long has gone.
const SILENCE: Duration = Duration::from_secs(30);

/// After a refusal, the rest of a body is read for this long and up to this size: many clients look for
/// the answer only when they have sent everything.
const DRAIN: (Duration, usize) = (Duration::from_secs(3), 64 << 20);

/// A limit on a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    /// The most bytes of a body, after decompression.
    pub max_bytes: usize,
    /// The limit that a larger body exceeds for certain, and its value.
    pub exceeded: (&'static str, usize),
}

/// The body of a request.
pub struct Upload {
    stream: BodyDataStream,
    length: Option<usize>,
    compression: Result<Option<Compression>, Problem>,
    /// Whether any bytes are a valid body, including a compressed file.
    binary: bool,
    /// Held until the request is answered: the records take the place of the body.
    share: Share,
    /// The client waits for a sign before it sends the body.
    waits: bool,
    ended: bool,
}

impl Upload {
    /// The body that belongs to these headers.
    pub fn new(body: Body, headers: &HeaderMap, budget: Budget) -> Self {
        let length = headers.get(header::CONTENT_LENGTH).and_then(|value| value.to_str().ok());
        let kind = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let kind = kind.unwrap_or_default().to_ascii_lowercase();
        Self {
            ended: axum::body::HttpBody::is_end_stream(&body),
            stream: body.into_data_stream(),
            length: length.and_then(|text| text.parse().ok()),
            compression: Compression::of(headers),
            binary: kind.starts_with("application/octet-stream"),
            share: Share::new(&budget, headers),
            waits: headers.contains_key(header::EXPECT),
        }
    }

    /// Whether there is something to read.
    pub fn has_body(&self) -> bool {
        !self.ended
    }

    /// Reads all of it, and decompresses it.
    ///
    /// # Errors
    /// It is over the limit; if its length was announced, it is refused before it is read. It can't be
    /// decompressed, or there is no memory for it.
    pub async fn read(&mut self, limit: Limit) -> Result<Bytes, Problem> {
        let Some(compression) = self.compression.clone()? else {
            let body = self.receive(limit.max_bytes, limit).await?;
            if !self.binary {
                compression::refuse_undeclared(&body)?;
            }
            return Ok(body);
        };
        // Compression makes random bytes slightly longer.
        let body = self.receive(limit.max_bytes + limit.max_bytes / 16, limit).await?;
        if body.is_empty() {
            return Ok(body);
        }
        let mut max_bytes = FIRST_TRY_BYTES.min(limit.max_bytes);
        loop {
            self.share.resize(body.len() + max_bytes).await?;
            let input = body.clone();
            match blocking(move || compression.decompress(&input, max_bytes)).await? {
                Some(mut content) => {
                    content.shrink_to_fit();
                    self.share.resize(content.len()).await?;
                    return Ok(content.into());
                }
                None if max_bytes == limit.max_bytes => {
                    let size = format!("a body that decompresses to more than {max_bytes} bytes");
                    return Err(too_large(&size, limit));
                }
                None => max_bytes = (max_bytes * GROWTH).min(limit.max_bytes),
            }
        }
    }

    /// The body as it was sent, if it has at most `max_bytes`.
    async fn receive(&mut self, max_bytes: usize, limit: Limit) -> Result<Bytes, Problem> {
        let expected = self.length.unwrap_or(max_bytes);
        if expected > max_bytes {
            return Err(too_large(&format!("a body of {expected} bytes"), limit));
        }
        self.waits = false;
        let mut body = Vec::new();
        loop {
            let next = tokio::select! {
                next = time::timeout(SILENCE, self.stream.next()) => next,
                problem = self.share.ended() => return Err(problem),
            };
            match next {
                Ok(Some(Ok(piece))) => {
                    let length = body.len() + piece.len();
                    if length > max_bytes {
                        return Err(too_large(
                            &format!("a body of more than {max_bytes} bytes"),
                            limit,
                        ));
                    }
                    if length > body.capacity() {
                        let capacity = length.next_power_of_two().min(expected).max(length);
                        self.share.resize(capacity).await?;
                        body.reserve_exact(capacity - body.len());
                    }
                    body.extend_from_slice(&piece);
                }
                Ok(None) => {
                    self.ended = true;
                    return Ok(body.into());
                }
                Ok(Some(Err(_))) => {
                    self.ended = true;
                    return Err(Problem::invalid("the body ended before its announced length"));
                }
                Err(_) => {
                    self.ended = true;
                    let message =
                        format!("no more of the body arrived for {} s", SILENCE.as_secs());
                    return Err(Problem::of(ErrorKind::Deadline, message)
                        .with_status(StatusCode::REQUEST_TIMEOUT));
                }
            }
        }
    }

    /// Reads and forgets the rest in the background.
    pub fn drain(self) {
        let Self { mut stream, waits, ended, .. } = self;
        if waits || ended {
            return;
        }
        tokio::spawn(time::timeout(DRAIN.0, async move {
            let mut read = 0;
            while let Some(Ok(piece)) = stream.next().await {
                read += piece.len();
                if read > DRAIN.1 {
                    break;
                }
            }
        }));
    }
}

/// Runs `work` on another thread, where it does not delay other requests.
///
/// # Errors
/// Those of `work`.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    let failed = |why| Problem::of(ErrorKind::Internal, format!("reading the body failed: {why}"));
    task::spawn_blocking(work).await.map_err(failed)?
}

fn too_large(size: &str, limit: Limit) -> Problem {
    let (name, value) = limit.exceeded;
    Problem::too_large(format!("{size} is over the limit {name} = {value}"), name, value)
}

#[cfg(test)]
mod tests;
