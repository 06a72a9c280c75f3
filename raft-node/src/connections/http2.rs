//! Finds the frames in the bytes of an HTTP/2 connection, however they are split (RFC 9113).

/// What a client sends first (section 3.4).
pub(super) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Length, type, flags, stream (section 4.1).
pub(super) const HEADER_BYTES: usize = 9;

/// The type of frames that carry content (section 6.1).
pub(super) const DATA: u8 = 0;

/// The type of the frame that begins a request (section 6.2).
pub(super) const HEADERS: u8 = 1;

/// The flag of a stream's last frame.
pub(super) const END_STREAM: u8 = 1;

/// Where the next byte belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Position {
    /// To the preface, of which this many bytes have arrived.
    Preface(usize),
    /// To the header of a frame, of which this many bytes have arrived.
    Header([u8; HEADER_BYTES], usize),
    /// To a payload, of which this many bytes are missing.
    Payload(usize),
    /// This is not HTTP/2. The server that reads it refuses it.
    Unknown,
}

impl Position {
    /// The beginning of a connection.
    pub const START: Self = Self::Preface(0);

    /// Between two frames.
    pub const FRAME: Self = Self::Header([0; HEADER_BYTES], 0);

    /// Skips the bytes that belong to the current preface, header or payload. Returns their number,
    /// and the type of a frame whose header they complete.
    pub fn advance(&mut self, bytes: &[u8]) -> (usize, Option<u8>) {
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
            Self::Header(header, at) => {
                let count = (HEADER_BYTES - *at).min(bytes.len());
                header[*at..*at + count].copy_from_slice(&bytes[..count]);
                *at += count;
                if *at < HEADER_BYTES {
                    return (count, None);
                }
                let kind = header[3];
                *self = Self::payload(payload_bytes(header));
                (count, Some(kind))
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

    /// Skips `bytes`, and returns whether a request begins in them. Bytes that are not HTTP/2 count
    /// as one: the server answers them.
    pub fn reaches_request(&mut self, mut bytes: &[u8]) -> bool {
        while !bytes.is_empty() {
            let (count, frame) = self.advance(bytes);
            if frame == Some(HEADERS) || *self == Self::Unknown {
                return true;
            }
            bytes = &bytes[count..];
        }
        false
    }
}

/// The length of a frame's payload.
pub(super) fn payload_bytes(header: &[u8]) -> usize {
    u32::from_be_bytes([0, header[0], header[1], header[2]]) as usize
}

#[cfg(test)]
mod tests {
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
}
