//! The codec of the generated clients and servers: prost's, with the buffer sized before a message is encoded.
//!
//! A buffer that grows while it is filled is copied each time it doubles, and with it every batch in the message.

use std::marker::PhantomData;

use prost::Message;
use tonic::{
    Status,
    codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
};
use tonic_prost::ProstDecoder;

use crate::requests::{self, Shaped};

/// Encodes `T` and decodes `U`.
pub(crate) struct Presized<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for Presized<T, U> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T: Message + 'static, U: Message + Default + 'static> Codec for Presized<T, U> {
    type Encode = T;
    type Decode = U;
    type Encoder = Self;
    type Decoder = ProstDecoder<U>;

    fn encoder(&mut self) -> Self {
        Self::default()
    }

    fn decoder(&mut self) -> ProstDecoder<U> {
        ProstDecoder::new(BufferSettings::default())
    }
}

impl<T: Message, U> Encoder for Presized<T, U> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, message: T, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.reserve(message.encoded_len());
        // `encode` would compute the length again.
        message.encode_raw(buffer);
        Ok(())
    }
}

/// The codec of servers. It encodes answers `A`, and checks requests `Q` before it decodes them.
pub(crate) struct Checking<A, Q>(PhantomData<(A, Q)>);

impl<A, Q> Default for Checking<A, Q> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<A: Message + 'static, Q: Shaped> Codec for Checking<A, Q> {
    type Encode = A;
    type Decode = Q;
    type Encoder = Presized<A, Q>;
    type Decoder = Self;

    fn encoder(&mut self) -> Presized<A, Q> {
        Presized::default()
    }

    fn decoder(&mut self) -> Self {
        Self::default()
    }
}

impl<A, Q: Shaped> Decoder for Checking<A, Q> {
    type Item = Q;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Q>, Status> {
        requests::decode(buffer).map(Some)
    }
}
