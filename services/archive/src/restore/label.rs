//! The label of an unfinished log. It pins what is being restored, so that the same command continues
//! with the same data although time has passed and the archive has grown.

use std::fmt;

use sha2::{Digest, Sha256};

use super::RestoreArgs;

const KIND: &str = "restore-1";

/// Copies have incarnations from here to twice this.
const FIRST_INCARNATION: u64 = 1 << 52;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Label {
    /// Random. It tells two restores with the same options apart.
    pub nonce: u64,
    /// See [`options`].
    pub options: u64,
    /// The first digits of the archive's id. This and the next two are 0 without an archive.
    pub archive: u64,
    pub chain: u64,
    pub round: u64,
    /// The batches of later rounds up to this time are included. 0: none.
    pub exact_ms: u64,
    /// A hash of the positions that survivors supply.
    pub survivors: u64,
}

impl Label {
    /// `None` if `text` is not the label of a restore.
    pub fn parse(text: &str) -> Option<Self> {
        let fields = text.strip_prefix(KIND)?.split(' ').skip(1);
        let mut values = fields.map(|field| Some(field.split_once('=')?.1));
        let mut next = |radix| u64::from_str_radix(values.next()??, radix).ok();
        let label = Self {
            nonce: next(16)?,
            options: next(16)?,
            archive: next(16)?,
            chain: next(10)?,
            round: next(10)?,
            exact_ms: next(10)?,
            survivors: next(16)?,
        };
        (label.to_string() == text).then_some(label)
    }

    /// The incarnation of the copy with this name. A finished log has no label, and is recognised by it.
    pub fn incarnation(&self, name: &str) -> u64 {
        let hash = hash([&self.nonce.to_be_bytes()[..], name.as_bytes()]);
        FIRST_INCARNATION + hash % FIRST_INCARNATION
    }
}

impl fmt::Display for Label {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { nonce, options, archive, chain, round, exact_ms, survivors } = self;
        write!(
            f,
            "{KIND} nonce={nonce:016x} options={options:016x} archive={archive:016x} \
             chain={chain} round={round} exact={exact_ms} survivors={survivors:016x}"
        )
    }
}

/// A hash of the options that decide what is written. It omits where the sources are: they may move.
pub(super) fn options(args: &RestoreArgs) -> u64 {
    // Stored labels cover `--exact`, and the same command has to continue their restores.
    let flags = [args.exact, args.all_history, args.resume_retention, args.survivors.is_empty()];
    let flags = flags.map(u8::from);
    let round = args.round.map(|it| format!("round {}:{}", it.chain.unwrap_or(0), it.round));
    let at = args.at.as_ref().map(|at| at.text.clone()).or(round).unwrap_or_default();
    let mut patterns: Vec<&[u8]> = args.logs.iter().map(String::as_bytes).collect();
    let group = args.group.map(|group| format!("group {group}"));
    patterns.extend(group.as_ref().map(String::as_bytes));
    patterns.sort_unstable();
    patterns.dedup();
    hash([&flags[..], at.as_bytes(), args.prefix().as_bytes()].into_iter().chain(patterns))
}

/// [`Label::archive`] for the archive with this id.
pub(super) fn archive(id: &str) -> u64 {
    let digits = id.get(..16).and_then(|digits| u64::from_str_radix(digits, 16).ok());
    digits.unwrap_or_else(|| hash([id]))
}

/// The same in every release, which may continue another's restore.
pub(super) fn hash(parts: impl IntoIterator<Item = impl AsRef<[u8]>>) -> u64 {
    let mut hasher = Sha256::new();
    for part in parts {
        hasher.update((part.as_ref().len() as u64).to_be_bytes());
        hasher.update(part);
    }
    let hash: [u8; 32] = hasher.finalize().into();
    u64::from_be_bytes(std::array::from_fn(|i| hash[i]))
}

#[cfg(test)]
mod tests {
    use rand::{Rng, SeedableRng, rngs::StdRng};

    use super::*;

    fn any(random: &mut StdRng) -> Label {
        let mut number = || [0, 7, random.random(), u64::MAX][random.random_range(0..4)];
        Label {
            nonce: number(),
            options: number(),
            archive: number(),
            chain: number(),
            round: number(),
            exact_ms: number(),
            survivors: number(),
        }
    }

    #[test]
    fn a_label_fits_and_is_read_back_and_a_changed_one_is_never_mistaken_for_it() {
        let mut random = StdRng::seed_from_u64(31);
        for _ in 0..2000 {
            let label = any(&mut random);
            let text = label.to_string();
            assert!(text.len() <= 255, "{text}");
            assert_eq!(Label::parse(&text), Some(label));

            let at = random.random_range(0..text.len());
            let other = ["", " ", "=", "+", "0", "F", "é", "99"][random.random_range(0..8)];
            let changed = format!("{}{other}{}", &text[..at], &text[at + 1..]);
            for changed in [changed.as_str(), &text[..at], format!("{text} x=1").as_str()] {
                assert!(changed == text || Label::parse(changed) != Some(label), "{changed}");
            }
        }
    }

    #[test]
    fn incarnations_are_in_range_and_depend_on_the_nonce_and_the_name() {
        let of = |nonce, name| Label { nonce, ..Label::default() }.incarnation(name);
        let mut all = vec![of(1, "a"), of(1, "b"), of(2, "a"), of(2, "b")];
        assert!(all.iter().all(|incarnation| (1 << 52..1 << 53).contains(incarnation)));
        all.sort_unstable();
        all.dedup();
        assert_eq!(all.len(), 4);
    }

    #[test]
    fn only_options_that_change_the_result_make_another_restore() {
        let of = |line: &str| options(&RestoreArgs::parsed(line).unwrap());
        let line = "--from a --at 1m --logs x --logs y";
        assert_eq!(of(line), of("--from moved --logs y --logs x --at 1m --yes --dry-run"));
        for more in ["--all-history", "--resume-retention", "--prefix p", "--logs z"] {
            assert_ne!(of(line), of(&format!("{line} {more}")), "{more}");
        }
        assert_ne!(of(line), of(&line.replace("1m", "2m")));
    }
}
