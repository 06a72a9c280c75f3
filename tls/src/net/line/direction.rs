//! What a line needs to know about the frames in one of its directions.

use crate::net::frames::{ACK, HEADER_BYTES, Header, PING, Position};

/// From the range that RFC 7540 set aside for experiments.
const REPORT_TYPE: u8 = 0xf1;

/// The frame that means "your bytes are arriving, slowly".
pub(super) const REPORT: [u8; HEADER_BYTES] =
    Header { payload_bytes: 0, kind: REPORT_TYPE, flags: 0, stream: 0 }.to_bytes();

/// The frames of interest that began in some bytes.
#[derive(Default)]
pub(super) struct Seen {
    pub ping: bool,
    pub pong: bool,
    pub report: bool,
}

pub(super) struct Direction {
    position: Position,
    /// False before the first frame, which must be the settings, and within a block of headers.
    any_may_follow: bool,
}

impl Direction {
    pub const FROM_CLIENT: Self = Self { position: Position::START, any_may_follow: false };
    pub const FROM_SERVER: Self = Self { position: Position::FRAME, any_may_follow: false };

    pub fn is_within_frame(&self) -> bool {
        self.position != Position::FRAME
    }

    pub fn allows_report(&self) -> bool {
        self.any_may_follow && !self.is_within_frame()
    }

    pub fn advance(&mut self, bytes: &[u8]) -> Seen {
        let mut seen = Seen::default();
        self.position.pass(bytes, |header| {
            self.any_may_follow = !header.needs_continuation();
            seen.ping |= header.kind == PING && header.flags & ACK == 0;
            seen.pong |= header.kind == PING && header.flags & ACK != 0;
            seen.report |= header.kind == REPORT_TYPE;
        });
        seen
    }
}
