//! Sending a frame that consists of several buffers.

use std::{io::IoSlice, time::Duration};

use bytes::Bytes;
use tokio::{
    io::{AsyncWrite, AsyncWriteExt},
    time::timeout,
};

use super::Closed;

/// An answer holds memory until the client has taken it.
const WRITE_WITHIN: Duration = Duration::from_secs(30);

/// A client that takes no byte for this long may lose its connection, so that others get the memory of its records.
const STALLED_AFTER: Duration = Duration::from_secs(2);

/// The frame of an answer.
pub(crate) struct Outgoing {
    pub pieces: Vec<Bytes>,
    pub has_records: bool,
}

impl From<Bytes> for Outgoing {
    fn from(frame: Bytes) -> Self {
        Self { pieces: vec![frame], has_records: false }
    }
}

impl Outgoing {
    /// Sends the frame. `is_scarce` tells whether the memory for fetched records is running out.
    pub async fn send(
        self,
        output: &mut (impl AsyncWrite + Unpin),
        is_scarce: impl Fn() -> bool,
    ) -> Result<(), Closed> {
        let written = timeout(WRITE_WITHIN, self.write(output, is_scarce)).await;
        let slow =
            |_| Closed::Because(format!("it did not read an answer within {WRITE_WITHIN:?}"));
        written.map_err(slow)?
    }

    async fn write(
        &self,
        output: &mut (impl AsyncWrite + Unpin),
        is_scarce: impl Fn() -> bool,
    ) -> Result<(), Closed> {
        let mut slices: Vec<_> = self.pieces.iter().map(|piece| IoSlice::new(piece)).collect();
        slices.retain(|slice| !slice.is_empty());
        let mut rest = &mut slices[..];
        loop {
            let step = match rest.is_empty() {
                true => match timeout(STALLED_AFTER, output.flush()).await {
                    Ok(flushed) => return Ok(flushed?),
                    Err(stalled) => Err(stalled),
                },
                false => timeout(STALLED_AFTER, output.write_vectored(rest)).await,
            };
            match step {
                Ok(Ok(0)) => return Err(Closed::Gone),
                Ok(written) => IoSlice::advance_slices(&mut rest, written?),
                Err(_) if self.has_records && is_scarce() => {
                    return Err(Closed::Because(format!(
                        "it read none of its records for {STALLED_AFTER:?}, and other consumers need the memory"
                    )));
                }
                Err(_) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt, duplex},
        time::sleep,
    };

    use super::*;

    fn frame(has_records: bool) -> Outgoing {
        Outgoing { pieces: ["abc", "", "defgh", ""].map(Bytes::from).into(), has_records }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_reader_gets_all_pieces_even_if_memory_is_scarce() {
        let (mut client, mut server) = duplex(2);
        let read = async {
            for expected in *b"abcdefgh" {
                sleep(STALLED_AFTER / 2).await;
                assert_eq!(client.read_u8().await.unwrap(), expected);
            }
        };
        let (sent, ()) = tokio::join!(frame(true).send(&mut server, || true), read);
        sent.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_frozen_reader_is_dropped_early_only_if_others_need_its_memory() {
        let table = [(true, true, "need the memory"), (true, false, "30s"), (false, true, "30s")];
        for (has_records, is_scarce, expected) in table {
            let (_client, mut server) = duplex(2);
            let closed = frame(has_records).send(&mut server, || is_scarce).await.unwrap_err();
            assert!(closed.to_string().contains(expected), "{closed}");
        }
    }
}
