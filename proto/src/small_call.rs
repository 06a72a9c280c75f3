//! Which calls travel on the stream of small reads.

use crate::{
    rpc::{AnyAnswer, AnyRequest},
    v1::{self, small_answer::Response, small_call::Request},
};

macro_rules! small_calls {
    ($($rpc:ident),+) => {
        impl AnyRequest {
            /// Whether its RPC is one of those in [`v1::SmallCall`].
            #[must_use]
            pub fn can_be_small_call(&self) -> bool {
                matches!(self, $(Self::$rpc(_))|+)
            }

            /// A copy for the stream, if that accepts this request.
            #[must_use]
            pub fn to_small_call(&self) -> Option<v1::SmallCall> {
                let request = match self {
                    $(Self::$rpc(request) => Request::$rpc(request.clone()),)+
                    _ => return None,
                };
                Some(v1::SmallCall { request: Some(request) }).filter(v1::SmallCall::is_small)
            }
        }

        impl From<Response> for AnyAnswer {
            fn from(response: Response) -> Self {
                match response {
                    $(Response::$rpc(answer) => answer.into(),)+
                }
            }
        }
    };
}

small_calls!(
    DescribeLog,
    DescribeCursors,
    Claim,
    Acknowledge,
    CommitCursor,
    DeleteCursor,
    AppendMulti
);

impl v1::SmallCall {
    /// Whether a stream accepts it. The limits also bound its size after decoding.
    #[must_use]
    pub fn is_small(&self) -> bool {
        const MAX_BYTES: usize = 8 << 10;
        let has_few_spans = |ack: &v1::Acknowledgement| ack.done.len() + ack.back.len() <= 64;
        let has_short_lists = match &self.request {
            Some(Request::DescribeCursors(request)) => !request.cursor.is_empty(),
            Some(Request::Acknowledge(request)) => {
                request.acknowledgement.iter().all(has_few_spans)
            }
            Some(Request::AppendMulti(request)) => {
                request.parts.len() + request.acknowledgements.len() <= 4
                    && request.parts.iter().all(|part| part.records.is_empty())
                    && request.acknowledgements.iter().all(has_few_spans)
            }
            _ => true,
        };
        has_short_lists && prost::Message::encoded_len(self) <= MAX_BYTES
    }

    /// Whether it can change anything.
    #[must_use]
    pub fn is_write(&self) -> bool {
        !matches!(self.request, None | Some(Request::DescribeLog(_) | Request::DescribeCursors(_)))
    }
}
