//! Renders the section on checks. It also lists those that did not run, because a reader would take
//! them for passed.

use maud::{Html, html};

use super::{scope::Scope, text::untrusted};
use crate::{
    jobs::{Input, report::Facts},
    keyspace::snapshot::CheckStatus,
};

/// The checks that every report lists.
const STANDARD_CHECKS: [&str; 7] =
    ["trailer", "pages", "records", "keyspace", "members", "wal", "against-wal"];

/// Renders the result of each check, followed by the expected checks that did not run.
pub fn section(scope: &Scope, input: &Input, facts: &Facts<'_>) -> Html {
    let performed = &facts.verification.checks;
    let expected =
        STANDARD_CHECKS.into_iter().chain(input.position_in_wal_archive().map(|_| "replay"));
    let omitted = expected.filter(|name| performed.iter().all(|check| check.name != *name));
    html! {
        section id=(scope.id("checks")) {
            h2 { "Checks" }
            p.lead { "These are the checks that " code { "etcdsnap verify" } " runs. A skipped check does not count as passed." }
            table.wide {
                tbody {
                    @for check in performed { (row(check.name, &status_badge(facts.verification.status(check)), &check.detail)) }
                    @for name in omitted { (row(name, &html! { "skipped" }, why_omitted(name, input))) }
                }
            }
        }
    }
}

fn row(name: &str, status: &Html, detail: &str) -> Html {
    html! {
        tr {
            td data-check=(name) { b { (label(name)) } }
            td { (status) }
            td.msg { (untrusted(detail.as_bytes())) }
        }
    }
}

fn status_badge(status: CheckStatus) -> Html {
    match status {
        CheckStatus::Passed => html! { span.ok { "OK" } },
        CheckStatus::Warning => html! { b.warned { "warning" } },
        CheckStatus::Failed => html! { span.no { "failed" } },
        CheckStatus::Skipped => html! { "skipped" },
    }
}

/// Returns the title that the page shows for the check `name`.
fn label(name: &str) -> &'static str {
    match name {
        "trailer" => "SHA-256 checksum",
        "pages" => "Pages of the db",
        "records" => "Leases, alarms and users",
        "keyspace" => "Keys and their history",
        "members" => "List of members",
        "wal" => "Write-ahead log (WAL)",
        "snap" => "Raft snapshots",
        "received-db" => "The db received from the leader",
        "rebuilt-db" => "The db rebuilt from the WAL",
        "against-wal" => "Values compared with the WAL",
        "archive" => "Compression and encryption",
        "node-files" => "Certificates and configuration",
        "strays" => "Unused files in the data dir",
        "transit" => "Changes in transit",
        "deltas" => "Deltas after the snapshot",
        "parts" => "Parts of the input",
        "replay" => "Every point in time",
        _ => "Other check",
    }
}

/// Explains why the check `name` did not run on `input`.
fn why_omitted(name: &str, input: &Input) -> &'static str {
    match name {
        "replay" => {
            "this report covers only one point in time; run etcdsnap verify to check all files in the continuous archive"
        }
        "wal" | "against-wal" if input.wal().is_none() => "no WAL was read",
        "against-wal" => "this check requires an intact db and a WAL that can be applied to it",
        _ => "not enough of the db is readable",
    }
}
