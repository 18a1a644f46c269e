//! Faults besides the crashes and pauses of single nodes: those of links, disks, clocks, routers and regions. Each
//! layer draws its faults from a seed, one after the other. Pure.

use std::time::Duration;

use meridian_env::Rng;
use meridian_types::NodeId;

use crate::cluster::{HostFault, StoredFile};
use crate::report::Target;
use crate::scenarios::shape::{LayerKind, Shape};

const YEAR_NANOS: i64 = 365 * 86_400 * 1_000_000_000;
const FLAPPING: &str = "flapping link";
const STORM: &str = "restart storm";

/// Faults that begin and end together, and count as one.
#[derive(Clone, Debug)]
pub(super) struct NamedFault {
    /// Name under which the summary of a run counts it.
    pub(super) kind: &'static str,
    pub(super) parts: Vec<HostFault>,
}

impl NamedFault {
    fn new(kind: &'static str, fault: HostFault) -> Self {
        Self { kind, parts: vec![fault] }
    }

    /// Cuts some hosts off from others, or with `one_way` only their messages to the others.
    fn cut(from: Vec<String>, to: &[String], one_way: bool) -> Self {
        let part = if one_way { HostFault::Mute } else { HostFault::Partition };
        let parts = from.into_iter().map(|host| part(host, to.to_vec())).collect();
        Self { kind: if one_way { "one-way partition" } else { "partition" }, parts }
    }

    /// Returns each host and link that it hits.
    pub(super) fn targets(&self) -> Vec<Target> {
        let mut targets = Vec::new();
        for part in &self.parts {
            let one_way = matches!(part, HostFault::Mute(..));
            targets.extend(part.links().map(|(from, to)| Target::Link { from: from.into(), to: to.into(), one_way }));
            targets.extend(part.hosts().iter().cloned().map(Target::Node));
        }
        targets
    }

    /// Returns more about it; may be empty.
    pub(super) fn detail(&self) -> String {
        match &self.parts[0] {
            HostFault::SlowLinks(.., latency) => format!("up to {} ms", latency.as_millis()),
            HostFault::FullDisk(_, bytes) => format!("{bytes} bytes left"),
            HostFault::SlowDisk(_, wait) => format!("{} ms a write", wait.as_millis()),
            HostFault::WrongClock(_, ahead) => format!("{:+.1} s", *ahead as f64 / 1e9),
            HostFault::DriftingClock(_, a_second) => format!("{:+.3} s a second", *a_second as f64 / 1e9),
            HostFault::BitRot(_, StoredFile::Manifest, ..) => "of the manifest".to_owned(),
            _ => String::new(),
        }
    }
}

/// A fault that is drawn before it begins.
#[derive(Clone, Debug)]
pub(super) enum PlannedFault {
    Fixed(NamedFault),
    /// The node that leads most by then, and this router, are cut off from all others.
    LeaderCutOff(String),
}

impl PlannedFault {
    pub(super) fn resolve(self, leader: NodeId, shape: &Shape) -> NamedFault {
        match self {
            Self::Fixed(fault) => fault,
            Self::LeaderCutOff(router) => {
                let (from, to): (_, Vec<_>) =
                    shape.servers().partition(|host| *host == leader.to_string() || *host == router);
                NamedFault::cut(from, &to, false)
            }
        }
    }
}

/// Endless list of the faults of one layer. Each item has the time to wait, the fault, and its length.
#[derive(Debug)]
pub(super) struct Layer {
    kind: LayerKind,
    shape: Shape,
    rng: Rng,
    /// Fault that comes again and again, and how often it still does.
    burst: Option<(NamedFault, u64)>,
    /// The only node whose files are damaged, so that a majority of every shard stays whole.
    rotten: String,
}

impl Layer {
    pub(super) fn new(kind: LayerKind, shape: &Shape, rng: &Rng) -> Self {
        let rotten = NodeId(rng.child(LayerKind::Rot.name()).below(shape.nodes.into()) as u32 + 1).to_string();
        let rng = rng.child(kind.name());
        if LayerKind::FIRST.contains(&kind) {
            // Without this draw, the kept seeds would have other faults.
            rng.u64();
        }
        Self { kind, shape: shape.clone(), rng, burst: None, rotten }
    }

    fn ms(&self, from: u64, to: u64) -> Duration {
        Duration::from_millis(from + self.rng.below(to - from))
    }

    fn node(&self) -> String {
        NodeId(self.rng.below(self.shape.nodes.into()) as u32 + 1).to_string()
    }

    fn router(&self) -> String {
        format!("r{}", self.rng.below(self.shape.routers.into()) + 1)
    }

    /// Draws a node, and a list of one other host.
    fn link(&self) -> (String, Vec<String>) {
        let from = self.node();
        let others: Vec<String> = self.shape.servers().filter(|host| *host != from).collect();
        (from, vec![others[self.rng.below(others.len() as u64) as usize].clone()])
    }

    fn draw(&self) -> PlannedFault {
        PlannedFault::Fixed(match self.kind {
            LayerKind::Network => return self.network(),
            LayerKind::Disk => self.disk(),
            LayerKind::Clock => {
                let (host, ahead) = self.clock_error();
                NamedFault::new("wrong clock", HostFault::WrongClock(host, ahead))
            }
            LayerKind::Drift => {
                let (host, ahead) = self.clock_error();
                // Up to a minute each second.
                NamedFault::new("drifting clock", HostFault::DriftingClock(host, ahead / 120))
            }
            LayerKind::FarClock => {
                // The simulation begins in 2026, so the first one is in 1970.
                let years = [-56, -10, -1, 1, 1, 10, 100][self.rng.below(7) as usize];
                NamedFault::new("clock wrong by years", HostFault::WrongClock(self.clock_error().0, years * YEAR_NANOS))
            }
            LayerKind::Routers => NamedFault::new("crash", HostFault::PowerLoss(vec![self.router()])),
            LayerKind::Rot => self.bit_rot(StoredFile::Block),
            LayerKind::Regions => self.region(),
            LayerKind::Files if self.rng.chance(0.5) => {
                NamedFault::new("misdirected write", HostFault::MisdirectedWrite(self.rotten.clone()))
            }
            LayerKind::Files => self.bit_rot(StoredFile::Manifest),
            LayerKind::Storms => NamedFault::new(STORM, HostFault::PowerLoss(vec![self.node()])),
        })
    }

