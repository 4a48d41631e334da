//! Shows progress on stderr and handles cancellation.

use std::fmt;
use std::io::{self, IsTerminal, Write};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Context;
use etcdsnap_engine::{internal::shell, progress::Progress};
use indicatif::{FormattedDuration, ProgressBar, ProgressDrawTarget, ProgressState, ProgressStyle};
use serde::Serialize;
use signal_hook::consts::{SIGINT, SIGTERM};

use crate::args::ProgressKind;
use crate::output;

/// Work that takes less time than this shows no bar.
const BAR_DELAY: Duration = Duration::from_millis(500);
/// Minimum time between two updates of the bar, or two lines of JSON.
const UPDATE_INTERVAL: Duration = Duration::from_millis(200);
/// From this size on, an unoptimised build is noticeably slow. A new WAL segment is smaller.
const LARGE_INPUT_BYTES: u64 = 100_000_000;
/// Keeps the estimate of the remaining time within the range of a `Duration`.
const MAX_SECONDS_LEFT: f64 = 1e9;

/// Whether SIGINT or SIGTERM has arrived. This is global because the answer is printed after the
/// [`Ui`] is dropped.
static HAS_SIGNAL: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

/// Whether SIGINT or SIGTERM has arrived.
pub fn has_signal() -> bool {
    HAS_SIGNAL.load(Ordering::Relaxed)
}

/// Returns a flag that the next SIGINT or SIGTERM sets.
pub fn next_signal() -> Arc<AtomicBool> {
    let has_arrived = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM] {
        // If the system refuses, the second signal still ends the process.
        let _refused = signal_hook::flag::register(signal, Arc::clone(&has_arrived));
    }
    has_arrived
}

/// Shows progress, and checks whether the user wants to stop.
pub struct Ui {
    quiet: AtomicBool,
    /// Whether a large input should still cause the note about an optimised build.
    suggests_install: AtomicBool,
    started: Instant,
    /// Whether a signal has cancelled the work.
    interrupt: Arc<AtomicBool>,
    /// Like `interrupt`, for requests to object stores, which `serve` and `archive` still need
    /// after the signal that ends them.
    stops_transfers: Arc<AtomicBool>,
    /// Bytes done in the current stage.
    done: AtomicU64,
    /// Time of the next update, in milliseconds since the start.
    next_update_ms: AtomicU64,
    reporter: Mutex<Reporter>,
}

/// The current stage, and where its progress is reported.
struct Reporter {
    output: Output,
    stage: Option<Stage>,
}

enum Output {
    Nothing,
    /// A bar on the terminal, which is `None` while it is not shown.
    Bar(Option<ProgressBar>),
    Json(Box<dyn Write + Send>),
}

struct Stage {
    name: &'static str,
    total: u64,
    started: Instant,
}

/// A line of `--progress json`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Event {
    event: &'static str,
    stage: &'static str,
    done_bytes: u64,
    total_bytes: u64,
    /// Seconds since the stage began.
    seconds: f64,
    bytes_per_second: u64,
    /// `None` until some work is done.
    seconds_left: Option<f64>,
}

impl Ui {
    /// Creates the progress output for `mode`. `quiet` takes precedence.
    pub fn new(mode: ProgressKind, quiet: bool) -> Self {
        let output = match mode {
            _ if quiet => Output::Nothing,
            ProgressKind::None => Output::Nothing,
            ProgressKind::Json => Output::Json(Box::new(io::stderr())),
            ProgressKind::Auto if io::stderr().is_terminal() => Output::Bar(None),
            ProgressKind::Auto => Output::Nothing,
        };
        Self::with_output(output, quiet)
    }

    fn with_output(output: Output, quiet: bool) -> Self {
        let is_unoptimised = env!("BUILD_OPT_LEVEL") == "0";
        let is_on_terminal = matches!(output, Output::Bar(_));
        Self {
            quiet: quiet.into(),
            suggests_install: AtomicBool::new(is_unoptimised && is_on_terminal),
            started: Instant::now(),
            interrupt: Arc::default(),
            stops_transfers: Arc::default(),
            done: AtomicU64::new(0),
            next_update_ms: AtomicU64::new(0),
            reporter: Mutex::new(Reporter { output, stage: None }),
        }
    }

