//! The future results of a producer's appends.

use std::{
    future::Future,
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::sync::oneshot;

use crate::{
    append::{Appended, Receipt},
    errors::{Effect, Error, Result},
};

/// The future result of an append; from [`Producer::append`](crate::Producer::append). Await it to
/// get the offsets. Dropping it does not stop the append.
#[derive(Debug)]
pub struct AppendTicket {
    pub(super) receiver: oneshot::Receiver<Result<Appended>>,
}

impl Future for AppendTicket {
    type Output = Result<Appended>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.receiver).poll(context).map(|answer| {
            answer.unwrap_or_else(|_| {
                // Happens only while the runtime shuts down.
                Err(Error::broken(Effect::Unknown, "the task of the producer has ended"))
            })
        })
    }
}

/// The future result of [`Producer::append_with_receipt`](crate::Producer::append_with_receipt).
/// Await it to get the offsets and the receipt. Dropping it does not stop the append.
#[derive(Debug)]
pub struct ReceiptTicket {
    pub(super) ticket: AppendTicket,
    pub(super) receipt: oneshot::Receiver<Receipt>,
}

impl Future for ReceiptTicket {
    type Output = Result<(Appended, Receipt)>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let appended = ready!(Pin::new(&mut self.ticket).poll(context))?;
        let receipt = self.receipt.try_recv().expect("a receipt is sent before its answer");
        Poll::Ready(Ok((appended, receipt)))
    }
}
