//! Lets all RPCs with one request and one answer share one copy of tonic's code.
//!
//! That code is generic over the messages, so it would be compiled for each RPC. `build.rs` makes
//! the generated clients and servers call this module, which passes the messages to tonic in boxes.
//! The boxes cost little next to the HTTP/2 stream that each call opens.

use std::any::Any;

use bytes::Bytes;
use prost::Message;
use tonic::{
    Request, Response, Status,
    client::{Grpc, GrpcService},
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    codegen::{Body, BoxFuture, StdError, http::uri::PathAndQuery},
    server::UnaryService,
};

use crate::{
    codec::{Checking, Presized},
    requests::Shaped,
};

type AnyMessage = Box<dyn Any + Send + Sync>;

fn boxed<T: Message + 'static>(message: T) -> AnyMessage {
    Box::new(message)
}

fn unboxed<T: 'static>(message: AnyMessage) -> T {
    *message.downcast().expect("the codec was made for the messages of this RPC")
}

/// Another codec, for messages in boxes.
#[derive(Clone, Copy)]
pub(crate) struct AnyCodec {
    encode: fn(AnyMessage, &mut EncodeBuf<'_>) -> Result<(), Status>,
    decode: fn(&mut DecodeBuf<'_>) -> Result<Option<AnyMessage>, Status>,
}

impl AnyCodec {
    fn new<C>() -> Self
    where
        C: Codec<Decode: Message> + Default,
    {
        Self {
            encode: |message, buffer| C::default().encoder().encode(unboxed(message), buffer),
            decode: |buffer| Ok(C::default().decoder().decode(buffer)?.map(boxed)),
        }
    }
}

impl Codec for AnyCodec {
    type Encode = AnyMessage;
    type Decode = AnyMessage;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Encoder for AnyCodec {
    type Item = AnyMessage;
    type Error = Status;

    fn encode(&mut self, message: AnyMessage, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        (self.encode)(message, buffer)
    }
}

impl Decoder for AnyCodec {
    type Item = AnyMessage;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<AnyMessage>, Status> {
        (self.decode)(buffer)
    }
}

/// Makes a client's call.
pub(crate) async fn call<C, Q, A>(
    client: &mut Grpc<C>,
    request: Request<Q>,
    path: PathAndQuery,
) -> Result<Response<A>, Status>
where
    C: GrpcService<tonic::body::Body>,
    C::ResponseBody: Body<Data = Bytes> + Send + 'static,
    <C::ResponseBody as Body>::Error: Into<StdError>,
    Q: Message + 'static,
    A: Message + Default + 'static,
{
    let answer = client.unary(request.map(boxed), path, AnyCodec::new::<Presized<Q, A>>()).await?;
    Ok(answer.map(unboxed))
}

type AnyAnswer = BoxFuture<Response<AnyMessage>, Status>;

/// A server's handler for messages in boxes.
pub(crate) struct AnyHandler(Box<dyn FnMut(Request<AnyMessage>) -> AnyAnswer + Send>);

impl UnaryService<AnyMessage> for AnyHandler {
    type Response = AnyMessage;
    type Future = AnyAnswer;

    fn call(&mut self, request: Request<AnyMessage>) -> AnyAnswer {
        (self.0)(request)
    }
}

/// Wraps a server's handler, and returns it with the codec for its messages.
pub(crate) fn handler<H, Q, A>(mut typed: H) -> (AnyHandler, AnyCodec)
where
    H: UnaryService<Q, Response = A, Future = BoxFuture<Response<A>, Status>> + Send + 'static,
    Q: Shaped,
    A: Message + 'static,
{
    let handler = AnyHandler(Box::new(move |request| {
        let answer = typed.call(request.map(unboxed));
        Box::pin(async move { Ok(answer.await?.map(boxed)) })
    }));
    (handler, AnyCodec::new::<Checking<A, Q>>())
}