    /// Handles SIGINT and SIGTERM. The first signal cancels the work, so that it can remove
    /// unfinished files; the second one ends the process immediately.
    ///
    /// # Errors
    /// If the system cannot install the handlers.
    pub fn catch_signals(&self) -> anyhow::Result<()> {
        for signal in [SIGINT, SIGTERM] {
            // The order matters: the first signal must find the flag unset and then set it.
            signal_hook::flag::register_conditional_default(signal, Arc::clone(&self.interrupt))
                .and_then(|_| {
                    signal_hook::flag::register(signal, Arc::clone(&self.stops_transfers))
                })
                .and_then(|_| signal_hook::flag::register(signal, Arc::clone(&self.interrupt)))
                .and_then(|_| signal_hook::flag::register(signal, Arc::clone(&HAS_SIGNAL)))
                .context("cannot install the signal handlers for SIGINT and SIGTERM")?;
        }
        Ok(())
    }

    /// Returns the flag that a signal sets to cancel the requests to object stores.
    #[cfg(feature = "stores")]
    pub fn transfer_stop_flag(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.stops_transfers)
    }

    /// Decides whether requests to object stores go on after a signal.
    #[cfg(feature = "grpc")]
    pub fn allow_transfers(&self, is_allowed: bool) {
        self.stops_transfers.store(!is_allowed, Ordering::Relaxed);
    }

    /// Treats a closed terminal like Ctrl-C, unless `nohup` has started the program.
    #[cfg(feature = "serve")]
    pub fn catch_hangup(&self) -> io::Result<()> {
        let status = procfs::process::Process::myself().and_then(|process| process.status());
        // SIGHUP is the lowest bit.
        if status.is_ok_and(|status| status.sigign & 1 == 0) {
            signal_hook::flag::register(signal_hook::consts::SIGHUP, Arc::clone(&self.interrupt))?;
        }
        Ok(())
    }

    /// Drops all later notes, as `--quiet` does.
    pub fn mute_notes(&self) {
        self.quiet.store(true, Ordering::Relaxed);
    }

    /// Prints a note on stderr, unless `--quiet` is set.
    pub fn note(&self, sentence: &str) {
        if self.quiet.load(Ordering::Relaxed) {
            return;
        }
        let lines = output::error_line(&output::visible(sentence.as_bytes()));
        let print = || output::notice(&lines);
        match &self.lock().output {
            Output::Bar(Some(bar)) => bar.suspend(print),
            _ => print(),
        }
    }

    /// Marks the last stage as finished, even if it did not reach its total.
    pub fn complete(&self) {
        self.done.store(0, Ordering::Relaxed);
        self.lock().complete_stage();
    }

    /// Removes the bar, or ends the last stage. This must be called before an answer is printed.
    pub fn finish(&self) {
        self.lock().end_stage(self.done.load(Ordering::Relaxed));
    }

    fn lock(&self) -> MutexGuard<'_, Reporter> {
        self.reporter.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn elapsed_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

impl Progress for Ui {
    fn begin(&self, stage: &'static str, total_bytes: u64) {
        if total_bytes >= LARGE_INPUT_BYTES && self.suggests_install.swap(false, Ordering::Relaxed)
        {
            self.note("note: this build is not optimised, so it is slow on large inputs");
            self.note("note: to install the fast one, run: cargo install --locked --path cli");
        }

        let mut reporter = self.lock();
        self.done.store(0, Ordering::Relaxed);
        reporter.complete_stage();
        if matches!(reporter.output, Output::Nothing) {
            return;
        }
        reporter.stage = Some(Stage { name: stage, total: total_bytes, started: Instant::now() });
        reporter.emit("begin", 0);
        self.next_update_ms.store(
            self.elapsed_ms().saturating_add(UPDATE_INTERVAL.as_millis() as u64),
            Ordering::Relaxed,
        );
    }

