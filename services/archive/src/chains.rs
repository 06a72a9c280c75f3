//! Which chains of an archive to write, begin and delete. Lists of chains are sorted, oldest first.

use std::time::Duration;

use quorate_archive::Chain;

/// A time that is further ahead comes from a wrong clock.
pub const MAX_SKEW_MS: u64 = 5000;

/// Whether a wrong clock has dated the chain's last round. Times never fall within a chain, so only
/// a new one can have right times again.
pub fn is_in_future(chain: &Chain, now_ms: u64) -> bool {
    chain.last_ms > now_ms.saturating_add(MAX_SKEW_MS)
}

/// Whether the chain has its full copy, and no known damage.
pub fn is_sound(chain: &Chain) -> bool {
    chain.last_round > 0 && chain.damaged.is_none()
}

/// Whether it is sound, and has a copy of every group.
fn is_whole(chain: &Chain) -> bool {
    is_sound(chain) && chain.current_ms > 0
}

/// Everything that was acknowledged before this time is in a sound chain.
pub fn complete_until_ms(chains: &[Chain]) -> Option<u64> {
    chains.iter().rfind(|chain| is_whole(chain)).map(|chain| chain.current_ms)
}

/// Whether there is damage that no newer chain makes up for.
pub fn has_open_damage(chains: &[Chain]) -> bool {
    chains.iter().rev().take_while(|chain| !is_whole(chain)).any(|chain| chain.damaged.is_some())
}

/// The chains that get rounds: the newest, and its predecessor until the newest has its full copy.
pub fn written(chains: &[Chain]) -> Vec<u64> {
    match chains {
        [.., newest] if newest.damaged.is_some() => Vec::new(),
        [.., old, newest] if newest.last_round == 0 && is_sound(old) => {
            vec![old.number, newest.number]
        }
        [.., newest] => vec![newest.number],
        [] => Vec::new(),
    }
}

/// Whether it is time to begin a chain.
pub fn needs_new(chains: &[Chain], keep: Option<Duration>, now_ms: u64) -> bool {
    chains.last().is_none_or(|newest| {
        newest.damaged.is_some() || keep.is_some_and(|keep| covers(newest, keep, now_ms))
    })
}

/// The chains before the newest one that covers the period to keep. So a sound chain always remains.
pub fn expired(chains: &[Chain], keep: Option<Duration>, now_ms: u64) -> Vec<u64> {
    let Some(keep) = keep else { return Vec::new() };
    // A clock that was behind makes a chain look older than the ones that it has replaced.
    let is_recent = |chain: &Chain| {
        now_ms.checked_sub(chain.last_ms).is_some_and(|age_ms| Duration::from_millis(age_ms) < keep)
    };
    let covering = (0..chains.len())
        .rfind(|&at| covers(&chains[at], keep, now_ms) && !chains[..at].iter().any(is_recent));
    chains[..covering.unwrap_or(0)].iter().map(|chain| chain.number).collect()
}

fn covers(chain: &Chain, keep: Duration, now_ms: u64) -> bool {
    is_whole(chain) && Duration::from_millis(now_ms.saturating_sub(chain.first_ms)) >= keep
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A word for each chain: the time of its first round or `-` for none, then `!` if it is damaged.
    fn chains(text: &str) -> Vec<Chain> {
        let chain = |(word, number): (&str, u64)| {
            let first_ms = word.trim_end_matches('!').parse().unwrap_or(0);
            Chain {
                number,
                last_round: u64::from(first_ms > 0),
                first_ms,
                last_ms: first_ms,
                current_ms: first_ms,
                accepted_through: 0,
                damaged: word.ends_with('!').then(|| "damaged".to_owned()),
            }
        };
        text.split_whitespace().zip(1..).map(chain).collect()
    }

    #[test]
    fn chains_are_written_begun_and_deleted_as_the_period_to_keep_requires() {
        // The time is 100, and the last 10 ms are kept.
        let table: [(&str, &[u64], bool, &[u64], bool); 14] = [
            // chains, written, needs a new one, expired, open damage
            ("", &[], true, &[], false),
            ("-", &[1], false, &[], false),
            ("91", &[1], false, &[], false),
            ("90", &[1], true, &[], false),
            ("5 -", &[1, 2], false, &[], false),
            ("5 91", &[2], false, &[], false),
            ("5 90 99", &[3], false, &[1], false),
            ("5 50!", &[], true, &[], true),
            ("5 50! -", &[3], false, &[], true),
            ("5 50! 95", &[3], false, &[], false),
            ("5 50! 80", &[3], true, &[1, 2], false),
            ("95 5", &[2], true, &[], false),
            ("200 80", &[2], true, &[1], false),
            ("5 200", &[2], false, &[], false),
        ];
        let keep = Some(Duration::from_millis(10));
        for (text, want_written, new, want_expired, damage) in table {
            let chains = chains(text);
            assert_eq!(written(&chains), want_written, "{text}");
            assert_eq!(needs_new(&chains, keep, 100), new, "{text}");
            assert_eq!(expired(&chains, keep, 100), want_expired, "{text}");
            assert_eq!(has_open_damage(&chains), damage, "{text}");
            assert!(expired(&chains, None, 100).is_empty(), "{text}");
        }
    }

    #[test]
    fn a_chain_that_lacks_a_group_replaces_no_other() {
        let mut chains = chains("5! 50");
        chains[1].current_ms = 0;
        assert!(expired(&chains, Some(Duration::from_millis(10)), 100).is_empty());
        assert!(has_open_damage(&chains));
        assert_eq!(complete_until_ms(&chains), None);
    }

    #[test]
    fn a_damaged_chain_proves_nothing() {
        assert_eq!(complete_until_ms(&chains("5 50! -")), Some(5));
        assert_eq!(complete_until_ms(&chains("50! -")), None);
    }
}
