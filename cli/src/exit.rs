//! Decides the exit code. No other module does.

use std::{
    env,
    io::{self, IsTerminal as _, Write},
    panic,
    process::ExitCode,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use clap::error::ContextValue;
use etcdsnap_engine::{Cause, Error, ErrorKind, Hint, SystemFault, finding::Integrity, snapshot};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use signal_hook::{consts::SIGABRT, flag::register_conditional_shutdown, low_level};

use crate::{
    args::secrets,
    hint,
    output::{self, Guarded, Judgement, Spool, error_line, visible},
};

/// The exit codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exit {
    /// The command succeeded, and the input is sound.
    Success = 0,
    /// The command succeeded but found damage or a difference, or it failed because the input is
    /// damaged.
    Damage = 1,
    /// The command failed.
    Failure = 2,
}

impl Exit {
    /// Returns the exit code of a command that has run, and whose check has passed or not.
    pub fn success_if(has_passed: bool) -> Self {
        if has_passed { Self::Success } else { Self::Damage }
    }
    /// Returns the exit code of a search. As in grep, it is 0 with a match and 1 without. A search
    /// that has not covered everything cannot show that there is no match, so it fails instead.
    pub fn of_search(has_match: bool, is_complete: bool) -> Self {
        match (has_match, is_complete) {
            (true, _) => Self::Success,
            (false, true) => Self::Damage,
            (false, false) => Self::Failure,
        }
    }
}

impl From<Integrity> for Exit {
    fn from(integrity: Integrity) -> Self {
        Self::success_if(integrity.is_intact())
    }
}

/// The result of a command: its standard output and exit code.
#[derive(Debug)]
pub struct Answer {
    /// Text for standard output. These are bytes because keys and values may not be UTF-8.
    pub text: Vec<u8>,
    /// More output after `text`, if it may be as long as the input.
    pub long: Option<Spool>,
    /// The exit code.
    pub exit: Exit,
    /// The offset in `text` at which the notices that were held back are printed.
    pub notices_at: usize,
}

impl Answer {
    /// Creates an answer about a sound input.
    pub fn success(text: impl Into<Vec<u8>>) -> Self {
        Self::new(text, Exit::Success)
    }

    /// Creates an answer with the exit code `exit`.
    pub fn new(text: impl Into<Vec<u8>>, exit: Exit) -> Self {
        Self { text: text.into(), long: None, exit, notices_at: 0 }
    }

    /// Creates an answer that begins with a verdict. The notices that were held back follow the
    /// verdict.
    pub fn judging(judgement: Judgement, exit: Exit) -> Self {
        let (text, notices_at) = judgement.render();
        Self { notices_at, ..Self::new(text, exit) }
    }

    /// Creates a long answer with the exit code `exit`.
    pub fn long(text: Spool, exit: Exit) -> Self {
        Self { long: Some(text), ..Self::new(Vec::new(), exit) }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        ExitCode::from(exit as u8)
    }
}

/// Prints the answer. If the reader has closed the pipe, ends without an error.
pub fn finish(answer: Answer) -> ExitCode {
    let stdout = io::stdout().lock();
    let mut out: Box<dyn Write> =
        if stdout.is_terminal() { Box::new(Guarded::new(stdout)) } else { Box::new(stdout) };
    let write_long = |out: &mut _| answer.long.map_or(Ok(()), |long| long.copy_to(out));
    let (verdict, rest) = answer.text.split_at(answer.notices_at);
    let printed = out.write_all(verdict).and_then(|()| out.flush());
    say_held_notices();
    let printed = printed.and_then(|()| out.write_all(rest)).and_then(|()| write_long(&mut out));

    match printed.and_then(|()| out.flush()) {
        Ok(()) => answer.exit.into(),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => answer.exit.into(),
        Err(error) => {
            say(&format!("error: write to standard output: {error}"));
            Exit::Failure.into()
        }
    }
}

/// Runs `print`, but ends the process as soon as `signal` is set. Nothing may be left to clean up.
///
/// A write may wait for a full pipe, so a thread of the idle `pool` watches the flag.
pub fn unless_interrupted(
    pool: &rayon::ThreadPool,
    signal: &Arc<AtomicBool>,
    print: impl FnOnce() -> ExitCode,
) -> ExitCode {
    const CHECK_INTERVAL: Duration = Duration::from_millis(20);

    let watched = Arc::clone(signal);
    pool.spawn(move || {
        loop {
            thread::sleep(CHECK_INTERVAL);
            end_if_interrupted(&watched);
        }
    });

    let code = print();
    // Ctrl-C also ends the reader of a pipe, and with it the printing.
    end_if_interrupted(signal);
    code
}

