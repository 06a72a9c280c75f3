//! Notices that a client has closed its connection, even if requests that were not read yet come before the end.

use std::{
    future::pending,
    io,
    pin::Pin,
    task::{Context, Poll},
};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf};

/// A client that waits for an answer sends at most a few small requests meanwhile.
const MAX_AHEAD_BYTES: usize = 64 << 10;

pub(crate) struct Lookahead<R> {
    input: R,
    ahead: BytesMut,
}

impl<R: AsyncRead + Unpin> Lookahead<R> {
    pub fn new(input: R) -> Self {
        Self { input, ahead: BytesMut::new() }
    }

    /// Returns when the connection has ended or failed. Later reads still get all its bytes. Cancel safe.
    pub async fn closed(&mut self) {
        while self.ahead.len() < MAX_AHEAD_BYTES {
            if !matches!(self.input.read_buf(&mut self.ahead).await, Ok(1..)) {
                return;
            }
        }
        pending().await
    }
}

impl<R: AsyncRead + Unpin> AsyncRead for Lookahead<R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.ahead.is_empty() {
            return Pin::new(&mut self.input).poll_read(context, buffer);
        }
        let length = self.ahead.len().min(buffer.remaining());
        buffer.put_slice(&self.ahead[..length]);
        self.ahead.advance(length);
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::{AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test]
    async fn the_end_is_seen_after_unread_bytes_which_are_kept() {
        let (mut client, server) = duplex(1024);
        let mut input = Lookahead::new(server);
        client.write_all(b"first ").await.unwrap();
        assert!(input.closed().now_or_never().is_none());
        client.write_all(b"second").await.unwrap();
        drop(client);
        input.closed().await;
        let mut all = String::new();
        input.read_to_string(&mut all).await.unwrap();
        assert_eq!(all, "first second");
    }
}