    fn advance(&self, bytes: u64) {
        let done = self.done.fetch_add(bytes, Ordering::Relaxed).saturating_add(bytes);
        let (now, next) = (self.elapsed_ms(), self.next_update_ms.load(Ordering::Relaxed));
        if now < next {
            return;
        }

        // If several threads come at the same time, one of them updates the output and the others
        // continue to work.
        let later = now.saturating_add(UPDATE_INTERVAL.as_millis() as u64);
        if self
            .next_update_ms
            .compare_exchange(next, later, Ordering::Relaxed, Ordering::Relaxed)
            .is_ok()
        {
            let mut reporter = self.lock();
            if self.started.elapsed() >= BAR_DELAY {
                reporter.show_bar();
            }
            reporter.emit("progress", done);
        }
    }

    fn remains(&self, path: &Path) {
        let remove_command = ["rm".as_ref(), "-r".as_ref(), "--".as_ref(), path.as_os_str()];
        self.note(&format!(
            "warning: an earlier run was killed and left {} behind; remove it with: {}",
            path.display(),
            shell::line(remove_command)
        ));
    }

    fn interrupted(&self) -> bool {
        self.interrupt.load(Ordering::Relaxed)
    }
}

impl Drop for Ui {
    fn drop(&mut self) {
        self.finish();
    }
}

impl Reporter {
    /// Creates the bar for the current stage, if a bar is wanted and not shown yet.
    fn show_bar(&mut self) {
        let (Output::Bar(bar @ None), Some(stage)) = (&mut self.output, &self.stage) else {
            return;
        };
        // Compute rate and remaining time from the start of the stage. indicatif starts when the
        // bar appears, and would treat all earlier work as instantaneous.
        let started = stage.started;
        let style = ProgressStyle::with_template(
            "{msg} {wide_bar} {decimal_bytes}/{decimal_total_bytes} {rate} {left} left",
        )
        .expect("the template is a constant")
        .with_key("rate", move |state: &ProgressState, out: &mut dyn fmt::Write| {
            let _ = write!(out, "{}/s", output::size(rate(state.pos(), started) as u64));
        })
        .with_key("left", move |state: &ProgressState, out: &mut dyn fmt::Write| {
            let _ = match seconds_left(state.pos(), state.len().unwrap_or(0), started) {
                Some(seconds) => {
                    write!(
                        out,
                        "{}",
                        FormattedDuration(Duration::from_secs_f64(seconds.min(MAX_SECONDS_LEFT)))
                    )
                }
                None => out.write_str("?"),
            };
        });

        let new_bar =
            ProgressBar::with_draw_target(Some(stage.total), ProgressDrawTarget::stderr())
                .with_style(style)
                .with_message(stage.name);
        // Keeps the bar moving while a slow disk returns nothing.
        new_bar.enable_steady_tick(UPDATE_INTERVAL);
        *bar = Some(new_bar);
    }

    /// Reports that `done` bytes of the current stage are done, by moving the bar or writing a line
    /// of JSON.
    fn emit(&mut self, event: &'static str, done: u64) {
        let Some(stage) = &self.stage else { return };
        // The total is only a maximum or an estimate.
        let done = done.min(stage.total);
        match &mut self.output {
            Output::Nothing | Output::Bar(None) => {}
            Output::Bar(Some(bar)) => bar.set_position(done),
            Output::Json(out) => {
                let line = serde_json::to_string(&Event::new(event, stage, done));
                // If stderr is closed, the work continues.
                let _ = writeln!(out, "{}", line.expect("an event has no failing serializer"));
            }
        }
    }

    /// Ends a stage whose work is done.
    fn complete_stage(&mut self) {
        let total = self.stage.as_ref().map_or(0, |stage| stage.total);
        self.end_stage(total);
    }

    fn end_stage(&mut self, done: u64) {
        self.emit("end", done);
        self.stage = None;
        if let Output::Bar(bar) = &mut self.output
            && let Some(bar) = bar.take()
        {
            bar.finish_and_clear();
        }
    }
}

