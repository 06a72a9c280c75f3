//! Finds the frames in the bytes of an HTTP/2 connection, however they are split (RFC 9113).

/// What a client sends first (section 3.4).
pub const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The size of a [`Header`] (section 4.1).
pub const HEADER_BYTES: usize = 9;

/// The type of frames that carry content (section 6.1).
pub const DATA: u8 = 0;
/// The type of the frame that begins a request (section 6.2).
const HEADERS: u8 = 1;
const PUSH_PROMISE: u8 = 5;
pub(super) const PING: u8 = 6;
const CONTINUATION: u8 = 9;

/// The flag of a stream's last frame.
pub const END_STREAM: u8 = 1;
/// The flag of the answer to a ping.
pub(super) const ACK: u8 = 1;
const END_HEADERS: u8 = 4;

/// The beginning of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// The length of what follows the header.
    pub payload_bytes: usize,
    /// The frame's type.
    pub kind: u8,
    /// Their meaning depends on the type.
    pub flags: u8,
    /// The stream's id, with the reserved bit as it was sent.
    pub stream: u32,
}

impl Header {
    /// The header at the start of `bytes`, if it is complete.
    #[inline]
    #[must_use]
    pub fn read(bytes: &[u8]) -> Option<Self> {
        let [high, middle, low, kind, flags, stream @ ..] = *bytes.first_chunk::<HEADER_BYTES>()?;
        let payload_bytes = u32::from_be_bytes([0, high, middle, low]) as usize;
        Some(Self { payload_bytes, kind, flags, stream: u32::from_be_bytes(stream) })
    }

    /// The header as it is sent.
    ///
    /// # Panics
    /// The payload is too long for a frame.
    #[inline]
    #[must_use]
    pub const fn to_bytes(self) -> [u8; HEADER_BYTES] {
        assert!(self.payload_bytes < 1 << 24, "the length of a frame has 24 bits");
        let [_, high, middle, low] = (self.payload_bytes as u32).to_be_bytes();
        let stream = self.stream.to_be_bytes();
        [high, middle, low, self.kind, self.flags, stream[0], stream[1], stream[2], stream[3]]
    }

    /// Whether the next frame must continue this one's block of header fields (section 4.3).
    pub(super) fn needs_continuation(self) -> bool {
        matches!(self.kind, HEADERS | PUSH_PROMISE | CONTINUATION) && self.flags & END_HEADERS == 0
    }
}

/// Where the next byte belongs, in one direction of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    /// To the preface, of which this many bytes have passed.
    Preface(usize),
    /// To the header of a frame, of which this many bytes have passed.
    Header([u8; HEADER_BYTES], usize),
    /// To a payload, of which this many bytes are missing.
    Payload(usize),
    /// This is not HTTP/2. The server that reads it refuses it.
    Unknown,
}

impl Position {
    /// The beginning of what a client sends.
    pub const START: Self = Self::Preface(0);

    /// Between two frames, and the beginning of what a server sends.
    pub const FRAME: Self = Self::Header([0; HEADER_BYTES], 0);

    /// Skips the bytes that belong to the current preface, header or payload. Returns their number,
    /// and the header that they complete.
    #[inline]
    pub fn advance(&mut self, bytes: &[u8]) -> (usize, Option<Header>) {
        match self {
            Self::Preface(at) => {
                let rest = &PREFACE[*at..];
                let count = rest.len().min(bytes.len());
                if bytes[..count] != rest[..count] {
                    *self = Self::Unknown;
                    return (bytes.len(), None);
                }
                *at += count;
                if count == rest.len() {
                    *self = Self::FRAME;
                }
                (count, None)
            }
            Self::Header(begun, at) => {
                let count = (HEADER_BYTES - *at).min(bytes.len());
                begun[*at..*at + count].copy_from_slice(&bytes[..count]);
                *at += count;
                let header = Header::read(&begun[..*at]);
                if let Some(header) = header {
                    *self = Self::payload(header.payload_bytes);
                }
                (count, header)
            }
            Self::Payload(missing) => {
                let count = (*missing).min(bytes.len());
                *self = Self::payload(*missing - count);
                (count, None)
            }
            Self::Unknown => (bytes.len(), None),
        }
    }

