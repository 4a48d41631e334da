//! Arguments of the commands for a directory of backups.

use std::path::PathBuf;

use clap::Args;
use etcdsnap_engine::shelf::{Age, Policy};

/// Arguments of `list`.
#[derive(Debug, Args)]
pub struct List {
    /// A directory of backups.
    pub dir: PathBuf,
    /// Show when each backup was verified, according to this file from `verify --state`.
    #[arg(long, value_name = "FILE")]
    pub state: Option<PathBuf>,
}

/// Arguments of `prune`.
#[derive(Debug, Args)]
pub struct Prune {
    /// A directory of backups.
    pub dir: PathBuf,
    /// Which backups stay.
    #[command(flatten)]
    pub keep: Keep,
    /// Also remove backups without readable metadata, going by their file times. These are plain snapshots, tar or zip files, and encrypted snapshots without their key.
    #[arg(long)]
    pub by_file_time: bool,
    /// Count the backups from before a restore as those of the restored cluster. The last backup before the restore and the backup that was restored are always kept.
    #[arg(long)]
    pub across_restores: bool,
    /// Show what would be removed, without removing it.
    #[arg(long)]
    pub dry_run: bool,
}

/// The rules that keep backups.
#[derive(Debug, Default, PartialEq, Eq, Args)]
pub struct Keep {
    /// Keep the N newest backups.
    #[arg(long, value_name = "N", value_parser = parse_count)]
    pub keep_last: Option<u64>,
    /// Keep the newest backup of each of the last N hours that have one.
    #[arg(long, value_name = "N", value_parser = parse_count)]
    pub keep_hourly: Option<u64>,
    /// Keep the newest backup of each of the last N days that have one.
    #[arg(long, value_name = "N", value_parser = parse_count)]
    pub keep_daily: Option<u64>,
    /// Keep the newest backup of each of the last N weeks that have one.
    ///
    /// Weeks begin on Monday.
    #[arg(long, value_name = "N", value_parser = parse_count)]
    pub keep_weekly: Option<u64>,
    /// Keep the newest backup of each of the last N months that have one.
    #[arg(long, value_name = "N", value_parser = parse_count)]
    pub keep_monthly: Option<u64>,
    /// Keep the newest backup of each of the last N years that have one.
    #[arg(long, value_name = "N", value_parser = parse_count)]
    pub keep_yearly: Option<u64>,
    /// Keep all backups within this time before the newest one, such as 36h or 1y2m3d. Here m means months.
    #[arg(long, value_name = "AGE")]
    pub keep_within: Option<Age>,
}

impl Keep {
    /// The rules as the engine takes them.
    pub fn policy(&self) -> Policy {
        Policy {
            last: self.keep_last.unwrap_or_default(),
            hourly: self.keep_hourly.unwrap_or_default(),
            daily: self.keep_daily.unwrap_or_default(),
            weekly: self.keep_weekly.unwrap_or_default(),
            monthly: self.keep_monthly.unwrap_or_default(),
            yearly: self.keep_yearly.unwrap_or_default(),
            within: self.keep_within.unwrap_or_default(),
        }
    }
}

/// Parses a number of backups, or `unlimited`.
fn parse_count(text: &str) -> Result<u64, std::num::ParseIntError> {
    if text == "unlimited" { Ok(u64::MAX) } else { text.parse() }
}
