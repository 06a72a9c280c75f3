//! Which kinds of faults come together in a run.

use std::collections::BTreeSet;

use quorate_jepsen_core::seed::Seed;

/// The names of what [`super::draw_fault`] draws, by number.
pub(super) const KINDS: [&str; 23] = [
    "kill",
    "power-loss",
    "power-loss-all",
    "crash-point",
    "pause",
    "isolate",
    "split",
    "one-way",
    "reply-loss",
    "bad-network",
    "slow-link",
    "slow-disk",
    "drift",
    "wall-clock",
    "transfer",
    "read-flips",
    "death-after-vote",
    "bridge",
    "snapshot",
    "add-node",
    "remove-node",
    "lose-disk",
    "remove-after-loss",
];

/// Which kinds of faults a run has. With all kinds at once, they hide each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Theme {
    /// Some of all kinds.
    Mixed,
    /// Loss of power, kills, deaths at crash points, slow disks.
    Power,
    /// Partitions of all forms.
    Partition,
    /// Disturbed elections.
    Vote,
    /// Paused processes, wrong clocks.
    Time,
    /// Late, lost and doubled messages, lost replies.
    Network,
    /// Snapshots, purges, and nodes that missed some entries.
    Snapshot,
    /// Flipped bits in what is read.
    Flips,
    /// Changes of members, with crashes, partitions and changes of leader meanwhile.
    Members,
    /// Groups are split, with the faults of a mixed run and more at the steps of each split.
    Splits,
    /// Five to nine nodes with placement: the same, with moves and lost zones.
    Placement,
    /// The disks of one, two or all nodes hang for most of the run.
    HungDisks,
    /// Resets and refusals that must cause no election, and then a kill that must cause one at once.
    FlakyLinks,
    /// Some links of one node are cut or slow for the whole run, and the majority has to serve.
    HalfAlive,
    /// Three chained sites, with one of the next four themes.
    Sites,
    /// Faults within and between sites, and of runners. The next three have these, too.
    Mirror,
    /// Planned switches, some of them interrupted.
    Switch,
    /// A forced promotion and the rejoin, and sometimes a switch back.
    Promotion,
    /// An outbox that is offline for two days.
    Offline,
}

impl Theme {
    /// All of them, with their names.
    pub const ALL: &[(&'static str, Self)] = &[
        ("mixed", Self::Mixed),
        ("power", Self::Power),
        ("partition", Self::Partition),
        ("vote", Self::Vote),
        ("time", Self::Time),
        ("network", Self::Network),
        ("snapshot", Self::Snapshot),
        ("flips", Self::Flips),
        ("members", Self::Members),
        ("splits", Self::Splits),
        ("placement", Self::Placement),
        ("hung-disks", Self::HungDisks),
        ("flaky-links", Self::FlakyLinks),
        ("half-alive", Self::HalfAlive),
        ("sites", Self::Sites),
        ("mirror", Self::Mirror),
        ("switch", Self::Switch),
        ("promotion", Self::Promotion),
        ("offline", Self::Offline),
    ];

    /// Whether its runs have three sites. Such a theme is never drawn for a run without a theme.
    #[must_use]
    pub fn has_sites(self) -> bool {
        self >= Self::Sites
    }

    /// The theme that [`Self::Sites`] stands for with this seed; any other theme itself.
    #[must_use]
    pub fn resolve(self, seed: &Seed) -> Self {
        use Theme::{Mirror, Offline, Promotion, Switch};
        let all = [Mirror, Switch, Switch, Promotion, Promotion, Offline];
        if self == Self::Sites { *seed.fork("sites").pick(&all) } else { self }
    }

    pub(super) fn draw(seed: &mut Seed) -> Self {
        // Half of the runs are mixed.
        let one_site: Vec<_> =
            Self::ALL.iter().filter(|(_, theme)| *theme < Self::Splits).collect();
        if seed.one_in(2) { Self::Mixed } else { seed.pick(&one_site).1 }
    }

    /// The names of all faults that runs of this theme can have.
    #[must_use]
    pub fn faults(self) -> BTreeSet<&'static str> {
        let kinds = self.kinds();
        let mut names: BTreeSet<_> = kinds.iter().map(|kind| KINDS[*kind]).collect();
        names.extend((self == Self::HungDisks).then_some("hung-disk"));
        if self == Self::FlakyLinks {
            names.extend(["refusals", "resets"]);
        }
        names.extend(self.is_mixed().then_some("refusals"));
        if names.contains("death-after-vote") {
            names.extend(["bridge", "slow-link", "kill"]);
        }
        names
    }

    /// Whether its runs draw from all kinds of faults.
    pub(super) fn is_mixed(self) -> bool {
        matches!(self, Self::Mixed | Self::Splits | Self::Placement)
    }

    /// The kinds of one run: a third of all kinds in a mixed one.
    pub(super) fn draw_kinds(self, seed: &mut Seed) -> Vec<usize> {
        let all = self.kinds();
        if !self.is_mixed() {
            return all;
        }
        let some: Vec<usize> = all.iter().copied().filter(|_| seed.one_in(3)).collect();
        if some.is_empty() { all } else { some }
    }

    /// Places in [`KINDS`].
    fn kinds(self) -> Vec<usize> {
        match self {
            Self::Mixed | Self::Splits | Self::Placement => (0..KINDS.len()).collect(),
            Self::Power => vec![0, 1, 2, 2, 3, 11],
            Self::Partition => vec![5, 5, 6, 7, 17],
            Self::HungDisks => vec![1],
            Self::FlakyLinks => vec![0],
            Self::HalfAlive => vec![5, 7, 10, 17],
            Self::Vote => vec![16],
            Self::Time => vec![4, 4, 12, 13],
            Self::Network => vec![7, 8, 9, 10],
            Self::Snapshot => vec![0, 3, 5, 14, 18, 18],
            Self::Flips => vec![15, 18, 0],
            Self::Members => {
                vec![19, 19, 20, 20, 20, 21, 21, 22, 22, 0, 2, 3, 4, 5, 6, 9, 14, 18]
            }
            Self::Sites | Self::Mirror | Self::Switch | Self::Promotion | Self::Offline => {
                vec![0, 1, 3, 4, 5, 7, 8, 9, 10, 12, 13, 18]
            }
        }
    }
}
