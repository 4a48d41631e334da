//! Arguments of the commands that undo a mistake.

use std::{
    ffi::OsString,
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

use clap::{ArgGroup, Args};
use etcdsnap_engine::ids::ClusterId;

use super::{At, Reading};

pub(super) const ARCHIVE_HELP: &str = "Run the archiver on the same host as a voting member, and set --endpoints to that member's address. The archiver takes a base snapshot, then follows the WAL \
until SIGTERM or Ctrl-C. When restarted, it resumes where it left off. The other commands accept DEST as an input, and `info DEST` shows the time ranges covered.

With --standby, run one archiver alongside each member. One archiver is active, and another takes over if the active archiver's member fails.

With --encrypt and without --identity, the archiver cannot read the continuous archive, so it must request every new base snapshot from the member.

Example:
  etcdsnap archive /var/lib/etcd /backups/archive --endpoints 127.0.0.1:2379 \\
    --keep 7d
  etcdsnap restore /backups/archive --before -10m --data-dir /restored";

pub(super) const PUT_BACK_HELP: &str = "The command creates each missing key in a transaction that first checks that the key is still missing. The command never deletes keys and is safe to rerun. Exit code 1 means that a key was skipped. If etcd has purged old WAL segments, --from-wal reads the keys from the remaining entries.

Example:
  etcdsnap put-back backup.db --prefix /shop/ --endpoints 127.0.0.1:2379 \\
    --dry-run
  etcdsnap put-back /backups/archive --prefix /shop/ --before -10m \\
    --endpoints 127.0.0.1:2379";

/// Arguments of `archive`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("measured").args(["metrics", "listen_metrics"]).multiple(true)))]
pub struct Archive {
    /// The data dir of the running member.
    #[arg(value_name = "DATA-DIR")]
    pub path: PathBuf,
    /// The directory or object store prefix to write to. It must contain nothing else.
    pub dest: PathBuf,
    /// The WAL directory to read, if it is outside the member dir.
    #[arg(long, value_name = "DIR", help_heading = super::reading::WAL)]
    pub wal_dir: Option<PathBuf>,
    /// How often to store new WAL entries.
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = duration)]
    pub interval: Duration,
    /// How often to take a base snapshot.
    ///
    /// One is taken sooner after a million entries.
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = duration)]
    pub base_every: Duration,
    /// How long to keep every point in time, such as 90min, 36h, 7d or 6months. [default: forever]
    #[arg(long, value_name = "TIME", value_parser = parse_retention)]
    pub keep: Option<Duration>,
    /// Encrypt with age for this public key or file of public keys. Can be repeated.
    #[arg(long, value_name = "RECIPIENT")]
    pub encrypt: Vec<String>,
    /// Write the lag and the oldest point in time to this file every second, for the Prometheus textfile collector.
    #[arg(long, value_name = "FILE")]
    pub metrics: Option<PathBuf>,
    /// Serve /metrics and /health over HTTP. A port alone means 127.0.0.1.
    #[arg(long, value_name = "ADDRESS", value_parser = parse_metrics_address)]
    pub listen_metrics: Option<SocketAddr>,
    /// Add this label to the metrics. Can be repeated.
    #[arg(long, value_name = "NAME=VALUE", requires = "measured", value_parser = super::snapshots::parse_label)]
    pub metrics_label: Vec<(String, String)>,
    /// Wait while another archiver writes to DEST, and take over when it stops.
    #[arg(long)]
    pub standby: bool,
    /// Let the cluster with this hexadecimal ID continue a continuous archive that it has nothing in common with.
    #[arg(long, value_name = "ID")]
    pub accept_cluster: Option<ClusterId>,
    /// Let --keep remove the end of timeline N, even if the next timeline does not contain its keys. Can be repeated.
    #[arg(long, value_name = "N", requires = "keep")]
    pub release_history: Vec<u64>,
}

