//! Shows the progress of a long command on stderr: one line that is redrawn on a terminal, and a new line every few
//! seconds elsewhere. Never writes to stdout.

use std::io::IsTerminal as _;
use std::time::Duration;

use meridian_env::Instant;

use crate::terminal::output;

/// Interval between updates on a terminal.
const REDRAW_EVERY: Duration = Duration::from_millis(200);
/// Interval between lines if stderr is no terminal.
const LINE_EVERY: Duration = Duration::from_secs(10);
/// Cells of the bar.
const BAR_CELLS: usize = 16;
/// Clears a terminal's line and goes back to its start.
const CLEAR: &str = "\r\u{1b}[2K";
/// Turns the wrapping of long lines on a terminal off, and on again. A wrapped line could not be cleared.
const CUT: (&str, &str) = ("\u{1b}[?7l", "\u{1b}[?7h");

/// A throttled progress display. Dropping it clears the line.
#[derive(Debug)]
pub(crate) struct ProgressLine {
    is_terminal: bool,
    began: Instant,
    next: Instant,
    /// True if a line on the terminal must be cleared before any other output.
    is_drawn: bool,
}

impl ProgressLine {
    /// Makes the display of work that begins at `now`.
    pub(crate) fn new(now: Instant) -> Self {
        let is_terminal = std::io::stderr().is_terminal();
        Self { is_terminal, began: now, next: if is_terminal { now } else { now + LINE_EVERY }, is_drawn: false }
    }

    /// Updates the display if that is due, and returns when it is due again. `figures` gets the elapsed seconds.
    pub(crate) fn show(
        &mut self,
        now: Instant,
        done: u64,
        total: Option<u64>,
        figures: impl FnOnce(f64) -> String,
    ) -> Instant {
        if now < self.next {
            return self.next;
        }
        let seconds = (now - self.began).as_secs_f64();
        let percent = percent(done, total);
        if self.is_terminal {
            let bar = percent.map(bar).unwrap_or_default();
            output::draw(&format!("{CLEAR}{}{bar}{}{}", CUT.0, figures(seconds), CUT.1));
            self.is_drawn = true;
            self.next = now + REDRAW_EVERY;
        } else {
            let share = percent.map(|percent| format!("{percent} % read: ")).unwrap_or_default();
            output::say(&format!("{seconds:.0} s, {share}{}", figures(seconds)));
            self.next = now + LINE_EVERY;
        }
        self.next
    }

    /// Clears the line from the terminal.
    pub(crate) fn clear(&mut self) {
        if std::mem::take(&mut self.is_drawn) {
            output::draw(CLEAR);
        }
    }
}

impl Drop for ProgressLine {
    fn drop(&mut self) {
        self.clear();
    }
}

fn percent(done: u64, total: Option<u64>) -> Option<usize> {
    let total = total.filter(|total| *total > 0)?;
    Some((done.min(total) as f64 / total as f64 * 100.0) as usize)
}

fn bar(percent: usize) -> String {
    format!("[{:-<BAR_CELLS$}] {percent:>3} %  ", "#".repeat(percent * BAR_CELLS / 100))
}

#[cfg(test)]
mod tests {
    use meridian_env::Rng;
    use meridian_env::sim::SimHost;

    use super::*;

    #[test]
    fn the_bar_shows_a_known_share_and_never_more_than_all() {
        assert_eq!(
            [0, 430, 1_001].map(|done| bar(percent(done, Some(1_000)).unwrap())),
            ["[----------------]   0 %  ", "[######----------]  43 %  ", "[################] 100 %  "]
        );
        assert_eq!([percent(5, None), percent(5, Some(0))], [None, None]);
    }

    #[test]
    fn a_log_is_throttled() {
        let now = SimHost::new("cli", &Rng::from_seed(1)).env_inline().clock.now();
        let mut log = ProgressLine { is_terminal: false, began: now, next: now + LINE_EVERY, is_drawn: false };
        assert_eq!(log.show(now, 0, None, |_| panic!("too early")), now + LINE_EVERY);
        assert_eq!(log.show(now + LINE_EVERY, 0, None, |_| String::new()), now + 2 * LINE_EVERY);
    }
}