    fn payload(missing: usize) -> Self {
        if missing == 0 { Self::FRAME } else { Self::Payload(missing) }
    }

    /// Skips all of `bytes`, and calls `found` with each header that they complete.
    pub fn pass(&mut self, mut bytes: &[u8], mut found: impl FnMut(Header)) {
        while !bytes.is_empty() {
            let (count, header) = self.advance(bytes);
            if let Some(header) = header {
                found(header);
            }
            bytes = &bytes[count..];
        }
    }

    /// Skips `bytes`, and returns whether a request begins in them. Bytes that are not HTTP/2 count
    /// as one: the server answers them.
    pub fn reaches_request(&mut self, bytes: &[u8]) -> bool {
        let mut has_request = false;
        self.pass(bytes, |header| has_request |= header.kind == HEADERS);
        has_request || *self == Self::Unknown
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn frame(kind: u8, length: usize) -> Vec<u8> {
        let bytes = (length as u32).to_be_bytes();
        let header = [bytes[1], bytes[2], bytes[3], kind, 0, 0, 0, 0, 1];
        [&header[..], &vec![HEADERS; length]].concat()
    }

    #[test]
    fn a_request_is_found_wherever_it_is_cut() {
        // SETTINGS, WINDOW_UPDATE, an empty SETTINGS, then the request.
        let greeting = [PREFACE.to_vec(), frame(4, 18), frame(8, 4), frame(4, 0)].concat();
        let request = frame(HEADERS, 40);
        for piece in 1..greeting.len() {
            let mut position = Position::START;
            assert!(
                !greeting.chunks(piece).any(|bytes| position.reaches_request(bytes)),
                "{piece}"
            );
            assert!(!position.reaches_request(&request[..HEADER_BYTES - 1]));
            assert!(position.reaches_request(&request[HEADER_BYTES - 1..]));
        }
        let reaches_request = |bytes| {
            let mut position = Position::START;
            position.reaches_request(bytes)
        };
        assert!(reaches_request(b"GET / HTTP/1.1"), "the server refuses it");
        assert!(!reaches_request(b"PRI"));
    }

    fn header() -> impl Strategy<Value = Header> {
        let length = prop_oneof![20 => 0..20_usize, 4 => 250..300_usize, 1 => 65_530..65_540_usize];
        (length, any::<u8>(), any::<u8>(), any::<u32>()).prop_map(
            |(payload_bytes, kind, flags, stream)| Header { payload_bytes, kind, flags, stream },
        )
    }

    /// The headers in `wire` and the position at its end, if it is read in pieces of this size.
    fn found(mut position: Position, wire: &[u8], piece_bytes: usize) -> (Vec<Header>, Position) {
        let mut headers = Vec::new();
        for piece in wire.chunks(piece_bytes) {
            position.pass(piece, |header| headers.push(header));
        }
        (headers, position)
    }

    proptest! {
        #[test]
        fn the_frames_that_were_sent_are_found_however_they_are_split(
            headers in vec(header(), 0..12),
            filler in any::<u8>(),
            piece_bytes in 1..400_usize,
        ) {
            let mut wire = PREFACE.to_vec();
            for header in &headers {
                wire.extend(header.to_bytes());
                wire.resize(wire.len() + header.payload_bytes, filler);
            }
            prop_assert_eq!(found(Position::START, &wire, piece_bytes), (headers, Position::FRAME));
        }

        #[test]
        fn any_bytes_are_read_the_same_whole_and_in_pieces(
            // Zeros make the lengths short, so that further headers follow.
            wire in vec(prop_oneof![4 => Just(0), 1 => any::<u8>()], 1..200),
            start in prop_oneof![Just(Position::START), Just(Position::FRAME)],
            piece_bytes in 1..30_usize,
        ) {
            prop_assert_eq!(found(start, &wire, piece_bytes), found(start, &wire, wire.len()));
        }
    }
}
