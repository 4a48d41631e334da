//! `info`: describes a file, a data dir or a continuous archive.

use anyhow::Result;
use etcdsnap_engine::{
    clock::Start,
    diagnose::StartOutcome,
    internal::member::is_continuous,
    jobs::{
        Answered,
        info::{Info, ReadableInfo, Server, readable_info},
        moments::{Moments, moments},
    },
};

use super::Context;
use crate::{
    args::{Format, InputAt},
    exit::{Answer, Exit, say},
    input,
    output::{self, Table, escape, or_dash},
};

/// The rows that need `--verbose` if they are zero or do not apply.
const OPTIONAL_ROWS: [&str; 7] = [
    "Restored",
    "Downgrade to",
    "Entries replayed",
    "Not known to be committed",
    "Leases",
    "Alarms",
    "Users",
];

/// Prints the description, and any damage that was found.
pub fn run(context: &Context, args: &InputAt) -> Result<Answer> {
    let reading = input::at_moment(context, args)?;
    let path = &args.input.path;
    let selects_state =
        reading.to.is_some() || reading.moment.is_some() || reading.wal_dir.is_some();
    let describe_whole_archive =
        || describe_archive(context, &moments(path, &reading, &context.ui)?);
    if !selects_state && is_continuous(path, &reading.unpacking) {
        return describe_whole_archive();
    }
    let answered = readable_info(path, &reading, &context.ui)?;
    // A continuous archive inside a tar or zip file is only recognised once it is opened.
    if !selects_state && answered.state.is_continuous() {
        return describe_whole_archive();
    }

    let Answered { answer: readable, state, .. } = context.with_input_notes_printed(answered);
    output::findings(&readable.info.findings).iter().for_each(|line| say(line));
    let exit = Exit::success_if(readable.is_sound());
    let text = match context.global.format {
        Format::Json => output::json_about(&readable, [&state])?,
        format => render(format, &readable, state.rebuilt.is_some())?,
    };
    Ok(Answer::new(text, exit))
}

/// Lists the etcd versions that can start on the data, and then the others, grouped by what happens
/// instead: "3.5.37, 3.6.18; not 3.4.23 (the cluster version is 3.5.0)".
fn version_compatibility(servers: &[Server]) -> String {
    let mut parts = Vec::new();
    for (outcome, prefix) in [
        (StartOutcome::Starts, ""),
        (StartOutcome::Fails, "not "),
        (StartOutcome::WrongData, "wrong data would be served by "),
        (StartOutcome::Unknown, "unknown for "),
        (StartOutcome::Unsupported, "do not use "),
    ] {
        let servers = Vec::from_iter(servers.iter().filter(|server| server.outcome == outcome));
        for group in servers.chunk_by(|one, other| one.why == other.why) {
            let versions = Vec::from_iter(group.iter().map(|server| server.version)).join(", ");
            parts.push(match group.first().and_then(|server| server.why.as_ref()) {
                Some(why) => format!("{prefix}{versions} ({})", escape(why)),
                None => format!("{prefix}{versions}"),
            });
        }
    }
    parts.join("; ")
}

/// Describes the range of entries in the WAL, its gaps and the commit index.
fn wal_entries(info: &Info) -> String {
    let gaps = info.wal_gaps.iter().map(|gap| format!(", except {} to {}", gap.start(), gap.end()));
    let gaps = String::from_iter(gaps);
    match (info.wal_first_index, info.wal_last_index, info.wal_commit) {
        (Some(first), Some(last), Some(commit)) => {
            format!("{first} to {last}{gaps}, commit {commit}")
        }
        _ => "-".to_owned(),
    }
}

/// Lists when the members' servers last started, such as "2026-11-23T21:24:54.229Z
/// (ca17fdb0abfca854)".
fn start_times(info: &Info) -> String {
    /// Maximum number of starts to print.
    const MAX_STARTS: usize = 4;
    let format_start = |start: &Start| {
        let by = if start.exact { "" } else { "by " };
        format!("{by}{} ({})", start.time, or_dash(start.member_id))
    };
    let earlier = info.starts.len().saturating_sub(MAX_STARTS);
    let last: Vec<String> = info.starts.iter().skip(earlier).map(format_start).collect();
    match earlier {
        _ if last.is_empty() => "-".to_owned(),
        0 => last.join(", "),
        earlier => format!("{}, and {earlier} earlier", last.join(", ")),
    }
}

