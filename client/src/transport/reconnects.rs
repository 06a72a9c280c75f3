//! Tells the [`LevelCheck`] when a connection begins or ends. A gRPC channel reconnects without any call failing, so
//! the calls can't tell.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::codegen::{Service, http::Uri};

use super::level_check::LevelCheck;

/// Makes the connections of another connector [`CheckedStream`]s.
pub(super) struct CheckedConnector<C> {
    pub(super) connector: C,
    pub(super) check: Arc<LevelCheck>,
}

impl<C, Io> Service<Uri> for CheckedConnector<C>
where
    C: Service<Uri, Response = TokioIo<Io>>,
    C::Future: Send + 'static,
{
    type Response = TokioIo<CheckedStream<Io>>;
    type Error = C::Error;
    type Future = BoxFuture<'static, Result<Self::Response, C::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), C::Error>> {
        self.connector.poll_ready(context)
    }

    fn call(&mut self, to: Uri) -> Self::Future {
        let check = self.check.clone();
        // The previous connection may still be finishing its streams.
        check.forget();
        let connecting = self.connector.call(to);
        Box::pin(async move {
            let stream = connecting.await?.into_inner();
            Ok(TokioIo::new(CheckedStream { stream, check }))
        })
    }
}

/// A connection whose check ends with it.
pub(super) struct CheckedStream<Io> {
    stream: Io,
    check: Arc<LevelCheck>,
}

impl<Io> Drop for CheckedStream<Io> {
    fn drop(&mut self) {
        self.check.forget();
    }
}

impl<Io: AsyncRead + Unpin> AsyncRead for CheckedStream<Io> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<Io: AsyncWrite + Unpin> AsyncWrite for CheckedStream<Io> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
