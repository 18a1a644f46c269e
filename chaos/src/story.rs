//! Plays a story: executes its statements on a simulated cluster, one after the other, and checks what they expect.
//!
//! A client inside the simulation executes the statements. It waits and sends requests as people do. Actions on
//! machines are queued in a `ClusterHandle`, and executed between two steps of the simulation. Nothing is drawn at
//! random here: the seed only decides what happens in the world.

mod condition; // conditions that can be seen from outside
mod operator; // requests of operators
mod people; // clients, their requests and the answers to them
mod request; // changes and queries as they are sent
mod sight; // leaders and metrics, as seen from outside
mod strike; // faults of one host
mod told; // checks rows against the answers to clients

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use meridian_env::Env;
use meridian_proto::v1;
use meridian_trial::{TrialError, wait_settled};
use meridian_types::{ClusterVersion, NodeId};

use crate::cluster::{ClusterHandle, HaltPolicy, HostFault, SimCluster, cities};
use crate::scenarios::formation;
use crate::scenarios::shape::{HEAL_MAX, Mixed, Shape, older_release};
use crate::script::{
    self, Action, Cluster, Far, List, Node, Nodes, Numbered, Outcome, Process, Processes, Script, Span, Step, Within,
};
use crate::{HARNESS, exit_code, sweep, trace};
use people::StoryClients;
use sight::ClusterObserver;
use strike::strike;

/// Host of the client that plays a story.
const PEOPLE: &str = "people";
/// The seed of a story that names none.
const SEED: u64 = 1;
/// Longest simulated time of a story.
const STORY_MAX: Duration = Duration::from_secs(1_800);
/// Interval between two looks at the cluster.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// Time within which a node updates what it says of its memory.
const MEMORY_LOOK: Duration = Duration::from_secs(1);
/// Time for which a story drains a node.
const DRAIN: Duration = Duration::from_secs(3_600);

/// Reason why a story does not come to its end.
#[derive(Debug)]
enum StoryError {
    /// The cluster did not do what was expected.
    Broken(TrialError),
    /// The story asks for what cannot be done.
    Story(String),
}

impl From<TrialError> for StoryError {
    fn from(broken: TrialError) -> Self {
        Self::Broken(broken)
    }
}

/// The statement that failed, if one is to blame, and why.
type FailedStatement = Box<(Option<Step>, StoryError)>;

/// Result of a story.
struct StoryResult {
    outcome: Result<(), FailedStatement>,
    simulated: Duration,
}

/// Plays the story in a file, prints the result, and returns the exit code.
pub(crate) fn run(file: &Path, seed: Option<u64>) -> io::Result<u8> {
    #[expect(clippy::disallowed_methods, reason = "the story is read outside the world")]
    let text = std::fs::read_to_string(file)
        .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", file.display())))?;
    let name = file.display();
    let script = match script::parse(&text) {
        Ok(script) => script,
        Err(mistakes) => {
            mistakes.iter().for_each(|mistake| trace::tell(&format!("{name}: {mistake}")));
            return Ok(HARNESS);
        }
    };
    let seed = seed.or(script.seed).unwrap_or(SEED);
    let StoryResult { outcome, simulated } = play(&script, seed);
    let Err(blamed) = outcome else {
        let seconds = simulated.as_secs_f64();
        trace::tell(&format!("{name} holds after {seconds:.1} simulated s: {}", script.title));
        return Ok(0);
    };
    let (step, failed) = *blamed;
    let at = step.map_or(format!("{name}"), |step| format!("{name}:{}: {}", step.line, step.text));
    let (why, code) = match failed {
        StoryError::Broken(broken) => (broken.to_string(), exit_code(&broken)),
        StoryError::Story(why) => (format!("the story: {why}"), HARNESS),
    };
    let again = format!("cargo run -p meridian-chaos -- script --seed {seed} --trace - {name}");
    trace::tell(&format!("{at}\n{why}\nagain: {again}"));
    Ok(code)
}

/// Plays several stories, each in a process of its own, `jobs` at a time. Returns the exit code of the worst one.
pub(crate) fn run_each(files: Vec<PathBuf>, seed: Option<u64>, jobs: u16) -> io::Result<u8> {
    let (program, count) = (std::env::current_exe()?, files.len());
    let commands = files.into_iter().map(move |file| {
        let mut command = Command::new(&program);
        command.arg("script").arg(&file);
        seed.map(|seed| command.args(["--seed", &seed.to_string()]));
        (file, command)
    });
    let mut codes = Vec::new();
    for (number, (file, output)) in (1..).zip(sweep::each(commands, jobs)) {
        let output = output?;
        let text = String::from_utf8_lossy(&output.stderr);
        codes.push(sweep::code(&output));
        trace::tell(&format!("[{number}/{count}] {}", text.trim_end()));
        if output.status.code().is_none_or(|code| code > HARNESS.into()) {
            trace::tell(&format!("{}: {}", file.display(), output.status));
        }
    }
    let failed = codes.iter().filter(|code| **code != 0).count();
    let all =
        if failed == 0 { format!("all {count} stories hold") } else { format!("{failed} of {count} stories fail") };
    trace::tell(&all);
    Ok(sweep::worst(codes.into_iter()))
}

