//! Finds what is intact in a damaged segment. No I/O.

use bytes::Bytes;

use super::format::{Frame, Header, Mark};

/// What a segment still has.
#[derive(Default)]
pub struct Salvaged {
    pub frames: Vec<Frame>,
    /// The marks around batches of which only the header is intact.
    pub marks: Vec<Mark>,
    /// Some of it has a wrong checksum. An incomplete last frame doesn't count.
    pub is_damaged: bool,
    /// It ends with bytes in which no frame can be found.
    pub has_unreadable_end: bool,
}

pub fn salvage(segment: &Bytes) -> Salvaged {
    let mut found = Salvaged::default();
    let mut at = 0;
    loop {
        match Header::decode(&segment[at..]) {
            Ok(Some(header)) if at + header.frame_bytes <= segment.len() => {
                if let Ok(Some(frame)) = Frame::decode(&mut segment.slice(at..)) {
                    found.frames.push(frame);
                } else {
                    found.is_damaged = true;
                    found.marks.extend([header.before, header.after]);
                }
                at += header.frame_bytes;
            }
            Ok(_) => return found,
            Err(_) => {
                found.is_damaged = true;
                let next = (at + 1..segment.len()).find(|next| is_whole_frames(&segment[*next..]));
                let Some(next) = next else {
                    return Salvaged { has_unreadable_end: true, ..found };
                };
                at = next;
            }
        }
    }
}

/// A record's value may contain frames too, but those never reach the end of the segment.
fn is_whole_frames(mut rest: &[u8]) -> bool {
    while let Ok(Some(header)) = Header::decode(rest)
        && let Some(after) = rest.get(header.frame_bytes..)
    {
        rest = after;
    }
    rest.is_empty()
}
