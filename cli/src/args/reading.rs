//! Inputs, and which state of them to read.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use etcdsnap_engine::{member, source::Access};

use super::{At, When};

/// The heading of the flags about the WAL. Few people need them, and clap prints flags with a
/// heading after the others.
pub(super) const WAL: &str = "WAL options";

/// One input.
#[derive(Debug, Args)]
pub struct Input {
    /// A data dir, member dir, db file, snapshot or continuous archive.
    pub path: PathBuf,
    /// Selects the state to read.
    #[command(flatten)]
    pub reading: Reading,
    /// Whether to check a snapshot's checksum.
    #[command(flatten)]
    pub hashing: Hashing,
}

/// One input at one moment.
#[derive(Debug, Args)]
pub struct InputAt {
    /// The input.
    #[command(flatten)]
    pub input: Input,
    /// Selects the moment to read.
    #[command(flatten)]
    pub when: When,
}

/// Several inputs.
#[derive(Debug, Default, Args)]
pub struct Inputs {
    /// Data dirs, member dirs, db files, snapshots, or directories of backups.
    #[arg(required = true, value_name = "PATH")]
    pub paths: Vec<PathBuf>,
    /// Selects the state of data dirs to read.
    #[command(flatten)]
    pub reading: Reading,
}

/// The input of commands that read only the db file, such as `check`.
#[derive(Debug, Args)]
pub struct File {
    /// A data dir, member dir, db file or snapshot.
    pub path: PathBuf,
}

/// Selects the state of a data dir to read.
#[derive(Clone, Debug, Default, Args)]
pub struct Reading {
    /// Read only the db file, without the WAL entries that it does not contain yet.
    #[arg(long, help_heading = WAL)]
    pub no_wal: bool,
    /// The WAL directory to read, if it is outside the member dir. With a db file or snapshot, this is a WAL that continues it.
    #[arg(long, value_name = "DIR", conflicts_with = "no_wal", help_heading = WAL)]
    pub wal_dir: Option<PathBuf>,
    /// Which entries of the WAL to apply.
    #[command(flatten)]
    pub until: Until,
    /// Also open bbolt files of other programs.
    #[arg(skip)]
    pub any_program: bool,
}

/// The flag of the commands that print, serve or hash values.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct Hashing {
    /// Do not check the SHA-256 checksum of a snapshot. This is faster, but a changed value goes unnoticed.
    #[arg(long, hide_short_help = true)]
    pub skip_hash_check: bool,
}

/// The flag of the commands that only print keys, history or objects.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct Salvaging {
    /// Read what is left of a damaged input, and report what is missing. The exit code is then 1.
    #[arg(long)]
    pub salvage: bool,
}

/// The same flag for the commands that always read a damaged input.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct AlwaysSalvaging {
    /// Has no effect, because this command always shows what is left of a damaged input.
    #[arg(long, hide_short_help = true)]
    salvage: bool,
}

/// Arguments of `info`.
#[derive(Debug, Args)]
pub struct Info {
    /// The input, and the point in time to read.
    #[command(flatten)]
    pub input: InputAt,
    #[command(flatten)]
    salvaging: AlwaysSalvaging,
}

/// Selects the WAL entries to apply, and the db to which they are applied.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct Until {
    /// Which WAL entries to apply.
    #[command(flatten)]
    pub which: Which,
    /// Apply the WAL only up to this raft index, or gardener's delta snapshots up to this revision. In `log` and `diff`, --to is always a revision.
    #[arg(long, value_name = "INDEX", conflicts_with = "no_wal", help_heading = WAL)]
    pub to: Option<u64>,
    /// Rebuild the data from the WAL alone, without the db. The WAL must contain every entry since the first.
    #[arg(long, conflicts_with = "no_wal", help_heading = WAL)]
    pub from_wal: bool,
}

