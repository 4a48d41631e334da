//! Parses times.

use std::time::SystemTime;

use clap::Args;
use etcdsnap_engine::time::Time;

/// Selects a revision by time.
#[derive(Clone, Copy, Debug, Args)]
pub struct At {
    /// Use the latest revision at this time: RFC 3339, or how long ago, such as -90m. Prints the revision and how certain it is.
    #[arg(long, value_name = "TIME", conflicts_with = "rev", allow_hyphen_values = true, value_parser = time)]
    pub at: Option<Time>,
}

/// Parses an RFC 3339 time, or how long ago it was, such as `-90m`.
pub(super) fn time(text: &str) -> Result<Time, String> {
    let ago = text.strip_prefix('-').and_then(|ago| humantime::parse_duration(ago).ok());
    let ago = ago.map(|ago| Time::from(SystemTime::now()).minus(ago).whole());
    ago.or_else(|| Time::parse(text)).ok_or_else(|| {
        "expected a time such as 2026-11-23T21:25:02Z, or how long ago, such as -90m".to_owned()
    })
}
