//! Which calls travel on the stream of small reads.

use crate::v1::{self, small_call::Request};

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