fn end_if_interrupted(signal: &AtomicBool) {
    static ENDING: Mutex<()> = Mutex::new(());

    if !signal.load(Ordering::Relaxed) {
        return;
    }
    let _only_caller = ENDING.lock();

    // Standard error may be the same full pipe as standard output.
    let mut stderr = io::stderr();
    let ready = poll(&mut [PollFd::new(&stderr, PollFlags::OUT)], Some(&Timespec::default()));
    if ready.is_ok_and(|count| count > 0) {
        let _closed = stderr.write_all(error_line("error: interrupted").as_bytes());
    }
    low_level::exit(Exit::Failure as i32);
}

/// Prints the notices that were held back for a verdict.
pub fn say_held_notices() {
    output::notice(&output::release_notices());
}

/// Prints why a command failed, and the `next` command. If the input is damaged, the findings come
/// between them, unless `quiet` is set.
pub fn fail(error: &anyhow::Error, quiet: bool, next: Option<&str>) -> ExitCode {
    let notices = output::release_notices();

    // A second piece of advice would compete with the command.
    let mut hint = engine_error(error).and_then(Error::next);
    hint.take_if(|hint| {
        next.is_some() && (hint::is_about_damaged_db(*hint) || *hint == Hint::Verify)
    });
    let text = with_hint(format!("error: {error:#}"), SystemFault::of(error.as_ref()), hint);
    say(&visible(text.as_bytes()));

    if !quiet
        && let Some(Cause::Snapshot(snapshot::Error::Damaged { findings })) =
            engine_error(error).map(Error::cause)
    {
        let (main, others) = output::main_findings(findings);
        main.into_iter().map(output::finding).chain(others).for_each(|line| say(&line));
    }
    output::notice(&notices);

    offer_explanation(quiet);
    next.into_iter().for_each(|command| say_command("next: ", command));
    fail_code(error).into()
}

/// Prints a mistake in the command line, or the help that it asks for. clap repeats arguments as
/// they were typed, so it only prints the error itself if no secret or control character can show.
pub fn usage(mut error: clap::Error) -> ExitCode {
    let has_control_character = escape_quoted_arguments(&mut error)
        || env::args_os().any(|word| visible(word.as_encoded_bytes()) != word.to_string_lossy());
    let mut text = match secrets::safe_error_text(&error) {
        Some(text) => text,
        None if has_control_character && error.use_stderr() => error.to_string(),
        None => error.exit(),
    };
    // The message of a value's parser may quote the value too.
    if let Some(cause) = std::error::Error::source(&error) {
        let cause = secrets::hidden(&cause.to_string());
        text = text.replace(&cause, &output::escape(&cause));
    }
    text.lines().for_each(|line| say_unwrapped(&output::escape(line)));
    Exit::Failure.into()
}

/// Escapes the arguments and tips in `error`, whose line breaks could not be told from clap's own in
/// its text. Returns whether there was anything to escape.
fn escape_quoted_arguments(error: &mut clap::Error) -> bool {
    let is_raw = |text: &str| output::escape(text) != text;
    // A secret is only recognised as it was typed.
    let escaped = |text: &str| output::escape(&secrets::hidden(text));
    let changed = Vec::from_iter(error.context().filter_map(|(kind, value)| match value {
        ContextValue::String(text) if is_raw(text) => {
            Some((kind, ContextValue::String(escaped(text))))
        }
        ContextValue::StyledStrs(tips) if tips.iter().any(|tip| is_raw(&tip.to_string())) => {
            let tips = tips.iter().map(|tip| escaped(&tip.to_string()).into());
            Some((kind, ContextValue::StyledStrs(tips.collect())))
        }
        _ => None,
    }));

    let has_changed = !changed.is_empty();
    for (kind, value) in changed {
        error.insert(kind, value);
    }
    has_changed
}

/// After all other output, prints how to look up the codes of findings.
pub fn offer_explanation(quiet: bool) {
    if let Some(line) = output::explanation().filter(|_| !quiet) {
        say(&line);
    }
}

/// Prints the error and what to do next.
pub fn say_error(error: &anyhow::Error) {
    say(&visible(format!("error: {}", sentence(error)).as_bytes()));
}

/// Describes the error and what to do next in one sentence.
pub fn sentence(error: &anyhow::Error) -> String {
    with_hint(
        format!("{error:#}"),
        SystemFault::of(error.as_ref()),
        engine_error(error).and_then(Error::next),
    )
}

