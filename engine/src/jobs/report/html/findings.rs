//! Renders the sections on findings, and on the files that were read.

use std::time::SystemTime;

use maud::{Html, html};

use super::{
    map::Picture,
    marks::{MAX_FINDINGS, Mark, mark_of},
    scope::Scope,
    text::{count_of, grouped, time, untrusted, untrusted_plain},
};
use crate::{
    base::finding::{Place, Severity},
    input::datadir::Kind,
    jobs::{Input, report::Facts},
};

/// Maximum number of files to list.
const MAX_FILES: usize = 256;

/// Renders the section on findings. `page_map` is the page map with its marks.
pub fn findings(
    scope: &Scope,
    facts: &Facts<'_>,
    page_map: Option<(&Picture, &[Mark<'_>])>,
) -> Html {
    html! {
        section id=(scope.id("findings")) {
            h2 { "Findings" }
            p.lead {
                (count_of(facts.count(Severity::Damage), "damage finding", "damage findings")) ", "
                (count_of(facts.count(Severity::Warning), "warning", "warnings")) ", "
                (count_of(facts.count(Severity::Note), "note", "notes")) ". "
                code { "etcdsnap explain CODE" } " explains what a code means and what to do."
            }
            table.wide {
                thead { tr { th { "Severity" } th { "Location" } th { "Description" } th { "Code" } } }
                tbody {
                    @for (number, (finding, page)) in facts.findings.iter().enumerate().take(MAX_FINDINGS) {
                        tr id={ (scope.id("finding-")) (number) } {
                            td class={ "sev " (finding.severity.to_string()) } { (finding.severity.to_string()) }
                            td {
                                @let place = untrusted_plain(finding.place.to_string().as_bytes());
                                @let mark = page.zip(page_map).and_then(|(page, (picture, marks))| mark_of(marks, picture, page));
                                @match mark {
                                    Some(mark) => a href={ "#" (scope.id("map-")) (mark) } { bdi { (place) } },
                                    None => bdi { (place) },
                                }
                                @let names_page = matches!(finding.place, Place::Page(_) | Place::Element { .. });
                                @if let Some(page) = page.filter(|_| !names_page) { " (page " (page) ")" }
                            }
                            td.msg { (untrusted(finding.message_for_people().as_bytes())) }
                            td.mono title=(finding.code.entry().summary) { (finding.code.as_str()) }
                        }
                    }
                }
            }
            @if facts.findings.len() > MAX_FINDINGS {
                p.lead { "and " (grouped(facts.findings.len().saturating_sub(MAX_FINDINGS) as u64)) " more: " code { "etcdsnap verify" } " lists all of them." }
            }
        }
    }
}

/// Renders the section on the files that were read.
pub fn evidence(scope: &Scope, input: &Input, facts: &Facts<'_>, now: SystemTime) -> Html {
    let kind = match input.kind() {
        Kind::Snapshot => "etcd snapshot",
        Kind::Compressed => "compressed snapshot",
        Kind::Encrypted => "encrypted snapshot",
        Kind::DataDir => "data dir",
        Kind::MemberDir => "member dir",
        _ => "db file",
    };
    html! {
        section id=(scope.id("evidence")) {
            h2 { "Evidence" }
            p.lead { "The following files were read and are identified by their SHA-256 checksums. No file was changed, locked or renamed." }
            dl.facts {
                dt { "Input" } dd { (untrusted(input.located().path.display().to_string().as_bytes())) }
                dt { "Kind" } dd { (kind) }
                @if let Some(file) = &facts.file_pages {
                    dt { "Transaction" } dd { (file.meta.txid.0) ", meta page " (file.meta.slot) }
                }
                @if let Some(db) = &facts.db {
                    @if let Some(version) = &db.meta.storage_version { dt { "Storage version" } dd { (untrusted(version.as_bytes())) } }
                    @if let Some(version) = &db.meta.cluster_version { dt { "Cluster version" } dd { (untrusted(version.as_bytes())) } }
                }
                dt { "Report created" } dd { (time(now)) }
                dt { "Created by" } dd { "etcdsnap " (env!("CARGO_PKG_VERSION")) }
            }
            div.scroll {
                table.wide {
                    thead { tr { th { "File" } th.num { "Bytes" } th { "Modified" } th { "SHA-256" } } }
                    tbody {
                        @for file in facts.files.iter().take(MAX_FILES) {
                            tr {
                                td.msg { (untrusted(file.path.display().to_string().as_bytes())) }
                                td.num { (grouped(file.bytes)) }
                                td.time { (file.modified.map(time).unwrap_or_default()) }
                                td { code.key { (file.sha256.to_string()) } }
                            }
                        }
                    }
                }
            }
            @if facts.files.len() > MAX_FILES { p.lead { "and " (count_of(facts.files.len().saturating_sub(MAX_FILES) as u64, "file", "files")) " more, which were also read." } }
        }
    }
}
