//! Schedule of faults for real processes: which nodes are hit, how and when. Drawn from a seed, with each kind once in
//! every round. Pure.

use std::time::Duration;

use meridian_env::Rng;

use crate::faults::{Deck, Victim};

/// Kind of fault that a trial may have.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Kind {
    /// Kills a process with SIGKILL, and starts it again on the same directory.
    Kill,
    /// Stops a process with SIGSTOP, and continues it with SIGCONT.
    Pause,
    /// Loses packets from some or all nodes, in one direction or both, or at random.
    Partition,
    /// Delays packets.
    Delay,
    /// Loses all unsynced data, on one node or on all at once.
    PowerCut,
    /// Fills a disk.
    FullDisk,
    /// Lets a disk accept writes, and fail to sync them.
    FailingSync,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Self; 7] =
        [Self::Kill, Self::Pause, Self::Partition, Self::Delay, Self::PowerCut, Self::FullDisk, Self::FailingSync];

    /// Returns the name of the kind.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Pause => "pause",
            Self::Partition => "partition",
            Self::Delay => "delay",
            Self::PowerCut => "powercut",
            Self::FullDisk => "enospc",
            Self::FailingSync => "fsync-error",
        }
    }

    /// Returns the kind with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }

    /// True if the fault needs namespaces and file systems of the trial's own, which need privileges.
    pub fn needs_privileges(self) -> bool {
        !matches!(self, Self::Kill | Self::Pause)
    }
}

/// Packets that a network fault drops. It hits one node; the other nodes are its peers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NetworkCut {
    /// All packets between the node and its peers. Routers still reach every node.
    Apart,
    /// All packets to and from the node.
    Alone,
    /// All packets from its peers to the node.
    Deaf,
    /// All packets from the node to its peers.
    Mute,
    /// All packets between the node and the next one. Both still reach the third.
    Bridge,
    /// One packet in five that is sent to the node.
    Lossy,
}

/// Blocks of a disk whose sync fails.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FailingBlocks {
    /// Those that are written for the first time, as by a flush.
    New,
    /// Also those that hold only zeros, as the preallocated part of the log does.
    NewAndZeroed,
}

/// A fault with its target.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FaultAction {
    Kill(Victim),
    Pause(Victim),
    Cut(NetworkCut, Victim),
    /// Delays all packets to and from the target by this many milliseconds.
    Delay(u64, Victim),
    PowerCut(Victim),
    FillDisk(Victim),
    FailSyncs(FailingBlocks, Victim),
}

impl FaultAction {
    pub(crate) fn victim(self) -> Victim {
        match self {
            Self::Kill(who)
            | Self::Pause(who)
            | Self::Cut(_, who)
            | Self::Delay(_, who)
            | Self::PowerCut(who)
            | Self::FillDisk(who)
            | Self::FailSyncs(_, who) => who,
        }
    }

    /// Returns the name under which the fault is counted.
    pub(crate) fn name(self) -> String {
        match self {
            Self::Kill(Victim::All) => "kill of all".to_owned(),
            Self::PowerCut(Victim::All) => "power cut of all".to_owned(),
            Self::Kill(_) => "kill".to_owned(),
            Self::Pause(_) => "pause".to_owned(),
            Self::Cut(cut, _) => format!("{cut:?} network").to_lowercase(),
            Self::Delay(ms, _) => format!("link {ms} ms late"),
            Self::PowerCut(_) => "power cut".to_owned(),
            Self::FillDisk(_) => "full disk".to_owned(),
            Self::FailSyncs(..) => "failing sync".to_owned(),
        }
    }
}

/// One fault, the time to wait before it, and its duration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FaultStep {
    pub(crate) wait: Duration,
    pub(crate) action: FaultAction,
    pub(crate) lasts: Duration,
}

/// Target that a fault draws.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Target {
    Node,
    Leader,
    All,
}

type FaultCard = (fn(Victim) -> FaultAction, Target);

/// Endless sequence of faults.
#[derive(Debug)]
pub(crate) struct FaultPlan {
    rng: Rng,
    nodes: u64,
    deck: Deck<FaultCard>,
}

impl FaultPlan {
    /// Makes a schedule with faults of these kinds for `nodes` nodes. Faults of leaders and of all nodes come first, so
    /// that even a short run has them. After that, every fault comes once in each round, in random order.
    pub(crate) fn new(rng: Rng, nodes: usize, kinds: &[Kind]) -> Self {
        let (others, first) =
            kinds.iter().flat_map(|kind| cards(*kind)).partition(|(_, target)| *target == Target::Node);
        Self { deck: Deck::new(&rng, others, first), nodes: nodes as u64, rng }
    }

    fn ms(&self, from: u64, to: u64) -> Duration {
        Duration::from_millis(from + self.rng.below(to - from))
    }
}

impl Iterator for FaultPlan {
    type Item = FaultStep;

