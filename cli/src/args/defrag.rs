//! The arguments of `defrag`.

use std::{path::PathBuf, time::Duration};

use clap::Args;

pub const DEFRAG_HELP: &str = "\
Stop etcd first, and defragment one member at a time. The disk must have enough space for both the old and the new db. The new db has \
the same records, owner and mode. The WAL is neither applied nor changed.

Exit code 1 means that the db is damaged. Exit code 2 means that the db is in use or could not be replaced.

Example:
  etcdsnap defrag --data-dir /var/lib/etcd";

/// Arguments of `defrag`.
#[derive(Debug, Args)]
pub struct Defrag {
    /// The data dir of the member. Stop its etcd first.
    #[arg(long, value_name = "DIR")]
    pub data_dir: PathBuf,
    /// Wait this long for the lock on the db, such as 10s, or 0 for no limit. By default, a locked db is refused at once.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    pub timeout: Option<Duration>,
    /// Verify the db and show its new size, without changing it.
    #[arg(long)]
    pub dry_run: bool,
}
