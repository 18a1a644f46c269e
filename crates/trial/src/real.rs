//! Trials of real processes, with the same clients and checks as every trial. Meanwhile the kernel of this machine
//! kills and stops processes, drops and delays their packets, cuts the power of their disks, fills the disks, and lets
//! syncs fail.
//!
//! The faults follow from a seed, but their exact timing depends on the machine. So a failure may need several runs to
//! come again.

mod certificates; // of a cluster with TLS
mod cluster; // all processes of a cluster
mod disk; // a file system for each node
mod features; // SQL, a rule, the cold tier and restore points
mod link; // a network link that can delay packets
mod network; // a network namespace for each node
mod plan; // schedule of faults
mod process; // one process
mod tool; // commands of the machine

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use meridian_env::{Env, Rng, TaskSet};
use meridian_types::Timestamp;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

pub use self::cluster::{Cluster, ClusterSetup, NODES, Security};
use self::features::OtherFeatures;
pub use self::plan::Kind;
pub(crate) use self::plan::NetworkCut;
use self::plan::{FailingBlocks, FaultAction, FaultPlan, FaultStep};
pub use self::process::{Process, free_addresses};
pub use self::tool::in_namespaces;
use crate::faults::Victim;
use crate::file;
use crate::load::{Load, create_database};
use crate::nodes::{busiest, checksums, wait_settled};
use crate::registers::{Read, TrialError, Violation};
use crate::rows::Generator;
use crate::verify::verify;

/// Longest time until a running cluster answers and all its replicas have caught up.
pub const SETTLE_MAX: Duration = Duration::from_secs(90);
const SERIES: u32 = 40;
const ROWS_MAX: u64 = 20;
const PAUSE_MS_MAX: u64 = 30;
/// Fewest acknowledged rows with which a trial counts.
const ACKED_MIN: usize = 100;

/// Name of a failed sync after which its node ended, and of a fault during which no sync failed.
const FAILING_SYNC: &str = "failing sync";
const UNNOTICED: &str = "failing sync, unnoticed";

/// Settings of a trial.
#[derive(Clone, Debug)]
pub struct Trial {
    /// Path of the `meridian` binary.
    pub meridian: PathBuf,
    /// Kinds of faults that may happen; at least one.
    pub kinds: Vec<Kind>,
    /// Time for which clients write while faults happen.
    pub length: Duration,
    /// Source of the rows and the faults.
    pub rng: Rng,
    /// New file for the history of the trial.
    pub history: Option<PathBuf>,
    /// True if all connections have TLS, and authentication is on.
    pub has_tls: bool,
    /// True if the trial ends with a backup, and with the same checks of a cluster that is restored from it.
    pub restores: bool,
    /// True if SQL, a rule, the cold tier and a follower run too. A restore then goes back to the time before a drop,
    /// and the drop is undone.
    pub has_all_features: bool,
}

/// Numbers of a trial that has succeeded.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TrialSummary {
    /// Number of acknowledged rows.
    pub acked_rows: usize,
    /// Number of acknowledged requests.
    pub acked_requests: usize,
    /// Number of values that were read back through each router.
    pub values: u64,
    /// Number of faults by their names.
    pub faults: BTreeMap<String, u64>,
}

/// Prints a line for people, on standard error.
pub fn say(text: &str) {
    drop(writeln!(std::io::stderr(), "{text}"));
}

