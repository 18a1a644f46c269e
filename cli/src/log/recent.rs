//! Keeps the last lines of the log in memory, for debug bundles.

use std::collections::VecDeque;
use std::fmt::{self, Write as _};
use std::sync::Arc;

use meridian_env::{Clock, LogLine};
use parking_lot::Mutex;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

/// Lines that are kept of warnings and errors, of `info`, and of the levels below. So no flood pushes out a warning.
const LINES_MAX: usize = 500;
/// Bytes of the texts of one line.
const LINE_BYTES_MAX: usize = 2 << 10;

/// See the module. Clones share the lines.
#[derive(Clone, Debug)]
pub(super) struct RecentLines {
    clock: Arc<dyn Clock>,
    by_level: Arc<[Mutex<VecDeque<LogLine>>; 3]>,
}

impl RecentLines {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, by_level: Arc::default() }
    }

    /// Returns the lines, oldest first.
    pub(super) fn all(&self) -> Vec<LogLine> {
        let mut all = Vec::from_iter(self.by_level.iter().flat_map(|lines| lines.lock().clone()));
        all.sort_by_key(|line| line.time);
        all
    }
}

impl<S: Subscriber> Layer<S> for RecentLines {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let (level, target) = (*event.metadata().level(), event.metadata().target());
        let rank = match level {
            Level::ERROR | Level::WARN => 0,
            // Libraries may log the headers and the bodies of requests.
            _ if !target.starts_with("meridian") => return,
            Level::INFO => 1,
            _ => 2,
        };
        let line = LogLine {
            time: self.clock.wall(),
            level: level.as_str(),
            target,
            message: String::new(),
            fields: Vec::new(),
        };
        let mut fields = LineFields { line, bytes_left: LINE_BYTES_MAX };
        event.record(&mut fields);
        let mut lines = self.by_level[rank].lock();
        if lines.len() == LINES_MAX {
            lines.pop_front();
        }
        lines.push_back(fields.line);
    }
}

struct LineFields {
    line: LogLine,
    bytes_left: usize,
}

impl Visit for LineFields {
    fn record_str(&mut self, field: &Field, value: &str) {
        let text = value[..value.floor_char_boundary(self.bytes_left)].to_owned();
        self.bytes_left -= text.len();
        match field.name() {
            "message" => self.line.message = text,
            name => self.line.fields.push((name, text)),
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let mut text = String::new();
        if write!(text, "{value:?}").is_ok() {
            self.record_str(field, &text);
        }
    }
}
