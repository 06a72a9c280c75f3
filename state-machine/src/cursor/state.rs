//! An acknowledgement may arrive twice, and the copy after later ones. Its state must not replace theirs.
//!
//! A copy with records is known by them: they are settled already. One without records is known by its state alone, so
//! a claim can't return to a state that it has stored that way.

use super::{Ack, AckRefused, Cursor};
use crate::digest;

/// States that are remembered.
pub(super) const REMEMBERED: usize = 64;

impl Cursor {
    /// Whether the state of this acknowledgement was stored before. `changed_nothing`: about any record.
    pub(super) fn is_copy(&mut self, ack: &Ack, changed_nothing: bool) -> Result<bool, AckRefused> {
        if !ack.done.is_empty() || !ack.back.is_empty() {
            return Ok(changed_nothing);
        }
        let Some(state) = &ack.state else { return Ok(false) };
        let digest = digest::of_bytes(&[&ack.claim.to_le_bytes(), &state[..]].concat());
        let digest = u64::from_le_bytes(*digest.0.first_chunk().expect("a digest has more bytes"));
        if self.stored_alone.contains(&digest) {
            return if *state == self.state { Ok(true) } else { Err(AckRefused::StateReplaced) };
        }
        if self.stored_alone.len() == REMEMBERED {
            self.stored_alone.remove(0);
        }
        self.stored_alone.push(digest);
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::{Ask, Mode, Scene, Span},
        *,
    };
    use crate::{level::FormatLevel, types::Offset};

    #[test]
    fn no_late_copy_puts_the_state_back() {
        for mode in [Mode::Ordered, Mode::Shared] {
            let scene = Scene {
                start: Offset(0),
                end: Offset(20),
                now: 0,
                level: FormatLevel::HIGHEST,
                rows_from: Offset(0),
            };
            let mut cursor = Cursor::new(mode, Offset(0), 1);
            let ask = Ask {
                attempt: [1; 16],
                worker: "w".into(),
                lease_ms: 1000,
                max_records: 20,
                max_deliveries: None,
                create: None,
                compacted: false,
            };
            let claim = cursor.claim(&ask, scene).claim.unwrap();
            let ack = |from, to, state: &'static str| Ack {
                claim,
                done: Vec::from_iter(
                    (from < to).then_some(Span { from: Offset(from), to: Offset(to) }),
                ),
                state: Some(state.into()),
                ..Ack::default()
            };
            let acks = [ack(0, 5, "a"), ack(0, 0, "b"), ack(0, 0, "c"), ack(5, 10, "d")];
            for (at, next) in acks.iter().enumerate() {
                cursor.ack(next, scene, false).unwrap();
                assert_eq!(Cursor::decode(&cursor.encode()).unwrap(), cursor);
                for copy in &acks[..=at] {
                    let mut after = cursor.clone();
                    let taken = after.ack(copy, scene, false);
                    assert!(taken.is_ok() || copy.done.is_empty() && copy != next);
                    assert_eq!(Some(after.state), next.state, "{mode:?}: {copy:?}");
                }
            }
        }
    }
}