/// Like [`sentence`], for an error of the engine.
pub fn engine_sentence(error: &Error) -> String {
    // The debug text has all causes.
    with_hint(format!("{error:?}"), SystemFault::of(error), error.next())
}

/// Adds what to do next to the `text` of an error. The advice for a `fault` of the machine takes
/// precedence, because the engine's `next` step cannot work until the fault is fixed.
pub fn with_hint(text: String, fault: Option<SystemFault>, next: Option<Hint>) -> String {
    let advice = match (fault, next) {
        // The engine's advice about a changing file is more specific.
        (None | Some(SystemFault::FileChanged), Some(next)) => Some(hint::advice(next)),
        _ => fault.and_then(hint::of_fault).map(str::to_owned),
    };
    match advice {
        Some(advice) => format!("{text}; {advice}"),
        None => text,
    }
}

/// Finds the engine's error among the causes of `error`.
fn engine_error(error: &anyhow::Error) -> Option<&Error> {
    error.chain().find_map(|cause| cause.downcast_ref())
}

/// Prints a line on standard error, without the secrets of the command line.
pub fn say(line: &str) {
    output::notice(&error_line(&secrets::hidden(line)));
}

/// Prints a line on standard error without wrapping it, for commands to paste and rows of a list.
pub fn say_unwrapped(line: &str) {
    output::notice(&format!("{line}\n"));
}

/// Prints a command after `first`, such as `next: `, on standard error.
pub fn say_command(first: &str, command: &str) {
    output::notice(&output::error_command_line(first, &visible(command.as_bytes())));
}

/// The kind of `error`, if it comes from the engine.
fn kind(error: &anyhow::Error) -> Option<ErrorKind> {
    engine_error(error).map(Error::kind)
}

/// Returns 1 for damage in the input and 2 for all other errors.
pub fn fail_code(error: &anyhow::Error) -> Exit {
    match kind(error) {
        Some(ErrorKind::Damage) => Exit::Damage,
        _ => Exit::Failure,
    }
}

/// Turns an abort into exit code 2. If an allocation fails that cannot return an error, Rust prints
/// "memory allocation of N bytes failed" and aborts. Nothing is unwound, so temporary files stay,
/// as they do after a kill.
pub fn on_abort() {
    let always = Arc::new(AtomicBool::new(true));
    // If the system refuses the handler, an abort stays an abort.
    let _refused = register_conditional_shutdown(SIGABRT, Exit::Failure as i32, always);
}

/// Turns a panic into one sentence and exit code 2. Libraries panic if they cannot get memory or a
/// thread. Any other panic is a bug in the program, whatever the input is.
pub fn on_panic(work: impl FnOnce() -> ExitCode + panic::UnwindSafe) -> ExitCode {
    panic::set_hook(Box::new(|info| {
        // Any other call could overwrite the error number.
        let os_error = io::Error::last_os_error().kind();
        let text = info.payload().downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| info.payload().downcast_ref::<&str>().copied());
        let line = match describe_shortage(text.unwrap_or_default(), os_error) {
            Some(shortage) => format!("error: {shortage}"),
            None => format!(
                "error: internal error (a bug in etcdsnap); please report it, and include the command that you ran: {info}"
            ),
        };
        say(&visible(line.as_bytes()));
    }));

    let code = panic::catch_unwind(work).unwrap_or_else(|_| Exit::Failure.into());
    say_held_notices();
    code
}

/// Returns the message for a panic with this `text`, if a lack of threads or memory has caused it.
fn describe_shortage(text: &str, os_error: io::ErrorKind) -> Option<String> {
    // The first text is that of `std`, the second that of tokio.
    if text.contains("failed to spawn thread") || text.contains("can't spawn worker thread") {
        Some(format!("failed to start a thread; {}", hint::THREADS))
    } else if os_error == io::ErrorKind::OutOfMemory {
        Some(format!("out of memory: {text}; {}", hint::MEMORY))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_follows_the_cause_and_not_the_name_of_the_file() {
        let failed = |errno: rustix::io::Errno, path: &'static str| {
            sentence(&anyhow::Error::new(io::Error::from(errno)).context(path))
        };
        assert!(failed(rustix::io::Errno::NOSPC, "a.db").contains("; free some space"));
        for path in ["out of memory: a.db", "changed while it was read"] {
            assert!(!failed(rustix::io::Errno::NOENT, path).contains(';'), "{path}");
        }
    }
}
