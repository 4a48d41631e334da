//! Arguments of `what-happened`.

use std::path::PathBuf;

use clap::Args;

use super::{
    Period, Reading,
    time::{Moment, time},
};

/// Arguments of `what-happened`.
#[derive(Debug, Args)]
pub struct WhatHappened {
    /// Data dirs, backups, directories of backups, or continuous archives.
    #[arg(required = true, value_name = "PATH")]
    pub paths: Vec<PathBuf>,
    /// Show only what may have happened since this time, such as 10m (ago) or '2026-11-23 21:25'.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = time)]
    since: Option<Moment>,
    /// Show only what may have happened by this time.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = time)]
    until: Option<Moment>,
    /// The WAL directory to read, if it is outside the member dir.
    #[arg(long, value_name = "DIR", help_heading = super::reading::WAL)]
    pub wal_dir: Option<PathBuf>,
    #[command(flatten)]
    salvaging: super::reading::AlwaysSalvaging,
}

impl WhatHappened {
    pub fn period(&self) -> Period {
        Period { since: self.since, until: self.until }
    }

    pub fn reading(&self) -> Reading {
        Reading { wal_dir: self.wal_dir.clone(), ..Reading::default() }
    }
}