    fn next(&mut self) -> Option<FaultStep> {
        let wait = self.ms(500, 2_500);
        let node = Victim::Node(self.rng.below(self.nodes) as usize);
        let (action, target) = self.deck.draw(&self.rng);
        let action = action(match target {
            Target::Node => node,
            Target::Leader => Victim::Leader,
            Target::All => Victim::All,
        });
        let lasts = match action {
            FaultAction::Kill(_) | FaultAction::PowerCut(_) => self.ms(100, 1_500),
            FaultAction::Pause(_) => self.ms(200, 3_000),
            FaultAction::Cut(..) | FaultAction::Delay(..) => self.ms(500, 4_000),
            // Long enough that rows which cannot be flushed fill the log or the memory.
            FaultAction::FillDisk(_) => self.ms(5_000, 25_000),
            FaultAction::FailSyncs(..) => self.ms(3_000, 5_000),
        };
        Some(FaultStep { wait, action, lasts })
    }
}

fn cards(kind: Kind) -> Vec<FaultCard> {
    use Target::{All, Leader, Node};
    match kind {
        Kind::Kill => vec![(FaultAction::Kill, Node), (FaultAction::Kill, Leader), (FaultAction::Kill, All)],
        Kind::Pause => vec![(FaultAction::Pause, Node), (FaultAction::Pause, Leader)],
        Kind::Partition => vec![
            (|who| FaultAction::Cut(NetworkCut::Apart, who), Leader),
            (|who| FaultAction::Cut(NetworkCut::Alone, who), Leader),
            (|who| FaultAction::Cut(NetworkCut::Deaf, who), Leader),
            (|who| FaultAction::Cut(NetworkCut::Mute, who), Leader),
            (|who| FaultAction::Cut(NetworkCut::Apart, who), Node),
            (|who| FaultAction::Cut(NetworkCut::Bridge, who), Node),
            (|who| FaultAction::Cut(NetworkCut::Lossy, who), Node),
        ],
        // Delays as to another continent, as over a satellite, and of a faulty network. The last is longer than an
        // election timeout.
        Kind::Delay => vec![
            (|who| FaultAction::Delay(50, who), Leader),
            (|who| FaultAction::Delay(250, who), Leader),
            (|who| FaultAction::Delay(1_000, who), Leader),
            (|who| FaultAction::Delay(250, who), Node),
        ],
        Kind::PowerCut => {
            vec![(FaultAction::PowerCut, Node), (FaultAction::PowerCut, Leader), (FaultAction::PowerCut, All)]
        }
        Kind::FullDisk => {
            vec![(FaultAction::FillDisk, Node), (FaultAction::FillDisk, Leader), (FaultAction::FillDisk, All)]
        }
        Kind::FailingSync => vec![
            (|who| FaultAction::FailSyncs(FailingBlocks::New, who), Node),
            (|who| FaultAction::FailSyncs(FailingBlocks::New, who), Leader),
            (|who| FaultAction::FailSyncs(FailingBlocks::NewAndZeroed, who), Node),
            (|who| FaultAction::FailSyncs(FailingBlocks::NewAndZeroed, who), Leader),
        ],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_run_hits_leaders_and_all_and_every_round_has_each_card() {
        for seed in 0..20 {
            let plan = |kinds: &[Kind]| FaultPlan::new(Rng::from_seed(seed), 3, kinds);
            let steps: Vec<_> = plan(&[Kind::Kill, Kind::Pause]).take(10).collect();
            for round in steps.chunks(5) {
                assert_eq!(round.iter().filter(|step| matches!(step.action, FaultAction::Pause(_))).count(), 2);
                assert!(round.iter().any(|step| step.action == FaultAction::Kill(Victim::All)), "{round:?}");
            }
            assert!(
                steps[..3].iter().all(|step| !matches!(step.action, FaultAction::Kill(Victim::Node(_)))),
                "{steps:?}"
            );
            assert_eq!(steps, plan(&[Kind::Kill, Kind::Pause]).take(10).collect::<Vec<_>>());
            let all = Kind::ALL.iter().map(|kind| cards(*kind).len()).sum();
            let round: Vec<_> = plan(&Kind::ALL).take(all).collect();
            for cut in [
                NetworkCut::Apart,
                NetworkCut::Alone,
                NetworkCut::Deaf,
                NetworkCut::Mute,
                NetworkCut::Bridge,
                NetworkCut::Lossy,
            ] {
                assert!(
                    round.iter().any(|step| matches!(step.action, FaultAction::Cut(drawn, _) if drawn == cut)),
                    "{cut:?}"
                );
            }
        }
    }

    #[test]
    fn kinds_are_known_by_their_names() {
        assert!(Kind::ALL.into_iter().all(|kind| Kind::named(kind.name()) == Some(kind)));
        assert_eq!(Kind::named("flood"), None);
    }
}
