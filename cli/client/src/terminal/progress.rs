//! Prints progress to stderr: a bar on a terminal, plain lines elsewhere, and nothing for programs.

use std::cell::RefCell;
use std::io::{IsTerminal as _, Write as _};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use common::plan::{PlanItem, PlanItemKind};
use common::size::ByteSize;
use host::printable;
use indicatif::{ProgressBar, ProgressStyle};

use super::output::Output;

/// The time between two redraws of a spinner.
const REDRAW_INTERVAL: Duration = Duration::from_millis(120);

/// The time between two progress lines, where a bar cannot be shown.
const LINE_INTERVAL: Duration = Duration::from_secs(5);

/// Prints progress.
#[derive(Debug)]
pub struct Progress {
    /// True to show internal step names and digests.
    pub(crate) is_verbose: bool,
    mode: Mode,
    bar: RefCell<Option<ProgressBar>>,
    /// The task whose progress is printed in lines.
    task: RefCell<ByteTask>,
}

/// A task whose progress is measured in bytes.
#[derive(Clone, Debug, Default)]
struct ByteTask {
    text: String,
    total: u64,
}

/// The audience of the progress output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    /// A person at a terminal.
    Terminal,
    /// A file or a pipe.
    Lines,
    /// A program that expects only JSON.
    Silent,
}

impl Progress {
    /// Chooses the kind of progress by the output's format and by what stderr is.
    pub fn new(output: Output) -> Self {
        let mode = if output.is_json() {
            Mode::Silent
        } else if std::io::stderr().is_terminal() {
            Mode::Terminal
        } else {
            Mode::Lines
        };
        Self { is_verbose: false, mode, bar: RefCell::new(None), task: RefCell::default() }
    }

    /// Prints a permanent line.
    pub fn line(&self, text: &str) {
        self.print(printable(text));
    }

    /// Prints an item of a plan. On a terminal, a warning is bold and yellow, unless `NO_COLOR` is set.
    pub(crate) fn item(&self, item: &PlanItem) {
        let text = printable(&item.labeled());
        let has_color =
            self.mode == Mode::Terminal && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
        if has_color && item.kind == PlanItemKind::Warning {
            self.print(format!("\x1b[1;33m{text}\x1b[0m"));
        } else {
            self.print(text);
        }
    }

    fn print(&self, text: String) {
        match self.mode {
            Mode::Silent => {}
            Mode::Lines => write_stderr(&text),
            Mode::Terminal => match self.bar.borrow().as_ref() {
                Some(bar) => bar.println(text),
                None => write_stderr(&text),
            },
        }
    }

    /// Shows a spinner with `text` and the elapsed time on a terminal. It replaces the previous spinner or bar.
    pub(crate) fn spin(&self, text: &str) {
        match self.mode {
            Mode::Silent | Mode::Lines => {}
            Mode::Terminal => {
                self.clear();
                let style = ProgressStyle::with_template("{spinner} {msg} ({elapsed})")
                    .expect("the template is constant and valid");
                let bar = ProgressBar::new_spinner().with_style(style).with_message(text.to_owned());
                bar.enable_steady_tick(REDRAW_INTERVAL);
                *self.bar.borrow_mut() = Some(bar);
            }
        }
    }

    /// Starts a bar over `total` bytes.
    pub(crate) fn begin_bytes(&self, text: &str, total: u64) {
        match self.mode {
            Mode::Silent => {}
            Mode::Lines => {
                write_stderr(&format!("{text} ({}) …", ByteSize(total)));
                self.task.replace(ByteTask { text: text.to_owned(), total });
            }
            Mode::Terminal => {
                self.clear();
                let style =
                    ProgressStyle::with_template("{msg} [{bar:30}] {bytes}/{total_bytes} {bytes_per_sec} {eta}")
                        .expect("the template is constant and valid")
                        .progress_chars("=> ");
                let bar = ProgressBar::new(total).with_style(style).with_message(text.to_owned());
                *self.bar.borrow_mut() = Some(bar);
            }
        }
    }

    /// Removes the bar or spinner.
    pub(crate) fn clear(&self) {
        if let Some(bar) = self.bar.borrow_mut().take() {
            bar.finish_and_clear();
        }
    }

    /// A function that moves the current bar. It can be called from any thread, as often as needed.
    pub(crate) fn position(&self) -> impl Fn(u64) + Send + Sync + use<> {
        let bar = self.bar.borrow().clone();
        let lines = (self.mode == Mode::Lines).then(|| Lines::new(self.task.borrow().clone()));
        move |position| {
            if let Some(bar) = &bar {
                bar.set_position(position);
            }
            if let Some(line) = lines.as_ref().and_then(|lines| lines.line_at(position, Instant::now())) {
                write_stderr(&line);
            }
        }
    }
}

/// Prints progress as lines.
struct Lines {
    text: String,
    total: u64,
    started: Instant,
    /// The number of lines that should have been printed by now.
    due: AtomicU64,
}

impl Lines {
    fn new(ByteTask { text, total }: ByteTask) -> Self {
        Self { text, total, started: Instant::now(), due: AtomicU64::new(0) }
    }

    /// The next line, if it is due.
    fn line_at(&self, position: u64, now: Instant) -> Option<String> {
        let due = now.duration_since(self.started).as_secs() / LINE_INTERVAL.as_secs();
        if self.due.fetch_max(due, Ordering::Relaxed) >= due {
            return None;
        }
        let percent = u128::from(position) * 100 / u128::from(self.total.max(1));
        let total = ByteSize(self.total).to_string();
        Some(format!("{}: {} % of {total}", self.text, percent.min(100)))
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.clear();
    }
}

/// Prints a line to stderr. Failures are ignored, because there is nowhere to report them.
pub fn write_stderr(text: &str) {
    writeln!(std::io::stderr().lock(), "{text}").unwrap_or_default();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_printed_every_few_seconds() {
        let lines = Lines::new(ByteTask { text: "uploading".to_owned(), total: 200 << 20 });
        let after = |seconds| lines.started + Duration::from_secs(seconds);

        assert_eq!(lines.line_at(1 << 20, after(4)), None);
        let line = "uploading: 25 % of 200 MiB";
        assert_eq!(lines.line_at(50 << 20, after(5)).as_deref(), Some(line));
        assert_eq!(lines.line_at(51 << 20, after(9)), None);
        assert!(lines.line_at(100 << 20, after(11)).is_some());
    }
}
