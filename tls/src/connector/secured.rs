//! A connection to a server that ends when the server's certificate is revoked.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};
use tokio_rustls::client::TlsStream;

use crate::{renewal::Revocation, trust::Usage};

/// See the module. It is checked before anything is sent.
pub struct Secured {
    pub(super) stream: TlsStream<TcpStream>,
    pub(super) revocation: Option<Revocation>,
}

impl Secured {
    fn checked(&mut self) -> io::Result<Pin<&mut TlsStream<TcpStream>>> {
        let chain = self.stream.get_ref().1.peer_certificates().unwrap_or_default();
        if self.revocation.as_mut().is_some_and(|check| check.is_revoked(chain, Usage::Server)) {
            return Err(io::Error::other(
                "the server's certificate was revoked, or its authority was removed",
            ));
        }
        Ok(Pin::new(&mut self.stream))
    }
}

impl AsyncRead for Secured {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer).map_err(crate::failure::mark_alert)
    }
}

impl AsyncWrite for Secured {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.checked()?.poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.checked()?.poll_write_vectored(cx, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