/// Selects WAL entries by whether they are committed.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct Which {
    /// Which WAL entries to apply.
    #[arg(
        long,
        value_enum,
        value_name = "WHICH",
        default_value = "all",
        conflicts_with = "no_wal",
        help_heading = WAL
    )]
    pub commit: Commit,
}

/// Which WAL entries to apply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Commit {
    /// Every entry that the member has, because it may have acknowledged any of them to a client.
    #[default]
    All,
    /// Only the entries that the member's files prove to be committed.
    Known,
}

/// Like [`Reading`], for commands whose `--to` is a revision.
#[derive(Clone, Debug, Default, Args)]
pub struct ReadingWhole {
    /// Read only the db file, without the WAL entries that it does not contain yet.
    #[arg(long, help_heading = WAL)]
    pub no_wal: bool,
    /// The WAL directory to read, if it is outside the member dir. With a db file or snapshot, this is a WAL that continues it.
    #[arg(long, value_name = "DIR", conflicts_with = "no_wal", help_heading = WAL)]
    pub wal_dir: Option<PathBuf>,
    /// Which WAL entries to apply.
    #[command(flatten)]
    pub which: Which,
    /// Rebuild the data from the WAL alone, without the db. The WAL must contain every entry since the first.
    #[arg(long, conflicts_with = "no_wal", help_heading = WAL)]
    pub from_wal: bool,
}

impl ReadingWhole {
    /// Converts to the arguments of other commands.
    pub fn reading(&self) -> Reading {
        let until = Until { which: self.which, to: None, from_wal: self.from_wal };
        Reading { no_wal: self.no_wal, wal_dir: self.wal_dir.clone(), until, any_program: false }
    }
}

impl Reading {
    /// Converts to the engine's options.
    pub fn options(&self, access: Access) -> member::Options {
        let mut options = member::Options::new(access);
        // The program prints what may be missing, and exits with 1.
        options.accept_loss = true;
        options.no_wal = self.no_wal;
        options.from_wal = self.until.from_wal;
        options.wal_dir.clone_from(&self.wal_dir);
        options.commit = self.until.which.commit.into();
        options.to = self.until.to;
        options.any_program = self.any_program;
        options
    }
}

impl From<Commit> for member::Commit {
    fn from(commit: Commit) -> Self {
        match commit {
            Commit::All => member::Commit::All,
            Commit::Known => member::Commit::Known,
        }
    }
}

/// The two states that a command compares.
#[derive(Debug, Args)]
pub struct Sides {
    /// The first input: a data dir, member dir, db file, snapshot or continuous archive.
    #[arg(value_name = "A")]
    pub before: PathBuf,
    /// The second input. Without it, the command compares two revisions of the first.
    #[arg(value_name = "B")]
    pub after: Option<PathBuf>,
    /// Which state of data dirs.
    #[command(flatten)]
    pub reading: ReadingWhole,
    /// Whether to check a snapshot's checksum.
    #[command(flatten)]
    pub hashing: Hashing,
    /// Read the first input at this revision or time, such as -2h or '2026-11-23 21:25'.
    ///
    /// Every change that may be later than that time is listed. [default: the latest]
    #[arg(long, value_name = "REV|TIME", allow_hyphen_values = true, value_parser = parse_moment)]
    pub from: Option<When>,
    /// Read the second input, or the only one, at this revision or time.
    ///
    /// Every change that may be earlier than that time is listed. In `history` and most other commands, --to is a raft index instead. [default: the latest]
    #[arg(long, value_name = "REV|TIME", allow_hyphen_values = true, value_parser = parse_moment)]
    pub to: Option<When>,
    /// Whether to read a damaged input.
    #[command(flatten)]
    pub salvaging: Salvaging,
}

/// Parses a revision or a time.
fn parse_moment(text: &str) -> Result<When, String> {
    match text.parse() {
        Ok(rev @ 1..) => Ok(When { rev, at: At::default() }),
        Ok(_) => Err("revisions begin at 1".to_owned()),
        Err(_) => Ok(When { rev: 0, at: At { at: Some(super::time::time(text)?), before: None } }),
    }
}