/// Plays a story with a seed.
fn play(script: &Script, seed: u64) -> StoryResult {
    let Cluster { nodes, shards, routers } = script.cluster;
    let mut shape = Shape::calm(nodes, routers, shards);
    let first_late = script
        .steps
        .iter()
        .filter_map(|step| match step.action {
            Action::BeginWithout { first } | Action::Start { node: first, .. } => Some(first.0),
            _ => None,
        })
        .min();
    shape.late = first_late.map_or(0, |first| nodes + 1 - first);
    if let Some(cities) = script.steps.iter().find_map(|step| match &step.action {
        Action::NodesAreIn { cities } => Some(&cities.0),
        _ => None,
    }) {
        shape.cities = cities.iter().map(|city| city.0).collect();
        shape.regions = shape.cities.len() as u32;
    }
    for step in &script.steps {
        if let Action::Start { node, city } = &step.action {
            shape.late_cities.insert(NodeId(node.0), city.0);
        }
    }
    shape.mixed = script.steps.iter().any(|step| step.action == Action::BeginOld {}).then_some(Mixed::Told);
    let mut machines = shape.start(seed, STORY_MAX, HaltPolicy::AllowAny);
    let (script, older) = (script.clone(), older_release(seed));
    let played = machines.play(PEOPLE, async move |host, handle| tell(host.env(), &script, shape, older, handle).await);
    let outcome = played.unwrap_or_else(|broken| Err(Box::new((None, broken.into()))));
    StoryResult { outcome, simulated: machines.elapsed() }
}

async fn tell(
    env: Env,
    script: &Script,
    shape: Shape,
    older: ClusterVersion,
    machines: ClusterHandle,
) -> Result<(), FailedStatement> {
    let begun = StoryRunner::begin(env, script, shape, older, machines).await;
    let mut teller = begun.map_err(|failed| Box::new((None, failed)))?;
    for step in &script.steps {
        tracing::info!(line = step.line, text = step.text, "the story");
        teller.step(&step.action).await.map_err(|failed| Box::new((Some(step.clone()), failed)))?;
    }
    Ok(())
}

/// Executes the statements of a story.
struct StoryRunner {
    env: Env,
    machines: ClusterHandle,
    /// The release that the story calls the one before.
    older: ClusterVersion,
    people: StoryClients,
    sight: ClusterObserver,
    /// Hosts that are paused.
    paused: BTreeSet<String>,
    /// Hosts whose nodes were to leave. With an empty disk they become new nodes.
    removed: BTreeSet<String>,
    /// Number of copies that each shard should have.
    copies: usize,
}

impl StoryRunner {
    /// Waits until the cluster is formed and every group has a leader.
    async fn begin(
        env: Env,
        script: &Script,
        shape: Shape,
        older: ClusterVersion,
        machines: ClusterHandle,
    ) -> Result<Self, StoryError> {
        let retention = script.steps.iter().find_map(|step| match &step.action {
            Action::KeepRows { retention } => Some(retention.0),
            _ => None,
        });
        let placement = script.steps.iter().find_map(|step| match &step.action {
            Action::KeepRowsIn { placement } => cities::placement(&placement.0),
            _ => None,
        });
        let nodes = shape.addresses();
        let settled = async |span| {
            wait_settled(&env, &nodes[..shape.first_nodes() as usize], shape.copies(), env.clock.now() + span).await
        };
        // The shards of another placement may have more copies.
        if placement.is_some() {
            settled(2 * HEAL_MAX).await?;
        }
        let is_default = placement.is_none();
        let people = StoryClients::begin(&env, retention, placement).await?;
        if is_default {
            settled(HEAL_MAX).await?;
        }
        let (copies, sight) = (shape.copies(), ClusterObserver::begin(&env, shape).await);
        Ok(Self { env, machines, older, people, sight, paused: BTreeSet::new(), removed: BTreeSet::new(), copies })
    }

