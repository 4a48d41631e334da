//! Renders the section on what `salvage` would recover from a damaged file.

use maud::{Html, html};

use super::{
    scope::Scope,
    text::{count_of, grouped, revision},
};
use crate::forensics::salvage::Report;

/// Renders the section. `saved` is `None` if salvage recognises no part of a key space.
pub fn section(scope: &Scope, saved: Option<&Report>) -> Html {
    html! {
        section id=(scope.id("saved")) {
            h2 { "What can be salvaged" }
            p.lead { "Prefer a backup that passes " code { "etcdsnap verify" } ". If you have none, " code { "etcdsnap salvage" } " lists the unverified keys and saves the following:" }
            @match saved {
                Some(report) => { (salvage_summary(report)) }
                None => p { "Nothing can be salvaged because no etcd key space was recognised." }
            }
        }
    }
}

/// Renders how many records salvage would save, and what would be lost.
fn salvage_summary(report: &Report) -> Html {
    let lost = report.pages.lost.iter().map(|lost| lost.count);
    let lost_pages = lost.fold(0_u64, u64::saturating_add);
    let kept = report.records.tree.saturating_add(report.records.found);
    html! {
        ul.plain {
            li {
                (count_of(kept, "record", "records")) " of keys, up to revision "
                b { (revision(report.revision)) } ": "
                (grouped(report.records.tree)) " found through the page tree, and " (grouped(report.records.found))
                " on pages that were recognised by their content."
            }
            @if lost_pages > 0 { li { (count_of(lost_pages, "page", "pages")) " of the page tree cannot be read." } }
            @if report.records.lost > 0 { li { (count_of(report.records.lost, "record", "records")) " can only be partially read and would be omitted." } }
            @if report.keys.hole_count > 0 { li { "The history may have gaps in " (count_of(report.keys.hole_count, "place", "places")) "." } }
            @if report.keys_are_whole() { li { "No record is missing." } }
        }
    }
}
