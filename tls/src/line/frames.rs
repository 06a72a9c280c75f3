//! Follows the boundaries of HTTP/2 frames in one direction of a connection (RFC 9113, 4.1).

const PREFACE_BYTES: usize = 24;
const HEADER_BYTES: usize = 9;

const HEADERS: u8 = 1;
const PUSH_PROMISE: u8 = 5;
const PING: u8 = 6;
const CONTINUATION: u8 = 9;
/// From the range that RFC 7540 set aside for experiments.
const REPORT_TYPE: u8 = 0xf1;

const ACK: u8 = 1;
const END_HEADERS: u8 = 4;

/// The frame that means "your bytes are arriving, slowly".
pub(super) const REPORT: [u8; HEADER_BYTES] = [0, 0, 0, REPORT_TYPE, 0, 0, 0, 0, 0];

/// The frames of interest that began in some bytes.
#[derive(Default)]
pub(super) struct Seen {
    pub ping: bool,
    pub pong: bool,
    pub report: bool,
}

#[derive(Default)]
pub(super) struct Frames {
    header: [u8; HEADER_BYTES],
    /// How much of `header` has passed.
    header_bytes: usize,
    /// Bytes until the next header.
    payload_left: usize,
    /// False before the first frame, which must be the settings, and within a block of headers.
    any_may_follow: bool,
}

impl Frames {
    /// For what a client sends.
    pub fn after_preface() -> Self {
        Self { payload_left: PREFACE_BYTES, ..Self::default() }
    }

    pub fn is_within_frame(&self) -> bool {
        self.header_bytes > 0 || self.payload_left > 0
    }

    pub fn allows_report(&self) -> bool {
        self.any_may_follow && !self.is_within_frame()
    }

    pub fn advance(&mut self, mut bytes: &[u8]) -> Seen {
        let mut seen = Seen::default();
        loop {
            let skipped = self.payload_left.min(bytes.len());
            self.payload_left -= skipped;
            bytes = &bytes[skipped..];
            let taken = bytes.len().min(HEADER_BYTES - self.header_bytes);
            self.header[self.header_bytes..][..taken].copy_from_slice(&bytes[..taken]);
            self.header_bytes += taken;
            bytes = &bytes[taken..];
            if self.header_bytes < HEADER_BYTES {
                return seen;
            }
            let [high, middle, low, kind, flags, ..] = self.header;
            self.header_bytes = 0;
            self.payload_left = u32::from_be_bytes([0, high, middle, low]) as usize;
            self.any_may_follow =
                !matches!(kind, HEADERS | PUSH_PROMISE | CONTINUATION) || flags & END_HEADERS != 0;
            seen.ping |= kind == PING && flags & ACK == 0;
            seen.pong |= kind == PING && flags & ACK != 0;
            seen.report |= kind == REPORT_TYPE;
        }
    }
}
