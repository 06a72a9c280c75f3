//! Kafka's frames and messages. The crate `kafka_protocol` decodes and encodes the messages; this module decides which
//! are offered, and checks each request before the crate sees it.

mod apis;
mod frame;
mod layout;
#[cfg(test)]
mod limit_tests;
mod lookahead;
mod outgoing;
#[cfg(test)]
mod tests;
mod translate;

use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::{
    messages::{ApiKey, RequestHeader, ResponseHeader},
    protocol::{Decodable, Encodable},
};

pub(crate) use self::{
    apis::{OFFSETS_BY_ID_SINCE, api_versions},
    frame::{Frame, MAX_FRAME_BYTES, budget},
    layout::MAX_ELEMENTS,
    lookahead::Lookahead,
    outgoing::Outgoing,
    translate::{id_as_name, id_in_name},
};

/// Why a connection ends.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Closed {
    /// The client has gone or was idle, which needs no report.
    #[error("the client has gone")]
    Gone,
    #[error("{0}")]
    Because(String),
}

impl From<io::Error> for Closed {
    fn from(_: io::Error) -> Self {
        Self::Gone
    }
}

/// A request whose lengths have been checked.
#[derive(Debug)]
pub(crate) struct Request {
    pub key: ApiKey,
    pub version: i16,
    pub correlation_id: i32,
    /// An upper bound on the memory that decoding it takes.
    pub decoded_bytes: usize,
    frame: Bytes,
}

impl Request {
    /// Checks a frame. ApiVersions is accepted in every version, because its answer tells the client which ones exist.
    pub fn check(frame: Bytes) -> Result<Self, Closed> {
        let mut start = frame.get(..8).ok_or(Closed::Because("a request has no header".into()))?;
        let (key, version, correlation_id) = (start.get_i16(), start.get_i16(), start.get_i32());
        let api = apis::find(key).ok_or_else(|| {
            let name = ApiKey::try_from(key).map_or(key.to_string(), |key| format!("{key:?}"));
            Closed::Because(format!("the request {name} is not supported"))
        })?;
        let key = api.key;
        let decoded_bytes = match api.served.contains(&version) {
            true => layout::check(api, version, &frame[8..]).map_err(|why| {
                Closed::Because(format!("a request {key:?} of version {version} {why}"))
            })?,
            false if key == ApiKey::ApiVersions => 0,
            false => {
                let (oldest, newest) = (api.served.start(), api.served.end());
                return Err(Closed::Because(format!(
                    "version {version} of {key:?} is not supported, only {oldest} to {newest}"
                )));
            }
        };
        let copied_bytes = translate::find(key, version).map_or(0, |_| frame.len());
        let decoded_bytes = decoded_bytes + copied_bytes;
        Ok(Self { key, version, correlation_id, decoded_bytes, frame })
    }

    /// The client's id, and the message. `M` must be the type for [`Self::key`], in a version that is served.
    pub fn decode<M: Decodable>(&self) -> Result<(String, M), Closed> {
        let (mut input, key) = (self.frame.clone(), self.key);
        let wrong = |why| Closed::Because(format!("a request {key:?} is malformed: {why}"));
        let header = RequestHeader::decode(&mut input, key.request_header_version(self.version));
        let client_id = header.map_err(wrong)?.client_id.as_deref().unwrap_or_default().to_owned();
        let (mut message, version) = self.for_decoder(input);
        // Kafka ignores bytes after the message too, and some clients send them.
        Ok((client_id, M::decode(&mut message, version).map_err(wrong)?))
    }

    /// The request's message in a version that the crate has, and that version.
    fn for_decoder(&self, message: Bytes) -> (Bytes, i16) {
        let Some(translation) = translate::find(self.key, self.version) else {
            return (message, self.version);
        };
        let api = apis::find(self.key as i16).expect("a checked request is offered");
        let known = translation.known;
        let translated = translate::translate(self.key, api.fields, &message, self.version, known);
        (translated.expect("a checked request has its layout").into(), known)
    }

    /// What an answer has to know about its request.
    pub fn reply(&self) -> Reply {
        Reply { key: self.key, version: self.version, correlation_id: self.correlation_id }
    }
}

/// Encodes the answer to one request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reply {
    key: ApiKey,
    version: i16,
    correlation_id: i32,
}

impl Reply {
    pub fn in_version(self, version: i16) -> Self {
        Self { version, ..self }
    }

    /// The whole frame.
    pub fn encode(self, message: &impl Encodable) -> Result<Bytes, Closed> {
        let Self { key, version, correlation_id } = self;
        let wrong = |why| {
            Closed::Because(format!("the answer to {key:?} {version} can't be encoded: {why}"))
        };
        let header = ResponseHeader::default().with_correlation_id(correlation_id);
        let header_version = key.response_header_version(version);
        let translated = match translate::find(key, version) {
            Some(translation) => {
                let mut known = BytesMut::new();
                let fields = translation.answer;
                message.encode(&mut known, translation.known).map_err(wrong)?;
                let answer = translate::translate(key, fields, &known, translation.known, version);
                Some(answer.expect("an answer has the layout of its translation"))
            }
            None => None,
        };
        let message_bytes = match &translated {
            Some(translated) => translated.len(),
            None => message.compute_size(version).map_err(wrong)?,
        };
        let length = header.compute_size(header_version).map_err(wrong)? + message_bytes;
        let too_long = |_| Closed::Because(format!("the answer to {key:?} exceeds 2 GiB"));
        let announced = i32::try_from(length).map_err(too_long)?;
        let mut out = BytesMut::with_capacity(4 + length);
        out.put_i32(announced);
        header.encode(&mut out, header_version).map_err(wrong)?;
        match translated {
            Some(translated) => out.put_slice(&translated),
            None => message.encode(&mut out, version).map_err(wrong)?,
        }
        Ok(out.freeze())
    }
}