/// Runs a whole trial. Returns once all acknowledged data was read back, and again after all nodes were killed and
/// restarted.
pub async fn run(env: &Env, trial: &Trial) -> Result<TrialSummary, TrialError> {
    let create = |path: &PathBuf| {
        let file = File::options().create_new(true).write(true).open(path);
        file.map(BufWriter::new).map_err(|error| TrialError::Harness(format!("{}: {error}", path.display())))
    };
    let history = trial.history.as_ref().map(create).transpose()?;
    let setup = ClusterSetup {
        security: if trial.has_tls { Security::TlsAndTokens } else { Security::Plain },
        has_cold_store: trial.has_all_features,
        ..ClusterSetup::for_trial(&trial.meridian, &trial.kinds)
    };
    let cluster = Cluster::prepare(env, setup).await?;
    let client_env = &cluster.admin_env(env)?;
    let load = Load::new(Generator::new(trial.rng.child("rows"), SERIES), ROWS_MAX, PAUSE_MS_MAX);
    let act = async |cluster: &mut Cluster| {
        form(client_env, cluster).await?;
        let mut features =
            trial.has_all_features.then(|| OtherFeatures::start(client_env, cluster, &load)).transpose()?;
        let summary = run_trial(client_env, cluster, trial, (&load, features.as_mut()), history).await?;
        if trial.restores {
            let (folder, time) = match features {
                Some(features) => features.make_a_mistake(env, cluster).await.map(|made| (made.0, Some(made.1)))?,
                None => (tempfile::tempdir()?, None),
            };
            restore(env, cluster, trial, &load, (&folder, time)).await?;
            if let Some(time) = time {
                features::undo(cluster, &folder, time)?;
                let until = env.clock.now() + SETTLE_MAX + trial.length;
                let values = verify(client_env, &cluster.fronts(), &load.judge()?, until, |_| Ok(())).await?.values;
                say(&format!("  held after an undo: {values} values through each router"));
            }
        }
        Ok(summary)
    };
    start_and_run(env, cluster, act).await
}

/// Starts a cluster of the binary `meridian`, runs `act` on it, and stops it. After a failure, its files are kept. Call
/// it from the thread that waits for the end, because all processes die with the thread that started them.
pub async fn on_a_cluster<T>(
    env: &Env,
    meridian: &Path,
    kinds: &[Kind],
    act: impl AsyncFnOnce(&mut Cluster) -> Result<T, TrialError>,
) -> Result<T, TrialError> {
    start_and_run(env, Cluster::prepare(env, ClusterSetup::for_trial(meridian, kinds)).await?, act).await
}

async fn start_and_run<T>(
    env: &Env,
    mut cluster: Cluster,
    act: impl AsyncFnOnce(&mut Cluster) -> Result<T, TrialError>,
) -> Result<T, TrialError> {
    let done = match cluster.start(env).await {
        Ok(()) => act(&mut cluster).await,
        Err(broken) => Err(broken),
    };
    if done.is_err() {
        cluster.keep();
    }
    done
}

async fn run_trial(
    env: &Env,
    cluster: &mut Cluster,
    trial: &Trial,
    (load, mut features): (&Load, Option<&mut OtherFeatures>),
    mut history: Option<BufWriter<File>>,
) -> Result<TrialSummary, TrialError> {
    let clients = start_clients(env, cluster, load);
    let (end, mut faults) = (env.clock.now() + trial.length, BTreeMap::<String, u64>::new());
    for step in FaultPlan::new(trial.rng.child("faults"), NODES, &trial.kinds) {
        env.clock.sleep_until(end.min(env.clock.now() + step.wait)).await;
        if env.clock.now() >= end {
            break;
        }
        // Must come before the fault: a kill would hide that the node had already ended by itself.
        cluster.check_alive()?;
        let done = apply_fault(env, cluster, step).await?;
        *faults.entry(done).or_default() += 1;
        cluster.check_alive()?;
        features.iter_mut().try_for_each(|features| features.supervise(cluster))?;
    }
    end_clients(env, load, clients).await?;
    if let Some(features) = &mut features {
        features.end_readers().await?;
    }
    say(&format!("  {}", load.summary()));
    let count = |kind| faults.get(kind).copied().unwrap_or(0);
    if count(UNNOTICED) > count(FAILING_SYNC) {
        return Err(Violation::Other("most nodes went on although nothing new could be synced".into()).into());
    }
    history.as_mut().map_or(Ok(()), |file| load.write(file))?;
    let mut keep = |read: &Read| history.as_mut().map_or(Ok(()), |file| file::write_read(file, read));
    judge(env, cluster, load, trial.length, &mut keep).await?;
    if load.acked() < ACKED_MIN {
        return Err(TrialError::Liveness(format!("fewer than {ACKED_MIN} rows were acknowledged")));
    }
    if let Some(features) = features {
        features.check(env, cluster).await?;
    }
    // All nodes restart at once, so that each has only its own disk and log, and no peer that remembers more.
    (0..NODES).for_each(|node| cluster.kill(node));
    (0..NODES).try_for_each(|node| cluster.start_node(node))?;
    let values = judge(env, cluster, load, trial.length, &mut keep).await?;
    history.map_or(Ok(()), |mut file| file::end(&mut file))?;
    Ok(TrialSummary { acked_rows: load.acked(), acked_requests: load.acked_requests(), values, faults })
}