    async fn step(&mut self, action: &Action) -> Result<(), StoryError> {
        match action {
            // These took effect when the database and the nodes were made.
            Action::KeepRows { .. }
            | Action::KeepRowsIn { .. }
            | Action::NodesAreIn { .. }
            | Action::BeginOld {}
            | Action::BeginWithout { .. } => Ok(()),
            Action::Change { .. }
            | Action::Await { .. }
            | Action::Repeat { .. }
            | Action::KeepWriting { .. }
            | Action::Stop { .. }
            | Action::ReadEverything { .. }
            | Action::Read { .. }
            | Action::CountColumns { .. }
            | Action::Ask { .. }
            | Action::Leave { .. }
            | Action::Upgrade { .. }
            | Action::Init { .. }
            | Action::InitIfAbsent { .. } => self.people.step(action).await,
            Action::WaitUntil { condition } => self.until(condition, HEAL_MAX).await,
            Action::Expect { condition, within } => {
                let span = if let Within::Span { span } = within { span.0 } else { Duration::ZERO };
                self.until(condition, span).await
            }
            Action::Wait { span: Span(span) } => {
                self.env.clock.sleep(*span).await;
                Ok(())
            }
            Action::Flush { of } => self.flush(of).await,
            Action::Hand { shard, to } => self.hand_over(*shard, to).await,
            Action::Drain { node } => self.drain(node, DRAIN).await,
            Action::MoveCopy { shard, from, to } => self.move_copy(*shard, from, to).await,
            Action::Undrain { node } => self.drain(node, Duration::ZERO).await,
            Action::Remove { of, outcomes, within } => self.remove(of, v1::Departure::Leaves, (outcomes, within)).await,
            Action::Replace { node, outcomes, within } => {
                let of = Nodes::These { these: List(vec![node.clone()]) };
                self.remove(&of, v1::Departure::Lost, (outcomes, within)).await
            }
            Action::Apply { placement, outcomes, within } => {
                let placement = cities::placement(&placement.0).unwrap_or_default();
                self.people.apply(placement, outcomes, within).await
            }
            Action::WantCopies { copies, outcomes, within } => {
                let copies = u32::try_from(copies.0).unwrap_or(u32::MAX);
                let placement = v1::Placement { anywhere: copies, ..v1::Placement::default() };
                self.want(placement, outcomes, within).await
            }
            Action::WantCopiesIn { cities, outcomes, within } => {
                let lead: Vec<String> = cities.0.iter().map(|city| city.0.name()).collect();
                let voters = lead.iter().map(|region| v1::RegionVoters { region: region.clone(), voters: 1 }).collect();
                self.want(v1::Placement { voters, lead, ..v1::Placement::default() }, outcomes, within).await
            }
            Action::Keep { of } => {
                let acked = List(vec![Outcome::Acked {}]);
                let within = Within::Span { span: Span(HEAL_MAX) };
                self.remove(of, v1::Departure::Unspecified, (&acked, &within)).await
            }
            Action::Cut { .. } | Action::CutOneWay { .. } | Action::Hold { .. } | Action::LoseAnswers { .. } => {
                self.cut(action).await
            }
            Action::BeginOther { node } => self.begin_other(node).await,
            Action::Heal {} => self.heal().await,
            _ => self.hit(action).await,
        }
    }

    /// Executes a statement that acts on processes or on their machines.
    async fn hit(&mut self, action: &Action) -> Result<(), StoryError> {
        let hosts = match action {
            Action::Crash { of }
            | Action::Kill { of }
            | Action::Restart { of }
            | Action::Pause { of }
            | Action::Resume { of }
            | Action::Move { of, .. } => self.processes(of).await?,
            Action::SetClockAhead { of, .. } | Action::SetClockBehind { of, .. } | Action::SetClockRight { of } => {
                self.processes(of).await?
            }
            Action::Terminate { of }
            | Action::FillDisk { of }
            | Action::FreeDisk { of }
            | Action::Lie { of }
            | Action::Exempt { of }
            | Action::WipeDisk { of }
            | Action::DamageBlock { of }
            | Action::DamageLog { of }
            | Action::FailFsync { of }
            | Action::InstallNew { of }
            | Action::InstallOld { of }
            | Action::SlowDisk { of, .. }
            | Action::SlowLongReads { of, .. } => self.nodes(of).await?,
            Action::Start { node, .. } => vec![NodeId(node.0).to_string()],
            Action::Lose { city } => {
                let nodes = self.sight.shape.nodes_in(&city.0.name());
                if nodes.is_empty() {
                    return Err(StoryError::Story(format!("no node is in {}", city.0.name())));
                }
                nodes.iter().map(NodeId::to_string).collect()
            }
            Action::CrashAfterFsync { node } | Action::LendAddress { node } | Action::ReturnAddress { node } => {
                vec![self.node(node).await?]
            }
            other => return Err(StoryError::Story(format!("{other} is nothing that is done to processes"))),
        };
        match action {
            Action::Pause { .. } => self.paused.extend(hosts.iter().cloned()),
            Action::Resume { .. } | Action::Restart { .. } => self.paused.retain(|host| !hosts.contains(host)),
            Action::WipeDisk { .. } => self.removed.retain(|host| !hosts.contains(host)),
            _ => {}
        }
        let (action, older) = (action.clone(), self.older);
        let done =
            self.machines.act(move |machines| hosts.iter().try_for_each(|host| strike(machines, &action, host, older)));
        done.await.map_err(StoryError::Story)
    }

