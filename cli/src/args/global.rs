//! Flags of every command.

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
};

use clap::{Args, ValueEnum};
use etcdsnap_engine::internal::shell;

/// The heading of these flags in the help and the man pages.
pub(super) const HEADING: &str = "Global options";

/// Flags of every command.
#[derive(Debug, Args)]
pub struct Global {
    /// Output format. You can also write -o, unless the command uses -o for something else.
    #[arg(short = 'w', long = "write-out", value_enum, default_value = "simple", global = true, help_heading = HEADING)]
    pub format: Format,
    /// Number of threads, at most 1024. The result is the same for any number. [default: one for each CPU core]
    #[arg(long, global = true, help_heading = HEADING, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub threads: Option<u16>,
    /// Print no progress and no warnings on stderr.
    #[arg(short, long, global = true, help_heading = HEADING)]
    pub quiet: bool,
    /// Also print alternatives, counters that are zero, and notes that need no action.
    #[arg(short, long, global = true, help_heading = HEADING)]
    pub verbose: bool,
    /// How to show progress on stderr.
    #[arg(long, value_enum, default_value = "auto", global = true, help_heading = HEADING)]
    pub progress: ProgressKind,
    /// Read files instead of mapping them into memory.
    #[arg(long, global = true, help_heading = HEADING)]
    pub no_mmap: bool,
    /// Decrypt the input with the age identity (private key) in this file. Can be repeated.
    #[arg(long, global = true, help_heading = HEADING, value_name = "FILE")]
    pub identity: Vec<PathBuf>,
    /// Allow the decrypted content of an input to be written to a temporary file on disk.
    #[arg(long, global = true, help_heading = HEADING, conflicts_with = "no_plaintext_temp")]
    pub allow_plaintext_temp: bool,
    /// Fail if a backup that is being encrypted does not fit into memory, instead of using a temporary file on disk.
    #[arg(long, global = true, help_heading = HEADING)]
    pub no_plaintext_temp: bool,
    /// The backup to read, if a tar or zip file contains several.
    #[arg(long, global = true, help_heading = HEADING, value_name = "NAME")]
    pub entry: Option<String>,
    /// The largest size to which a compressed input may expand, such as 200GiB. [default: derived from its size]
    #[arg(long, global = true, help_heading = HEADING, value_name = "SIZE", value_parser = |text: &str| parse_size::parse_size(text))]
    pub max_unpacked: Option<u64>,
}

impl Global {
    /// Returns the flags that another command needs to open the same inputs.
    pub fn input_flags(&self) -> Vec<OsString> {
        let identities =
            self.identity.iter().map(|file| ("--identity", shell::operand(file).into_owned()));
        let entry = self
            .entry
            .as_ref()
            .map(|name| ("--entry", shell::operand(Path::new(name)).into_owned()));
        let limit = self.max_unpacked.map(|bytes| ("--max-unpacked", bytes.to_string().into()));
        let values =
            identities.chain(entry).chain(limit).flat_map(|(flag, value)| [flag.into(), value]);
        values.chain(self.plaintext_flag().map(Into::into)).collect()
    }

    /// The flag about plaintext in temporary files, if one was passed.
    pub fn plaintext_flag(&self) -> Option<&'static str> {
        let forbidding = self.no_plaintext_temp.then_some("--no-plaintext-temp");
        forbidding.or(self.allow_plaintext_temp.then_some("--allow-plaintext-temp"))
    }
}

/// Output formats, with etcdutl's names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Plain text.
    Simple,
    /// A table.
    Table,
    /// JSON for scripts, with stable field names.
    Json,
    /// One field per line.
    Fields,
}

/// How progress is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ProgressKind {
    /// A progress bar if stderr is a terminal and the work takes longer than half a second.
    Auto,
    /// One JSON event per line.
    Json,
    /// No progress.
    None,
}
