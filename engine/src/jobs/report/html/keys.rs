//! Renders the sections on the largest keys and on buckets.

use maud::{Markup, html};

use super::{
    scope::Scope,
    text::{grouped, percent, several, strange},
};
use crate::{base::text::size, jobs::report::DbFacts, keyspace::mvcc::stats::KeyUse};

/// Maximum number of buckets to list.
const LISTED: usize = 64;

/// Renders the section on the largest keys and those with the most writes.
pub fn keys(scope: &Scope, db: &DbFacts<'_>) -> Markup {
    let Ok(usage) = &db.usage else { return html! {} };
    if usage.largest.is_empty() {
        return html! {};
    }
    let most = usage.largest.first().map_or(1, |of| of.value_bytes);
    // The version in a damaged record can be negative.
    let times = |of: &KeyUse<'_>| u64::try_from(of.version).unwrap_or_default();
    let often = usage.rewritten.first().map_or(1, times);
    html! {
        section id=(scope.id("keys")) {
            h2 { "Keys" }
            p.lead { "The top " (usage.largest.len()) " of " (several(usage.total.live.records, "existing key", "existing keys")) "." }
            div.two {
                div {
                    h3 { "Largest values" }
                    ol.rank { @for of in &usage.largest { (ranked(of.key, &size(of.value_bytes), of.value_bytes, most)) } }
                }
                div {
                    h3 { "Most often written since creation" }
                    ol.rank.past {
                        @for of in &usage.rewritten {
                            (ranked(of.key, &grouped(times(of)), times(of), often))
                        }
                    }
                }
            }
        }
    }
}

/// Renders a list item with a bar. The bar's length is the ratio of `number` to `most`.
pub fn ranked(key: &[u8], shown: &str, number: u64, most: u64) -> Markup {
    let share = (number as f64 / most.max(1) as f64 * 100.0).min(100.0);
    html! {
        li {
            div.row { span.key { (strange(key)) } b { (shown) } }
            div.m { i style={ "width:" (format!("{share:.1}")) "%" } {} }
        }
    }
}

/// Renders the section on buckets.
pub fn buckets(scope: &Scope, db: &DbFacts<'_>) -> Markup {
    let page_size = db.store.db().page_size();
    let all = db.map.buckets();
    html! {
        section id=(scope.id("buckets")) {
            h2 { "Buckets" }
            p.lead { "A large bucket has its own pages. A small bucket is stored inline in its parent page." }
            div.scroll {
                table {
                    thead { tr { th { "Bucket" } th.num { "Elements" } th.num { "Pages" } th.num { "Filled" } th.num { "Depth" } th.num { "Damaged" } } }
                    tbody {
                        @for (number, of) in all.iter().enumerate().take(LISTED) {
                            @let used = of.branch_used.saturating_add(of.leaf_used);
                            tr {
                                td { @if of.parent.is_none() { i { "names of buckets" } } @else { (strange(&db.map.path(number).join(&b'/'))) } }
                                td.num { (grouped(of.elements)) }
                                td.num { @if of.is_inline() { "inline" } @else { (grouped(of.physical())) } }
                                td.num { @if of.is_inline() || of.physical() == 0 { "" } @else { (percent(used, of.physical().saturating_mul(page_size))) } }
                                td.num { @if of.depth > 0 { (of.depth) } }
                                td.num { @if of.damaged_pages > 0 { span.no { (grouped(of.damaged_pages)) } } }
                            }
                        }
                    }
                }
            }
            @if all.len() > LISTED { p.lead { "and " (grouped(all.len().saturating_sub(LISTED) as u64)) " more: " code { "etcdsnap buckets" } " lists all of them." } }
        }
    }
}
