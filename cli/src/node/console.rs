//! Shows a plan and its steps while they happen, and asks the user.

use std::io::{self, IsTerminal as _, Write as _};

use anyhow::{Result, ensure};
use etcdsnap_engine::progress::Progress as _;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde::Serialize;

use super::observation::Alternative;
use crate::{
    args::Format,
    context::Context,
    output::{self, command_line, visible, wrapped},
};

/// The terminal of a command that changes a node.
#[derive(Clone, Copy)]
pub struct Console<'c> {
    context: &'c Context,
    /// Whether `--yes` was given, so that there is no prompt.
    pub has_agreed: bool,
    pub is_dry_run: bool,
}

impl<'c> Console<'c> {
    /// Fails at once if the plan will need a confirmation, but there is no terminal to ask on.
    pub fn new(context: &'c Context, has_agreed: bool, is_dry_run: bool) -> Result<Self> {
        ensure!(
            has_agreed || is_dry_run || io::stdin().is_terminal(),
            "no terminal is available for the confirmation prompt: review the plan with --dry-run, then confirm it with --yes"
        );
        Ok(Self { context, has_agreed, is_dry_run })
    }

    /// Prints `text` after `lead`, wrapped and with its control characters escaped.
    pub fn say(&self, lead: &str, text: &str) {
        self.print(&wrapped(lead, &visible(text.as_bytes())));
    }

    pub fn show_choices(&self, choices: &[Alternative]) {
        self.print(&String::from_iter(choices.iter().map(Alternative::lines)));
    }

    /// Prints progress, to stderr if stdout is reserved for JSON. Errors are ignored, because the
    /// work must go on if the terminal is gone.
    fn print(&self, line: &str) {
        self.context.ui.finish();
        let _is_closed = match self.context.global.format {
            Format::Json => io::stderr().write_all(line.as_bytes()),
            _ => io::stdout().write_all(line.as_bytes()),
        };
    }

    /// Asks for confirmation, and fails unless the user agrees.
    pub fn ask(&self) -> Result<()> {
        if self.has_agreed {
            return Ok(());
        }
        io::stderr().write_all(b"Continue? [y/N] ")?;
        // This polls, because a blocking read would continue after Ctrl-C.
        let (input, poll_interval) = (io::stdin(), Timespec { tv_sec: 0, tv_nsec: 100_000_000 });
        while poll(&mut [PollFd::new(&input, PollFlags::IN)], Some(&poll_interval)).unwrap_or(0)
            == 0
        {
            self.context.ui.go_on()?;
        }

        let mut answer = String::new();
        input.read_line(&mut answer)?;
        ensure!(
            ["y", "yes"].contains(&answer.trim().to_lowercase().as_str()),
            "you did not confirm the plan, so the data was not changed"
        );
        Ok(())
    }

    /// Prints the result of the command. Unlike in [`Self::print`], a failed write is an error.
    pub(super) fn answer(&self, text: &str, json: &impl Serialize) -> Result<()> {
        let json =
            (self.context.global.format == Format::Json).then(|| output::json(json)).transpose()?;
        let mut out = io::stdout().lock();
        Ok(out.write_all(json.as_deref().unwrap_or(text).as_bytes()).and_then(|()| out.flush())?)
    }
}

impl Alternative {
    /// Formats what this choice keeps, with its command on the next line.
    pub fn lines(&self) -> String {
        let [keeps, command] = [&self.keeps, &self.command].map(|it| visible(it.as_bytes()));
        wrapped("to keep ", &format!("{keeps}:")) + &command_line("  ", &command)
    }
}