    fn network(&self) -> PlannedFault {
        let one_way = self.rng.chance(0.35);
        PlannedFault::Fixed(match self.rng.below(7) {
            // The busiest leader, with a router through which clients still reach it: it must not answer them.
            0 | 1 => return PlannedFault::LeaderCutOff(self.router()),
            // One node alone, or with some of the others.
            2 => {
                let alone = self.node();
                self.sides(|host| *host == alone || self.rng.chance(0.25), one_way)
            }
            3 => self.one_link(one_way),
            4 => {
                let (from, to) = self.link();
                NamedFault::new("lossy link", HostFault::LossyLinks(from, to))
            }
            5 => NamedFault { kind: FLAPPING, ..self.one_link(false) },
            _ => {
                let (from, to) = self.link();
                NamedFault::new("slow link", HostFault::SlowLinks(from, to, self.ms(40, 250)))
            }
        })
    }

    /// Cuts the hosts for which `with` is true off from the others. If there are no others, cuts one link instead.
    fn sides(&self, with: impl Fn(&String) -> bool, one_way: bool) -> NamedFault {
        let (from, to): (Vec<_>, Vec<_>) = self.shape.servers().partition(with);
        if to.is_empty() { self.one_link(one_way) } else { NamedFault::cut(from, &to, one_way) }
    }

    /// Cuts a single link. Its two ends still reach each other through other hosts.
    fn one_link(&self, one_way: bool) -> NamedFault {
        let (from, to) = self.link();
        NamedFault::cut(vec![from], &to, one_way)
    }

    /// Draws a fault of a region: it loses its power, or its links to the others.
    fn region(&self) -> NamedFault {
        let region = self.rng.below(self.shape.regions.into()) as u32;
        let is_there = |number: u32| self.shape.region(number) == region;
        if self.rng.chance(0.5) {
            let nodes = self.shape.nodes().filter(|node| is_there(node.0)).map(|node| node.to_string());
            return NamedFault::new("region crash", HostFault::PowerLoss(nodes.collect()));
        }
        self.sides(|host| host[1..].parse().is_ok_and(is_there), self.rng.chance(0.35))
    }

    fn disk(&self) -> NamedFault {
        match self.rng.below(3) {
            0 => NamedFault::new("failing sync", HostFault::FailingSync(self.node())),
            1 => NamedFault::new("disk full", HostFault::FullDisk(self.node(), self.rng.below(96 << 10))),
            _ => NamedFault::new("slow disk", HostFault::SlowDisk(self.node(), self.ms(5, 400))),
        }
    }

    fn bit_rot(&self, file: StoredFile) -> NamedFault {
        NamedFault::new("bit rot", HostFault::BitRot(self.rotten.clone(), file, self.rng.u64(), self.rng.u64()))
    }

    /// Draws a host, and up to two hours by which its clock is ahead or behind.
    fn clock_error(&self) -> (String, i64) {
        let host = if self.rng.chance(0.75) { self.node() } else { self.router() };
        let seconds = [1, 20, 300, 7_200][self.rng.below(4) as usize];
        let nanos = (1 + self.rng.below(seconds * 1_000_000_000)).cast_signed();
        (host, if self.rng.chance(0.5) { nanos } else { -nanos })
    }
}

impl Iterator for Layer {
    type Item = (Duration, PlannedFault, Duration);

    fn next(&mut self) -> Option<Self::Item> {
        if let Some((fault, left)) = self.burst.take() {
            self.burst = (left > 1).then(|| (fault.clone(), left - 1));
            return Some((self.ms(20, 300), PlannedFault::Fixed(fault), self.ms(20, 300)));
        }
        let (wait, planned) = (self.ms(300, 4_000), self.draw());
        let lasts = match &planned {
            // Long enough for the others to elect a leader, and to write rows that the old one does not know.
            PlannedFault::LeaderCutOff(_) => self.ms(1_500, 5_000),
            PlannedFault::Fixed(fault) if [FLAPPING, STORM].contains(&fault.kind) => {
                self.burst = Some((fault.clone(), 2 + self.rng.below(6)));
                self.ms(20, 300)
            }
            PlannedFault::Fixed(fault) => match fault.parts[0] {
                HostFault::FailingSync(_) | HostFault::PowerLoss(_) | HostFault::BitRot(..) => self.ms(100, 1_500),
                _ => self.ms(200, 5_000),
            },
        };
        Some((wait, planned, lasts))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_comes_and_no_side_of_a_cut_is_empty() {
        let mut kinds = std::collections::BTreeSet::new();
        for seed in 0..30 {
            let rng = Rng::from_seed(seed);
            let shape = Shape::draw_plain(&rng);
            for kind in LayerKind::all() {
                for (_, planned, lasts) in Layer::new(kind, &shape, &rng).take(40) {
                    assert!(lasts < Duration::from_secs(6));
                    let fault = planned.resolve(NodeId(1), &shape);
                    assert!(!fault.targets().is_empty(), "{fault:?}");
                    kinds.insert(fault.kind);
                }
            }
        }
        assert_eq!(kinds.len(), 16, "{kinds:?}");
    }
}
