//! The RPCs of clients and operators as data, so that one function can make any call.
//!
//! `build_rpcs.rs` takes the list from the `.proto` files. The type of a request determines its RPC.

use std::{
    error::Error,
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use prost::{DecodeError, Message};
use tonic::{
    Request, Response, Status, Streaming,
    client::{Grpc, GrpcService},
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    codegen::{
        Body, StdError,
        http::uri::PathAndQuery,
        tokio_stream::{self, Stream, StreamExt},
    },
};

/// The largest answer that is accepted: much more than the largest batch, so that nodes may raise their limit.
pub const MAX_ANSWER_BYTES: usize = 32 << 20;

/// An RPC's option `idempotency_level`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Idempotency {
    /// It changes nothing that is stored.
    NoSideEffects,
    /// Sending it twice has the same result as sending it once.
    Idempotent,
    /// Whether it may be repeated depends on the request.
    Unknown,
}

/// One RPC.
#[derive(Debug)]
pub struct Method {
    /// For example `Append`.
    pub name: &'static str,
    /// Whether it may be repeated.
    pub idempotency: Idempotency,
    path: &'static str,
    decode: fn(&mut DecodeBuf<'_>) -> Result<AnyAnswer, DecodeError>,
}

impl Method {
    /// Whether its effect is unknown if its answer is lost.
    #[must_use]
    pub fn is_write(&self) -> bool {
        self.idempotency != Idempotency::NoSideEffects
    }
}

/// The request of an RPC.
pub trait Rpc: Message + Clone + Into<AnyRequest> + 'static {
    /// The message that answers it.
    type Answer: Message + 'static;

    /// Its RPC.
    fn method() -> &'static Method;

    /// The message in `any`. `None` if that has another type.
    fn answer(any: AnyAnswer) -> Option<Self::Answer>;
}

/// An RPC with one request and one answer.
pub trait Unary: Rpc {}

/// An RPC with one request and a stream of answers.
pub trait Streamed: Rpc {}

/// An RPC with a stream in each direction.
pub trait Duplex: Rpc {}

macro_rules! rpcs {
    ($($name:ident($request:ty) -> $variant:ident($answer:ty), $form:ident, $idempotency:ident, $path:literal;)+) => {
        /// The request of any RPC. The variants have the RPCs' names.
        #[allow(missing_docs, reason = "generated")]
        pub enum AnyRequest {
            $($name($request),)+
        }

        impl AnyRequest {
            /// Its RPC.
            #[must_use]
            pub fn method(&self) -> &'static Method {
                match self {
                    $(Self::$name(_) => <$request as Rpc>::method(),)+
                }
            }

            /// Its size on the wire.
            #[must_use]
            pub fn encoded_len(&self) -> usize {
                match self {
                    $(Self::$name(request) => request.encoded_len(),)+
                }
            }

            fn encode(&self, buffer: &mut EncodeBuf<'_>) {
                match self {
                    $(Self::$name(request) => request.encode_raw(buffer),)+
                }
            }
        }

        $(impl From<$request> for AnyRequest {
            fn from(request: $request) -> Self {
                Self::$name(request)
            }
        }

        impl $form for $request {}

        impl Rpc for $request {
            type Answer = $answer;

            fn method() -> &'static Method {
                static METHOD: Method = Method {
                    name: stringify!($name),
                    idempotency: Idempotency::$idempotency,
                    path: $path,
                    decode: |buffer| <$answer>::decode(buffer).map(AnyAnswer::$variant),
                };
                &METHOD
            }

            fn answer(any: AnyAnswer) -> Option<$answer> {
                match any {
                    AnyAnswer::$variant(answer) => Some(answer),
                    _ => None,
                }
            }
        })+
    };
}

macro_rules! answers {
    ($($variant:ident($answer:ty),)+) => {
        /// A message that answers any RPC. The variants have the messages' names.
        #[allow(missing_docs, reason = "generated")]
        pub enum AnyAnswer {
            $($variant($answer),)+
        }

        impl AnyAnswer {
            /// Its size on the wire.
            #[must_use]
            pub fn encoded_len(&self) -> usize {
                match self {
                    $(Self::$variant(answer) => answer.encoded_len(),)+
                }
            }
        }

        $(impl From<$answer> for AnyAnswer {
            fn from(answer: $answer) -> Self {
                Self::$variant(answer)
            }
        })+
    };
}

include!(concat!(env!("OUT_DIR"), "/rpcs.rs"));

