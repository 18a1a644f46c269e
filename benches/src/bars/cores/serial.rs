//! Attributes stack samples to tasks and locks. Pure.
//!
//! A stack shows the type of its task, but not the instance. So all tasks of a type count as one, unless they are
//! listed here as many. A lock counts with the whole time of the functions that take it.

use std::collections::BTreeMap;

use super::largest_share;
use super::perf::{SampledFunction, StackSample};
use crate::bars::table::Figure;

/// Fewer samples cannot tell 10 % from 15 %.
const SAMPLES_MIN: usize = 200;
/// Functions of which Tokio has one instance for each type of task.
const TASK_ENTRIES: [&str; 2] =
    ["tokio::runtime::task::raw::poll", "tokio::runtime::task::harness::Harness<T,S>::poll"];
/// Libraries after which a task is named. The others only wrap futures.
const NAMING_CRATES: [&str; 5] = ["meridian_", "openraft", "hyper", "h2::", "tonic"];

/// Parts of the names of tasks that exist for each shard, connection or request.
const MANY_TASKS: [&str; 4] = ["openraft", "hyper", "h2::", "meridian_router::query"];
/// Least number of each of these that share the load: the connections of a kind between two processes.
const MANY: f64 = 8.0;

/// Locks of the whole process, with parts of the names of the functions that take them. The log includes its writer
/// and that writer's jobs, which follow each other on different threads.
const LOCKS: [(&str, &[&str]); 7] = [
    ("the log", &["meridian_raft::log::writer", "meridian_raft::log::shared"]),
    ("job queues", &["work::ThreadPools as", "work::Pool::push", "work::Pool::next"]),
    ("series cache", &["SeriesCache::", "schemas::Schemas::"]),
    ("buffer pool", &["meridian_router::buffers::"]),
    ("small writes", &["WritePath>::enqueue", "Combiner::take", "Node>::submit"]),
    ("sessions", &["meridian_client::session::"]),
    ("routes", &["Pipes::to", "Cluster::target"]),
];

/// Returns the largest share of a task or lock in the samples of a process.
pub(super) fn figure(key: &'static str, samples: &[StackSample], pid: u32) -> Figure {
    let stacks: Vec<_> = samples.iter().filter(|sample| sample.pid == pid).map(|sample| &*sample.functions).collect();
    if stacks.len() < SAMPLES_MIN {
        return Figure::missing(key, format!("perf took {} samples, and {SAMPLES_MIN} are needed", stacks.len()));
    }
    let mut parts = tasks(&stacks);
    if parts.is_empty() {
        return Figure::missing(key, "perf shows no task: measure a program that has its symbols");
    }
    for (name, functions) in LOCKS {
        parts.push((name.to_owned(), stacks.iter().filter(|stack| calls_any(stack, functions)).count() as f64));
    }
    // For all that is known, these could belong to one task.
    let broken = stacks.iter().filter(|stack| !calls_any(stack, &["tokio::runtime::", "std::sys::"])).count();
    parts.push(("incomplete stacks".to_owned(), broken as f64));
    let shares = parts.into_iter().map(|(name, samples)| (name, samples / stacks.len() as f64));
    largest_share(key, shares.collect(), &format!("{} samples", stacks.len()))
}

/// Returns the samples of one task of each type. A type is named after the function in which it spends most time.
fn tasks(stacks: &[&[SampledFunction]]) -> Vec<(String, f64)> {
    let mut types: BTreeMap<u64, BTreeMap<Option<&str>, u32>> = BTreeMap::new();
    for stack in stacks {
        // A worker of the runtime is itself a task, so only the frames above its loop count.
        let Some(worker) = stack.iter().position(|function| function.name.contains("::worker::")) else { continue };
        let mut frames = stack[worker..].iter();
        let Some(entry) = frames.find(|function| TASK_ENTRIES.contains(&&*function.name)) else { continue };
        let name = frames.map(|function| &*function.name).find(|name| contains_any(name, &NAMING_CRATES));
        *types.entry(entry.address).or_default().entry(name).or_default() += 1;
    }
    types.values().map(one_task).collect()
}

fn one_task(samples_by_name: &BTreeMap<Option<&str>, u32>) -> (String, f64) {
    let samples = f64::from(samples_by_name.values().sum::<u32>());
    let named = samples_by_name.iter().filter_map(|(name, samples)| Some((samples, (*name)?)));
    let name = named.max().map_or("an unnamed task", |(_, name)| name.trim_end_matches("::{{closure}}"));
    match contains_any(name, &MANY_TASKS) {
        true => (format!("1/{MANY} of {name}"), samples / MANY),
        false => (name.to_owned(), samples),
    }
}

fn calls_any(stack: &[SampledFunction], parts: &[&str]) -> bool {
    stack.iter().any(|function| contains_any(&function.name, parts))
}

fn contains_any(name: &str, parts: &[&str]) -> bool {
    parts.iter().any(|part| name.contains(part))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Makes samples of tasks from their types, their functions and their numbers.
    fn share(tasks: &[(u64, &str, usize)]) -> Result<f64, String> {
        let mut samples = Vec::new();
        for &(address, name, count) in tasks {
            let frames = [(TASK_ENTRIES[0], 0), ("tokio::worker::run", 0), (TASK_ENTRIES[0], address), (name, 0)];
            for _ in 0..count {
                let functions = frames.map(|(name, address)| SampledFunction { name: name.into(), address }).into();
                samples.push(StackSample { pid: 7, functions });
            }
        }
        figure("share", &samples, 7).value
    }

    #[test]
    fn a_type_of_task_counts_whole_unless_it_is_listed_as_many() {
        assert_eq!(share(&[(1, "meridian_new::a", 150), (1, "memcpy", 50), (2, "openraft::core", 800)]), Ok(0.2));
        assert_eq!(share(&[(1, "meridian_new::a", 40), (2, "openraft::core", 960)]), Ok(0.12));
    }

    #[test]
    fn a_lock_counts_in_all_tasks_together() {
        assert_eq!(share(&[(1, "SeriesCache::add", 150), (2, "SeriesCache::table", 150), (3, "hyper", 700)]), Ok(0.3));
    }

    #[test]
    fn too_few_samples_give_no_figure() {
        assert!(share(&[(1, "hyper", SAMPLES_MIN - 1)]).is_err());
    }
}