/// Arguments of `put-back`.
#[derive(Debug, Default, Args)]
pub struct PutBack {
    /// A continuous archive, data dir, db file or snapshot, or the output of `get -w json`.
    pub path: PathBuf,
    /// Put back the keys with this prefix. '' means all keys.
    #[arg(long, allow_hyphen_values = true)]
    pub prefix: OsString,
    /// Put back only the key that equals PREFIX.
    #[arg(long)]
    pub exact: bool,
    /// Read the keys as they were at this revision. [default: the latest]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(0..))]
    pub rev: Option<i64>,
    /// Selects the revision by time.
    #[command(flatten)]
    pub at: At,
    /// Also replace keys whose value or lease differs.
    #[arg(long)]
    pub overwrite: bool,
    /// If a key's lease no longer exists, write the key without a lease. The key then never expires.
    #[arg(long)]
    pub detach_leases: bool,
    /// With --from-wal, also write the values of unconditional puts that etcd may have refused.
    #[arg(long)]
    pub include_unproven: bool,
    /// Accept a JSON dump in which no key has a value.
    #[arg(long)]
    pub allow_empty_values: bool,
    /// Also write Kubernetes objects. This skips admission control and IP allocation.
    #[arg(long)]
    pub bypass_api_server: bool,
    /// The server's quota, if the server does not report it (before etcd 3.6). Keys that may exceed the quota are refused.
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(u64).range(1..))]
    pub quota_backend_bytes: Option<u64>,
    /// Show what would change on the server, without writing anything.
    #[arg(long)]
    pub dry_run: bool,
    /// Selects the state to read.
    #[command(flatten)]
    pub reading: Reading,
}

/// Parses an IP address with a port. A port alone, or one of `localhost`, is on 127.0.0.1.
fn parse_metrics_address(text: &str) -> Result<SocketAddr, &'static str> {
    let port = text.trim_prefix("localhost:").parse::<u16>();
    port.map(|port| (Ipv4Addr::LOCALHOST, port).into())
        .or_else(|_| text.parse())
        .map_err(|_| "expected a port, or an IP address with a port, such as 2479 or 0.0.0.0:2479")
}

/// Parses the duration of `--keep`, and refuses the unit `m`. That unit means months in
/// `--keep-within` and minutes in other durations, so a wrong guess would remove months of history.
fn parse_retention(text: &str) -> Result<Duration, String> {
    let parsed = duration(text)?;
    let is_letter = |it: char| it.is_alphabetic();
    let is_whole_unit = |&index: &usize| {
        !text[..index].ends_with(is_letter) && !text[index + 1..].starts_with(is_letter)
    };
    let Some(index) = text.match_indices('m').map(|(index, _)| index).find(is_whole_unit) else {
        return Ok(parsed);
    };
    let (before, after) = (&text[..index], &text[index + 1..]);
    Err(format!(
        "the unit m is ambiguous: write {before}min{after} for minutes, or {before}months{after} for months"
    ))
}

fn duration(text: &str) -> Result<Duration, &'static str> {
    let parsed =
        humantime::parse_duration(text).ok().filter(|time| *time >= Duration::from_millis(10));
    parsed.ok_or("expected a duration of at least 10ms, such as 500ms, 2h or 7d")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retention_needs_minutes_or_months_spelled_out() {
        let refusal = parse_retention("6m").unwrap_err();
        assert!(refusal.contains("6min for minutes, or 6months for months"), "{refusal}");
        for text in ["6 m", "1y6m", "6m2d", "10ms 6m"] {
            assert!(parse_retention(text).unwrap_err().contains("ambiguous"), "{text}");
        }
        assert_eq!(parse_retention("6min"), Ok(Duration::from_secs(360)));
        assert_eq!(parse_retention("10ms"), Ok(Duration::from_millis(10)));
        assert!(parse_retention("6months").unwrap() > Duration::from_secs(180 * 86_400));
    }
}
