//! Reads line protocol piece by piece.

use std::sync::Arc;

use meridian_dialect::encoding;
use meridian_dialect::line_protocol::{Precision, raw_lines};
use meridian_types::{Code, Failure, Timestamp};

use crate::failure::CliError;
use crate::terminal::input::Source;
use crate::terminal::output;
use crate::write::batch::{self, LineJudge};
use crate::write::context::{ContextRoutes, ContextTracker};
use crate::write::reader::{PIECE_BYTES, PieceReader, Section};

/// Most bytes that are held without the end of a line.
const BODY_BYTES_MAX: usize = 64 << 20;

/// Reader of one file of line protocol.
pub(crate) struct LineReader {
    source: Source,
    name: String,
    body: Vec<u8>,
    precision: Precision,
    now: Option<Timestamp>,
    contexts: ContextTracker,
    judge: LineJudge,
    lines_before: usize,
    has_lines: bool,
    is_end: bool,
}

impl LineReader {
    /// Makes a reader. Without a `precision` it reads nanoseconds, and refuses timestamps that would be near `now` in
    /// another unit.
    pub(crate) fn new(source: Source, name: String, precision: Option<Precision>, now: Option<Timestamp>) -> Self {
        let contexts = ContextTracker::default();
        Self {
            source,
            name,
            body: Vec::new(),
            precision: precision.unwrap_or(Precision::Nanos),
            now: now.filter(|_| precision.is_none()),
            contexts,
            judge: LineJudge::default(),
            lines_before: 0,
            has_lines: false,
            is_end: false,
        }
    }

    /// Sends rows where the routes of their contexts lead.
    pub(crate) fn with_routes(self, routes: Option<Arc<ContextRoutes>>) -> Self {
        Self { contexts: ContextTracker::new(routes), ..self }
    }
}

impl PieceReader for LineReader {
    fn next_piece(&mut self) -> Result<Option<Vec<Section>>, CliError> {
        if self.is_end {
            return Ok(None);
        }
        self.is_end = self.source.fill_some(&mut self.body, PIECE_BYTES).map_err(|error| error.about(&self.name))?;
        if self.body.is_empty() && self.lines_before == 0 {
            output::say(&format!("warning: {} is empty", self.name));
        }
        let margin = (!self.is_end).then_some(batch::MARGIN_BYTES);
        let mistaken = if self.has_lines { None } else { encoding::mistaken(&self.body) };
        let mut front = self.judge.front(&self.body, self.precision, self.lines_before, margin);
        self.has_lines |= !front.verdicts.is_empty();
        // A directive is a comment, or a line that is no row.
        let judged = &self.body[..front.bytes];
        let may_direct = memchr::memchr(b'#', judged).is_some() || front.verdicts.iter().any(|line| line.1.is_err());
        let directives = raw_lines(if may_direct { judged } else { &[] })
            .filter_map(|line| Some((self.lines_before + line.number, line.directive()?)))
            .collect();
        self.body.drain(..front.bytes);
        check_line_ends(&self.body, front.lines_before)?;
        // Reported once, instead of a refusal for each line.
        let is_refused = !front.verdicts.is_empty() && front.verdicts.iter().all(|(_, verdict)| verdict.is_err());
        if let Some(help) = mistaken.filter(|_| is_refused) {
            let message = format!("{} is not line protocol; nothing was written", self.name);
            return Err(CliError::with_help(Failure::new(Code::BadRequest, message), help));
        }
        self.lines_before = front.lines_before;
        if let Some(now) = self.now {
            front.verdicts.iter_mut().for_each(|verdict| batch::check_unit(verdict, now));
        }
        self.contexts.split(front.verdicts, directives).map(Some)
    }

    fn is_live(&self) -> bool {
        self.source.is_live()
    }
}

/// Refuses an input of which too many bytes wait for the end of a line.
pub(crate) fn check_line_ends(waiting: &[u8], lines_before: usize) -> Result<(), CliError> {
    if waiting.len() <= BODY_BYTES_MAX {
        return Ok(());
    }
    let message = format!("no line ends in {BODY_BYTES_MAX} bytes after line {lines_before}");
    Err(CliError::with_help(Failure::new(Code::OverLimit, message), "is this line protocol?"))
}

#[cfg(test)]
mod tests {
    use meridian_env::Rng;
    use meridian_env::sim::SimHost;

    use super::*;
    use crate::write::read_ahead;

    const NOW_SECONDS: i64 = 1_700_000_000;

    fn reader(bytes: impl Into<Vec<u8>>, precision: Option<Precision>) -> LineReader {
        let source = Source::of_bytes(bytes.into());
        LineReader::new(source, "points".into(), precision, Timestamp::new(NOW_SECONDS * 1_000_000_000).ok())
    }

    #[tokio::test]
    async fn a_long_input_comes_in_full_batches() {
        let env = SimHost::new("cli", &Rng::from_seed(1)).env_inline();
        let line = format!("m,host=a f=\"{}\" 1\n", "x".repeat(100));
        let count = 3 * PIECE_BYTES / line.len();
        let mut batches = read_ahead(&env, reader(line.repeat(count), None), 1_000);
        let (mut next, mut sizes) = (1, Vec::new());
        while let Some(batch) = batches.recv().await {
            let batch = batch.expect("readable");
            assert_eq!(batch.span(), (next, next + batch.lines() - 1), "no line is lost between batches");
            next += batch.lines();
            sizes.push(batch.lines());
        }
        assert_eq!(next - 1, count);
        assert!(sizes[..sizes.len() - 1].iter().all(|size| *size == 1_000), "{sizes:?}");
    }

    #[test]
    fn times_of_today_in_another_unit_are_refused_unless_a_precision_is_given() {
        let [open, nanos, seconds] = [None, Some(Precision::Nanos), Some(Precision::Seconds)].map(|precision| {
            reader(format!("m f=1 {NOW_SECONDS}\nm f=1\n"), precision).next_piece().unwrap().unwrap().remove(0).verdicts
        });
        assert!(matches!(&open[..], [(1, Err(reason)), (2, Ok(_))] if reason.ends_with("--precision s")), "{open:?}");
        assert!(matches!(&nanos[..], [(1, Ok(_)), (2, Ok(_))]), "{nanos:?}");
        assert!(matches!(&seconds[..], [(1, Ok(_)), (2, Ok(_))]), "{seconds:?}");
    }

    #[tokio::test]
    async fn what_cannot_be_read_is_named() {
        let env = SimHost::new("cli", &Rng::from_seed(1)).env_inline();
        let mut batches = read_ahead(&env, reader(b"\x1f\x8bno", None), 10);
        let error = batches.recv().await.expect("an end").expect_err("damaged");
        assert_eq!(error.exit_code(), 3);
        assert!(
            error.render().contains("cannot read points: the gzip file is truncated or corrupt"),
            "{}",
            error.render()
        );
        assert!(batches.recv().await.is_none());
    }

    #[test]
    fn a_second_context_without_a_route_is_refused() {
        let one = "# CONTEXT-DATABASE:a\n# CONTEXT-RETENTION-POLICY:p\nm f=1\n";
        assert!(reader(one.repeat(2), None).next_piece().is_ok());
        for other in ["# CONTEXT-DATABASE:b\nm f=1", "# CONTEXT-RETENTION-POLICY:q\nm f=1", "CREATE DATABASE b"] {
            let error = reader(format!("{one}{other}"), None).next_piece().unwrap_err();
            assert!(error.render().contains("would be merged"), "{other}");
        }
    }
}