impl Event {
    fn new(event: &'static str, stage: &Stage, done: u64) -> Self {
        let millis = |seconds: f64| (seconds * 1000.0).round() / 1000.0;
        Self {
            event,
            stage: stage.name,
            done_bytes: done,
            total_bytes: stage.total,
            seconds: millis(stage.started.elapsed().as_secs_f64()),
            bytes_per_second: rate(done, stage.started) as u64,
            seconds_left: seconds_left(done, stage.total, stage.started).map(millis),
        }
    }
}

/// Returns the rate in bytes per second since `started`.
fn rate(done: u64, started: Instant) -> f64 {
    let seconds = started.elapsed().as_secs_f64();
    if seconds > 0.0 { done as f64 / seconds } else { 0.0 }
}

/// Estimates the remaining time from the rate so far. Returns `None` if nothing is done yet.
fn seconds_left(done: u64, total: u64, started: Instant) -> Option<f64> {
    let rate = rate(done, started);
    (rate > 0.0).then(|| total.saturating_sub(done) as f64 / rate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone, Default)]
    struct Written(Arc<Mutex<Vec<u8>>>);

    impl Write for Written {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().write(bytes)
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    impl Written {
        fn events(&self) -> Vec<serde_json::Value> {
            let text = String::from_utf8(self.0.lock().unwrap().clone()).unwrap();
            text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
        }
    }

    #[test]
    fn json_progress_frames_each_stage_and_counts_what_all_threads_did() {
        let written = Written::default();
        let ui = Ui::with_output(Output::Json(Box::new(written.clone())), false);
        ui.begin("pages", 1000);
        std::thread::scope(|scope| {
            for _ in 0..10 {
                scope.spawn(|| (0..100).for_each(|_| ui.advance(1)));
            }
        });
        ui.begin("keys", 5);
        drop(ui);
        let events = written.events();
        let framing: Vec<_> = events
            .iter()
            .filter(|event| event["event"] != "progress")
            .map(|event| {
                (
                    event["event"].as_str().unwrap(),
                    event["stage"].as_str().unwrap(),
                    event["doneBytes"].as_u64().unwrap(),
                )
            })
            .collect();
        assert_eq!(
            framing,
            [
                ("begin", "pages", 0),
                ("end", "pages", 1000),
                ("begin", "keys", 0),
                ("end", "keys", 0)
            ]
        );
        assert_eq!(events[0]["totalBytes"], 1000);
        assert!(events[0]["secondsLeft"].is_null());
    }

    #[test]
    fn progress_ends_at_its_total_where_the_work_ended_well() {
        for (advanced, complete, expected) in
            [(700, true, 1000), (700, false, 700), (1300, false, 1000)]
        {
            let written = Written::default();
            let ui = Ui::with_output(Output::Json(Box::new(written.clone())), false);
            ui.begin("pages", 1000);
            ui.advance(advanced);
            if complete {
                ui.complete();
            }
            drop(ui);
            let events = written.events();
            let ends: Vec<_> = events.iter().filter(|event| event["event"] == "end").collect();
            assert_eq!(ends.len(), 1, "{advanced} {complete}");
            assert_eq!(ends[0]["doneBytes"], expected);
        }
    }

    #[test]
    fn json_progress_comes_while_work_goes_on_but_not_for_every_byte() {
        let written = Written::default();
        let ui = Ui::with_output(Output::Json(Box::new(written.clone())), false);
        ui.begin("pages", 1 << 40);
        let until = Instant::now() + 3 * UPDATE_INTERVAL;
        while Instant::now() < until {
            ui.advance(1);
        }
        let count = written.events().iter().filter(|event| event["event"] == "progress").count();
        assert!((1..=3).contains(&count), "{count}");
    }

    #[test]
    fn quiet_wins_over_every_way_to_show_progress() {
        for mode in [ProgressKind::Auto, ProgressKind::Json, ProgressKind::None] {
            assert!(matches!(Ui::new(mode, true).lock().output, Output::Nothing));
        }
    }

    #[test]
    fn the_first_signal_is_a_wish_to_stop() {
        let ui = Ui::with_output(Output::Nothing, true);
        ui.catch_signals().unwrap();
        assert!(!ui.interrupted());
        signal_hook::low_level::raise(SIGTERM).unwrap();
        assert!(ui.interrupted());
    }
}