/// Restores the cluster into a new one, from a backup or from the follower's points. That must keep all promises to the
/// clients of the first.
async fn restore(
    env: &Env,
    source: &Cluster,
    trial: &Trial,
    load: &Load,
    (folder, time): (&TempDir, Option<Timestamp>),
) -> Result<(), TrialError> {
    let backup = |cluster: &Cluster, verb: &str| {
        let mut command = cluster.command();
        command.args(["backup", verb]).arg(features::archive(folder)).args(time.map(|time| format!("--at={time}")));
        tool::run_command(&mut command).map_err(|error| TrialError::Liveness(error.to_string()))
    };
    if time.is_none() {
        backup(source, "create")?;
    }
    let setup =
        ClusterSetup { has_cold_store: trial.has_all_features, ..ClusterSetup::for_trial(&trial.meridian, &[]) };
    let target = Cluster::prepare(env, setup).await?;
    let restoring = start_and_run(env, target, async |target| {
        wait_settled(env, &target.nodes(), NODES, env.clock.now() + SETTLE_MAX).await?;
        target.wait_for_router(env, 0).await?;
        backup(target, "restore")?;
        let until = env.clock.now() + SETTLE_MAX + trial.length;
        let values = verify(env, &target.fronts(), &load.judge()?, until, |_| Ok(())).await?.values;
        let shards = checksums(env, (&target.nodes(), NODES), &BTreeMap::new(), until).await?;
        say(&format!("  held after a restore: {values} values through each router; {shards} shards hashed"));
        Ok(())
    });
    restoring.await
}

/// Waits until the cluster is formed, and creates the database.
pub async fn form(env: &Env, cluster: &Cluster) -> Result<(), TrialError> {
    let until = env.clock.now() + SETTLE_MAX;
    let made = create_database(env, &cluster.fronts()[0], until).await;
    made.map_err(|failure| TrialError::Liveness(format!("the database was not made: {failure}")))?;
    wait_settled(env, &cluster.nodes(), NODES, until).await
}

/// Starts clients of every kind at every router.
pub fn start_clients(env: &Env, cluster: &Cluster, load: &Load) -> TaskSet<()> {
    let mut clients = TaskSet::new(env);
    for (grpc, http) in cluster.fronts().into_iter().zip(cluster.http_routers()) {
        for _ in 0..2 {
            clients.spawn(load.clone().write_rows(env.clone(), grpc.clone()));
            clients.spawn(load.clone().write_lines(env.clone(), http.clone()));
        }
        clients.spawn(load.clone().read(env.clone(), grpc.clone()));
        clients.spawn(load.clone().delete(env.clone(), grpc));
    }
    clients
}

/// Stops all clients. Each finishes the request that it has under way.
pub async fn end_clients(env: &Env, load: &Load, mut clients: TaskSet<()>) -> Result<(), TrialError> {
    load.stop();
    let ending = async {
        let mut whole = true;
        while let Some(ended) = clients.join_next().await {
            whole &= ended.is_ok();
        }
        whole
    };
    match meridian_env::deadline(&*env.clock, env.clock.now() + SETTLE_MAX, ending).await {
        Ok(true) => Ok(()),
        Ok(false) => Err(TrialError::Harness("a client of the trial panicked".into())),
        Err(_) => Err(TrialError::Liveness("a client did not end".into())),
    }
}

/// Checks everything that must hold once all processes run and no client writes. Returns the number of values that were
/// read through each router. `length` is the time for which clients wrote, because a long history takes long to read.
/// `keep` gets each answer before it is checked.
pub async fn judge(
    env: &Env,
    cluster: &mut Cluster,
    load: &Load,
    length: Duration,
    keep: impl FnMut(&Read) -> io::Result<()>,
) -> Result<u64, TrialError> {
    wait_settled(env, &cluster.nodes(), NODES, env.clock.now() + SETTLE_MAX).await?;
    let registers = load.judge()?;
    let until = env.clock.now() + SETTLE_MAX + length;
    let checked = verify(env, &cluster.fronts(), &registers, until, keep).await?;
    let hashed = checksums(env, (&cluster.nodes(), NODES), &load.last_entries(), until).await?;
    cluster.check_alive()?;
    let (values, questions) = (checked.values, checked.questions);
    say(&format!("  held: {values} values in {questions} questions through each router; {hashed} shards hashed"));
    Ok(values)
}