    async fn cut(&mut self, action: &Action) -> Result<(), StoryError> {
        let (here, there) = match action {
            Action::Cut { here, there } | Action::CutOneWay { here, there } | Action::Hold { here, there } => {
                self.sides(here, there).await?
            }
            Action::LoseAnswers { router } => (vec![router_name(*router)], vec![PEOPLE.to_owned()]),
            other => return Err(StoryError::Story(format!("{other} cuts nothing"))),
        };
        let kind = match action {
            Action::Cut { .. } => HostFault::Partition,
            Action::Hold { .. } => HostFault::Pause,
            _ => HostFault::Mute,
        };
        let faults = here.into_iter().map(move |host| kind(host, there.clone()));
        self.machines.act(move |machines| faults.for_each(|fault| machines.begin(&fault))).await;
        Ok(())
    }

    async fn sides(&mut self, here: &Processes, there: &Far) -> Result<(Vec<String>, Vec<String>), StoryError> {
        let here = self.processes(here).await?;
        let there = match there {
            Far::These { these } => self.processes(these).await?,
            Far::TheRest {} => self.sight.shape.servers().filter(|host| !here.contains(host)).collect(),
        };
        Ok((here, there))
    }

    async fn begin_other(&mut self, node: &Node) -> Result<(), StoryError> {
        let name = self.node(node).await?;
        let host = self.sight.shape.nodes().find(|host| host.to_string() == name).expect("it names a node");
        Ok(formation::begin_other(&self.env, host, self.sight.shape.shards).await?)
    }

    async fn heal(&mut self) -> Result<(), StoryError> {
        let paused = self.paused.clone();
        let heal = move |machines: &mut SimCluster| {
            machines.heal();
            paused.into_iter().for_each(|host| machines.begin(&HostFault::Pause(host, machines.servers())));
        };
        self.machines.act(heal).await;
        Ok(())
    }

    async fn flush(&mut self, of: &Nodes) -> Result<(), StoryError> {
        let hosts = self.nodes(of).await?;
        // The memory that a node reports is as old as its last update.
        self.env.clock.sleep(MEMORY_LOOK).await;
        let until = self.env.clock.now() + HEAL_MAX;
        for host in hosts {
            self.poll(until, async |teller: &mut Self| teller.sight.metric(&host, "meridian_node_row_bytes", 0).await)
                .await?;
        }
        Ok(())
    }

    async fn nodes(&mut self, nodes: &Nodes) -> Result<Vec<String>, StoryError> {
        match nodes {
            Nodes::EveryNode {} => Ok(self.sight.shape.nodes().map(|node| node.to_string()).collect()),
            Nodes::These { these } => {
                let mut hosts = Vec::new();
                for node in &these.0 {
                    hosts.push(self.node(node).await?);
                }
                Ok(hosts)
            }
        }
    }

    async fn processes(&mut self, processes: &Processes) -> Result<Vec<String>, StoryError> {
        match processes {
            Processes::EveryNode {} => self.nodes(&Nodes::EveryNode {}).await,
            Processes::These { these } => {
                let mut hosts = Vec::new();
                for process in &these.0 {
                    hosts.push(self.process(process).await?);
                }
                Ok(hosts)
            }
        }
    }

    async fn process(&mut self, process: &Process) -> Result<String, StoryError> {
        match process {
            Process::Node { node } => self.node(node).await,
            Process::Router { router } => Ok(router_name(*router)),
        }
    }

    async fn node(&mut self, node: &Node) -> Result<String, StoryError> {
        match node {
            Node::Number { number } => Ok(NodeId(number.0).to_string()),
            Node::LastCalled {} => self.sight.last_called(),
            Node::Leader { place } => {
                let group = self.people.group(place)?;
                self.sight.leader(group).await
            }
            Node::Without { place } => {
                let group = self.people.group(place)?;
                self.sight.without(group).await
            }
            Node::Follower { place } => {
                let group = self.people.group(place)?;
                self.sight.follower(group).await
            }
        }
    }
}

fn router_name(router: Numbered<'r'>) -> String {
    format!("r{}", router.0)
}