/// What the caller sends in an RPC whose answers are a stream.
pub struct Requests {
    method: &'static Method,
    /// The request of a [`Streamed`] RPC, until it is taken.
    only: Option<AnyRequest>,
    stream: Pin<Box<dyn Stream<Item = AnyRequest> + Send>>,
}

impl Requests {
    /// For an RPC with one request.
    pub fn one(request: impl Streamed) -> Self {
        let request = request.into();
        let method = request.method();
        Self { method, only: Some(request), stream: Box::pin(tokio_stream::empty()) }
    }

    /// For an RPC with a stream of requests.
    pub fn many<Q: Duplex>(requests: impl Stream<Item = Q> + Send + 'static) -> Self {
        Self { method: Q::method(), only: None, stream: Box::pin(requests.map(Into::into)) }
    }

    /// Their RPC.
    #[must_use]
    pub fn method(&self) -> &'static Method {
        self.method
    }

    /// The request, if the RPC has only one.
    #[must_use]
    pub fn only(&self) -> Option<&AnyRequest> {
        self.only.as_ref()
    }

    /// Lets `edit` change each request of a stream when it is about to be sent.
    #[must_use]
    pub fn edited(self, mut edit: impl FnMut(&mut AnyRequest) + Send + 'static) -> Self {
        let stream = self.stream.map(move |mut request| {
            edit(&mut request);
            request
        });
        Self { method: self.method, only: self.only, stream: Box::pin(stream) }
    }
}

impl Stream for Requests {
    type Item = AnyRequest;

    fn poll_next(mut self: Pin<&mut Self>, waker: &mut Context<'_>) -> Poll<Option<AnyRequest>> {
        match self.only.take() {
            Some(request) => Poll::Ready(Some(request)),
            None => self.stream.as_mut().poll_next(waker),
        }
    }
}

#[derive(Clone, Copy)]
struct MethodCodec(&'static Method);

impl Codec for MethodCodec {
    type Encode = AnyRequest;
    type Decode = AnyAnswer;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Encoder for MethodCodec {
    type Item = AnyRequest;
    type Error = Status;

    fn encode(&mut self, request: AnyRequest, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        // A buffer that grows while it is filled is copied each time it doubles.
        buffer.reserve(request.encoded_len());
        request.encode(buffer);
        Ok(())
    }
}

impl Decoder for MethodCodec {
    type Item = AnyAnswer;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<AnyAnswer>, Status> {
        (self.0.decode)(buffer).map(Some).map_err(|why| Status::internal(why.to_string()))
    }
}

async fn ready<C: GrpcService<tonic::body::Body>>(channel: C) -> Result<Grpc<C>, Status> {
    let mut client = Grpc::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES);
    client.ready().await.map_err(|why| Status::from_error(why.into()))?;
    Ok(client)
}

/// Makes a call that has one answer.
///
/// # Errors
/// The status with which the call has ended.
pub async fn call<C>(
    channel: C,
    request: Request<AnyRequest>,
) -> Result<Response<AnyAnswer>, Status>
where
    C: GrpcService<tonic::body::Body>,
    C::ResponseBody: Body<Data = Bytes> + Send + 'static,
    <C::ResponseBody as Body>::Error: Into<StdError>,
{
    let method = request.get_ref().method();
    let mut client = ready(channel).await?;
    client.unary(request, PathAndQuery::from_static(method.path), MethodCodec(method)).await
}

/// Begins a call whose answers are a stream.
///
/// # Errors
/// The status with which the call has ended before its first answer.
pub async fn stream<C>(
    channel: C,
    request: Request<Requests>,
) -> Result<Response<Streaming<AnyAnswer>>, Status>
where
    C: GrpcService<tonic::body::Body>,
    C::ResponseBody: Body<Data = Bytes> + Send + 'static,
    <C::ResponseBody as Body>::Error: Into<StdError>,
{
    let method = request.get_ref().method();
    let mut client = ready(channel).await?;
    client.streaming(request, PathAndQuery::from_static(method.path), MethodCodec(method)).await
}

/// Whether no connection could be made, so that the request can't have arrived.
#[must_use]
pub fn was_never_sent(status: &Status) -> bool {
    let mut cause: Option<&(dyn Error + 'static)> = status.source();
    while let Some(error) = cause {
        if error.is::<tonic::ConnectError>() {
            return true;
        }
        cause = error.source();
    }
    false
}
