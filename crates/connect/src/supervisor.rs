//! Runs pipelines side by side, reports on them, and stops them on a signal.
//!
//! Each has a thread and a runtime of its own. So one that is busy, or blocked in a broker's library, delays no other.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use meridian_env::{Env, deadline, real};
use meridian_proto::exit_code;
use meridian_types::Failure;
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{oneshot, watch};

use crate::arguments::Arguments;
use crate::context::PipelineContext;
use crate::metrics::{self, PipelineMetrics};
use crate::pipeline::Pipeline;

/// Time for the batches under way after a signal. Docker kills a process after 10 s.
const STOP_MAX: Duration = Duration::from_secs(8);
/// Threads for files.
const WORK_THREADS: usize = 2;
/// Deeply nested expressions need more than the default.
const STACK_BYTES: usize = 8 << 20;

/// Runs until all pipelines have ended. Returns the exit code: that of the first one that has failed, or 0.
pub(crate) fn run(pipelines: Vec<Pipeline>, arguments: &Arguments) -> io::Result<u8> {
    runtime()?.block_on(async { supervise(pipelines, arguments, real::env_with_threads(WORK_THREADS)?).await })
}

fn runtime() -> io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

async fn supervise(pipelines: Vec<Pipeline>, arguments: &Arguments, env: Env) -> io::Result<u8> {
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    real::reload_on_hangup(&env);
    let stop = watch::Sender::new(false);
    let contexts = pipelines.iter().map(|pipeline| PipelineContext {
        name: pipeline.name.clone(),
        env: env.clone(),
        metrics: PipelineMetrics::default(),
        state: arguments.state.clone(),
        stop: stop.subscribe(),
    });
    let contexts: Arc<[PipelineContext]> = contexts.collect();
    if let Some(address) = &arguments.http {
        let served = metrics::serve(&env, address, Arc::clone(&contexts)).await;
        served.map_err(|error| io::Error::other(format!("--http {address}: {error}")))?;
    }
    let mut running = FuturesUnordered::new();
    for (pipeline, context) in pipelines.into_iter().zip(contexts.iter()) {
        running.push(start(pipeline, context.clone(), arguments.dry_run)?);
    }
    let mut code = 0;
    {
        let mut ended = std::pin::pin!(async {
            while let Some(own) = running.next().await {
                // A thread that has sent nothing has panicked.
                code = if code == 0 { own.unwrap_or(1) } else { code };
            }
        });
        let is_signalled = tokio::select! {
            () = &mut ended => false,
            _ = terminate.recv() => true,
            _ = interrupt.recv() => true,
        };
        stop.send_replace(true);
        if is_signalled && deadline(&*env.clock, env.clock.now() + STOP_MAX, ended).await.is_err() {
            tracing::warn!(
                "stopping without waiting longer: input that is not acknowledged is read again at the next start"
            );
        }
    }
    Ok(code)
}

/// Starts the thread of a pipeline, which sends its exit code when it has closed its connections.
fn start(pipeline: Pipeline, context: PipelineContext, dry_run: Option<u64>) -> io::Result<oneshot::Receiver<u8>> {
    let (ended, code) = oneshot::channel();
    let span = tracing::error_span!("pipeline", name = context.name);
    std::thread::Builder::new().name("pipeline".to_owned()).stack_size(STACK_BYTES).spawn(move || {
        // The thread runs nothing else, so the span covers its tasks and callbacks too.
        let _entered = span.enter();
        let code = match runtime() {
            Ok(runtime) => runtime.block_on(drive(pipeline, &context, dry_run)),
            Err(error) => report(&Failure::new(meridian_types::Code::Internal, error.to_string())),
        };
        ended.send(code).unwrap_or_default();
    })?;
    Ok(code)
}

async fn drive(pipeline: Pipeline, context: &PipelineContext, dry_run: Option<u64>) -> u8 {
    context.metrics.running.set(1);
    let outcome = match dry_run {
        Some(rows) => pipeline.dry_run(rows, context).await,
        None => {
            tracing::info!("started");
            tokio::select! {
                outcome = pipeline.run(context) => outcome.inspect(|()| metrics::log_totals(context)),
                never = metrics::log_forever(context) => match never {},
            }
        }
    };
    context.metrics.running.set(0);
    outcome.map_or_else(
        |failure| {
            context.metrics.errors.inc();
            report(&failure)
        },
        |()| 0,
    )
}

fn report(failure: &Failure) -> u8 {
    tracing::error!(code = %failure.code, why = failure.message, help = failure.code.help(), "stopped by an error");
    exit_code(failure.code)
}