/// Formats the description of a file or data dir. If `is_rebuilt`, the data did not come from the
/// db file, so that file's size and txid are not shown.
fn render(format: Format, readable: &ReadableInfo, is_rebuilt: bool) -> Result<String> {
    let info = &readable.info;
    let if_known = |json_name: &str, value: String| {
        if readable.unknown.contains(&json_name) { "unknown".to_owned() } else { value }
    };

    let (db_size, file_size) = (output::size(info.total_size), output::size(info.file_size));
    let (size, txid) = if is_rebuilt {
        (format!("{db_size} of rebuilt data"), "-".to_owned())
    } else {
        let size = match (&info.manifest, format) {
            (Some(_), _) => format!("{db_size} compressed to {file_size}"),
            (None, Format::Fields) => format!("{db_size} of {file_size}"),
            (None, _) => format!("{db_size} in a file of {file_size}"),
        };
        (size, info.txid.to_string())
    };
    let compact_revision = match (info.compact_revision, format) {
        (..0, Format::Simple | Format::Table) => "never compacted".to_owned(),
        (revision, _) => revision.to_string(),
    };

    let rows = [
        ("Kind", info.kind.as_str().to_owned()),
        ("Path", escape(&info.path.display().to_string())),
        ("Revision", if_known("revision", info.revision.to_string())),
        ("Last write", output::interval(&info.last_write)),
        ("Compact revision", if_known("compactRevision", compact_revision)),
        ("Keys", if_known("totalKey", info.total_key.to_string())),
        ("Size", if_known("totalSize", size)),
        ("Page size", if_known("pageSize", info.page_size.to_string())),
        ("Txid", if_known("txid", txid)),
        ("Trailer", info.trailer.to_owned()),
        ("Consistent index", if_known("consistentIndex", or_dash(info.consistent_index))),
        ("Term", if_known("term", or_dash(info.term))),
        ("Storage version", if_known("storageVersion", or_dash(info.storage_version.as_ref()))),
        ("Cluster version", if_known("clusterVersion", or_dash(info.cluster_version.as_ref()))),
        ("Downgrade to", if_known("downgrade", or_dash(info.downgrade.as_ref()))),
        ("Started by", version_compatibility(&info.servers)),
        ("WAL entries", wal_entries(info)),
        ("Entries replayed", info.entries_replayed.to_string()),
        ("Not known to be committed", info.entries_uncommitted.to_string()),
        ("Servers started", start_times(info)),
        ("Restored", or_dash(info.restored)),
        ("Cluster id", or_dash(info.cluster_id.as_ref())),
        ("Member id", or_dash(info.member_id.as_ref())),
        ("Members", if_known("members", info.members.to_string())),
        ("Leases", if_known("leases", info.leases.to_string())),
        ("Alarms", if_known("alarms", info.alarms.to_string())),
        ("Auth enabled", if_known("authEnabled", info.auth_enabled.to_string())),
        ("Users", if_known("users", info.users.to_string())),
        ("Buckets", if_known("buckets", escape(&info.buckets.join(" ")))),
    ];
    format_rows(format, info, rows.into())
}

/// Describes a continuous archive, with the periods that it covers and the number of gaps between
/// them.
fn describe_archive(context: &Context, found: &Moments) -> Result<Answer> {
    found.findings.iter().for_each(|finding| say(&output::finding(finding)));

    let kind =
        if context.global.format == Format::Fields { "archive" } else { "continuous archive" };
    let mut rows = vec![
        ("Kind", format!("{kind}, format {}", found.format)),
        ("Path", escape(&found.path.display().to_string())),
        ("Encrypted", found.encrypted.to_string()),
        ("Size", output::size(found.bytes)),
        ("Bases", found.bases.to_string()),
        ("Pieces", found.pieces.to_string()),
        ("Gaps", found.spans.len().saturating_sub(1).to_string()),
    ];
    for span in &found.spans {
        rows.extend([
            ("Run", escape(&span.run.display().to_string())),
            ("Moments", span.to_string()),
        ]);
    }
    let exit = Exit::success_if(found.is_sound());
    Ok(Answer::new(format_rows(context.global.format, found, rows)?, exit))
}

/// Formats `json` for `-w json`, and `rows` for every other format. Empty [`OPTIONAL_ROWS`] need
/// `--verbose` or `-w fields`.
fn format_rows(
    format: Format,
    json: &impl serde::Serialize,
    rows: Vec<(&'static str, String)>,
) -> Result<String> {
    // Scripts rely on the names in `-w fields`, so only the other formats get the clearer labels.
    let label = |name| match name {
        _ if matches!(format, Format::Fields) => name,
        "Started by" => "Can be started by",
        "Trailer" => "SHA-256 checksum",
        "Not known to be committed" => "Possibly uncommitted",
        "Servers started" => "etcd started",
        "Bases" => "Base snapshots",
        "Pieces" => "WAL chunks",
        "Run" => "Archiver run",
        "Moments" => "Points in time",
        _ => name,
    };
    let shows_all = format == Format::Fields || output::is_verbose();
    let rows = rows.into_iter().filter(|(name, value)| {
        shows_all || !OPTIONAL_ROWS.contains(name) || !matches!(value.as_str(), "0" | "-")
    });
    let rows = Vec::from_iter(rows.map(|(name, value)| (label(name), value)));

    Ok(match format {
        Format::Json => output::json(json)?,
        Format::Fields => output::fields(&rows),
        Format::Table => Table::of_fields(rows).render(),
        Format::Simple => rows
            .iter()
            .map(|(name, value)| output::wrapped(&format!("{:<26} ", format!("{name}:")), value))
            .collect(),
    })
}