/// Returns the names of nodes, for people.
pub fn names(nodes: &[usize]) -> String {
    nodes.iter().map(|node| format!("n{}", node + 1)).collect::<Vec<_>>().join(", ")
}

/// Applies one fault and ends it. Returns its name.
async fn apply_fault(env: &Env, cluster: &mut Cluster, step: FaultStep) -> Result<String, TrialError> {
    let FaultStep { action, lasts, .. } = step;
    let nodes = match action.victim() {
        Victim::Node(node) => vec![node],
        Victim::Leader => vec![busiest(env, &cluster.nodes()).await.unwrap_or_default()],
        Victim::All => (0..NODES).collect(),
    };
    let what = action.name();
    say(&format!("  {what}: {} for {} ms", names(&nodes), lasts.as_millis()));
    match action {
        FaultAction::Kill(_) => {
            nodes.iter().for_each(|node| cluster.kill(*node));
            env.clock.sleep(lasts).await;
        }
        FaultAction::Pause(_) => {
            nodes.iter().for_each(|node| cluster.pause(*node));
            env.clock.sleep(lasts).await;
            nodes.iter().for_each(|node| cluster.resume(*node));
        }
        FaultAction::Cut(cut, _) => {
            nodes.iter().try_for_each(|node| cluster.network()?.cut(cut, *node).map_err(TrialError::from))?;
            env.clock.sleep(lasts).await;
            cluster.network()?.heal()?;
        }
        FaultAction::Delay(ms, _) => {
            for node in &nodes {
                cluster.network()?.delay(*node, Duration::from_millis(ms));
            }
            env.clock.sleep(lasts).await;
            cluster.network()?.heal()?;
        }
        FaultAction::PowerCut(_) => {
            // All nodes lose their unsynced data before the first one is started again.
            nodes.iter().try_for_each(|node| cluster.disk(*node)?.cut().map_err(TrialError::from))?;
            nodes.iter().for_each(|node| cluster.kill(*node));
            nodes.iter().try_for_each(|node| cluster.disk(*node)?.mount_again().map_err(TrialError::from))?;
            env.clock.sleep(lasts).await;
        }
        FaultAction::FillDisk(_) => {
            nodes.iter().try_for_each(|node| cluster.disk(*node)?.fill().map_err(TrialError::from))?;
            env.clock.sleep(lasts).await;
            nodes.iter().try_for_each(|node| cluster.disk(*node)?.free().map_err(TrialError::from))?;
        }
        FaultAction::FailSyncs(blocks, _) => return fail_syncs(env, cluster, nodes, blocks, lasts).await,
    }
    if matches!(action, FaultAction::Kill(_) | FaultAction::PowerCut(_)) {
        nodes.iter().try_for_each(|node| cluster.start_node(*node))?;
    }
    Ok(what)
}

/// Makes syncs fail for a while. A node whose sync fails must end by itself, because it cannot know which of its data
/// is on the disk. It then runs once more with the same page cache, as under a supervisor. A node that had nothing new
/// to sync may go on. In the end its power is cut.
async fn fail_syncs(
    env: &Env,
    cluster: &mut Cluster,
    nodes: Vec<usize>,
    blocks: FailingBlocks,
    lasts: Duration,
) -> Result<String, TrialError> {
    let mut noticed = false;
    for node in nodes {
        if blocks == FailingBlocks::NewAndZeroed {
            cluster.disk(node)?.punch_holes()?;
        }
        let until = env.clock.now() + lasts;
        while env.clock.now() < until && !cluster.has_ended(node) {
            // Repeated, because files that the node deletes free some space.
            cluster.disk(node)?.fail_syncs()?;
            env.clock.sleep(Duration::from_millis(50)).await;
        }
        let has_ended = cluster.has_ended(node);
        noticed |= has_ended;
        cluster.disk(node)?.mend_syncs()?;
        if has_ended {
            cluster.start_node(node)?;
            // It may end again: the kernel can report a failure late, and ext4 may have become read-only.
            env.clock.sleep(lasts).await;
        }
        cluster.disk(node)?.cut()?;
        cluster.kill(node);
        cluster.disk(node)?.mount_again()?;
        cluster.start_node(node)?;
    }
    Ok(if noticed { FAILING_SYNC } else { UNNOTICED }.to_owned())
}
