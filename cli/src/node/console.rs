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

/// The user of a command that changes a node.
#[derive(Clone, Copy)]
pub struct Console<'c> {
    context: &'c Context,
    /// Whether `--yes` answers.
    pub has_agreed: bool,
    pub is_dry_run: bool,
}

impl<'c> Console<'c> {
    /// Refuses at once if nobody could answer.
    pub fn new(context: &'c Context, has_agreed: bool, is_dry_run: bool) -> Result<Self> {
        ensure!(
            has_agreed || is_dry_run || io::stdin().is_terminal(),
            "no terminal is available for the confirmation prompt: review the plan with --dry-run, then confirm it with --yes"
        );
        Ok(Self { context, has_agreed, is_dry_run })
    }

    /// Prints a line. The work goes on if nobody reads it any more.
    pub fn say(&self, lead: &str, text: &str) {
        self.print(&wrapped(lead, &visible(text.as_bytes())));
    }

    pub fn show_choices(&self, choices: &[Alternative]) {
        self.print(&String::from_iter(choices.iter().map(Alternative::lines)));
    }

    fn print(&self, line: &str) {
        self.context.ui.finish();
        let _is_closed = match self.context.global.format {
            Format::Json => io::stderr().write_all(line.as_bytes()),
            _ => io::stdout().write_all(line.as_bytes()),
        };
    }

    /// Fails unless the user agrees.
    pub fn ask(&self) -> Result<()> {
        if self.has_agreed {
            return Ok(());
        }
        io::stderr().write_all(b"Continue? [y/N] ")?;
        // A plain read would go on after Ctrl-C.
        let (input, moment) = (io::stdin(), Timespec { tv_sec: 0, tv_nsec: 100_000_000 });
        while poll(&mut [PollFd::new(&input, PollFlags::IN)], Some(&moment)).unwrap_or(0) == 0 {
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

    /// Prints the answer. Unlike the steps, it must arrive.
    pub(super) fn answer(&self, text: &str, json: &impl Serialize) -> Result<()> {
        let json =
            (self.context.global.format == Format::Json).then(|| output::json(json)).transpose()?;
        let mut out = io::stdout().lock();
        Ok(out.write_all(json.as_deref().unwrap_or(text).as_bytes()).and_then(|()| out.flush())?)
    }
}

impl Alternative {
    pub fn lines(&self) -> String {
        let [keeps, command] = [&self.keeps, &self.command].map(|it| visible(it.as_bytes()));
        wrapped("to keep ", &format!("{keeps}:")) + &command_line("  ", &command)
    }
}
