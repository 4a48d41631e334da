//! Renders the sections on the largest keys and on buckets.

use maud::{Html, html};

use super::{
    scope::Scope,
    text::{count_of, grouped, percent, untrusted},
};
use crate::{base::text::size, jobs::report::DbFacts, keyspace::mvcc::stats::KeyUse};

/// Maximum number of buckets to list.
const MAX_BUCKETS: usize = 64;

/// Renders the section on the largest keys and those with the most writes.
pub fn keys(scope: &Scope, db: &DbFacts<'_>) -> Html {
    let Ok(usage) = &db.usage else { return html! {} };
    if usage.largest.is_empty() {
        return html! {};
    }
    let max_bytes = usage.largest.first().map_or(1, |key_use| key_use.value_bytes);
    // The version in a damaged record can be negative.
    let write_count = |key_use: &KeyUse<'_>| u64::try_from(key_use.version).unwrap_or_default();
    let max_writes = usage.rewritten.first().map_or(1, write_count);
    html! {
        section id=(scope.id("keys")) {
            h2 { "Keys" }
            p.lead { "The top " (usage.largest.len()) " of " (count_of(usage.total.live.records, "existing key", "existing keys")) "." }
            div.two {
                div {
                    h3 { "Largest values" }
                    ol.rank { @for key_use in &usage.largest { (ranked_item(key_use.key, &size(key_use.value_bytes), key_use.value_bytes, max_bytes)) } }
                }
                div {
                    h3 { "Most often written since creation" }
                    ol.rank.past {
                        @for key_use in &usage.rewritten {
                            (ranked_item(key_use.key, &grouped(write_count(key_use)), write_count(key_use), max_writes))
                        }
                    }
                }
            }
        }
    }
}

/// Renders a list item with a bar. The bar's length is the ratio of `amount` to `max_amount`.
pub fn ranked_item(key: &[u8], label: &str, amount: u64, max_amount: u64) -> Html {
    let share = (amount as f64 / max_amount.max(1) as f64 * 100.0).min(100.0);
    html! {
        li {
            div.row { span.key { (untrusted(key)) } b { (label) } }
            div.m { i style={ "width:" (format!("{share:.1}")) "%" } {} }
        }
    }
}

/// Renders the section on buckets.
pub fn buckets(scope: &Scope, db: &DbFacts<'_>) -> Html {
    let page_size = db.store.db().page_size();
    let buckets = db.map.buckets();
    html! {
        section id=(scope.id("buckets")) {
            h2 { "Buckets" }
            p.lead { "A large bucket has its own pages. A small bucket is stored inline in its parent page." }
            div.scroll {
                table {
                    thead { tr { th { "Bucket" } th.num { "Elements" } th.num { "Pages" } th.num { "Filled" } th.num { "Depth" } th.num { "Damaged" } } }
                    tbody {
                        @for (index, bucket) in buckets.iter().enumerate().take(MAX_BUCKETS) {
                            @let used = bucket.branch_used.saturating_add(bucket.leaf_used);
                            tr {
                                td { @if bucket.parent.is_none() { i { "names of buckets" } } @else { (untrusted(&db.map.path(index).join(&b'/'))) } }
                                td.num { (grouped(bucket.elements)) }
                                td.num { @if bucket.is_inline() { "inline" } @else { (grouped(bucket.physical())) } }
                                td.num { @if bucket.is_inline() || bucket.physical() == 0 { "" } @else { (percent(used, bucket.physical().saturating_mul(page_size))) } }
                                td.num { @if bucket.depth > 0 { (bucket.depth) } }
                                td.num { @if bucket.damaged_pages > 0 { span.no { (grouped(bucket.damaged_pages)) } } }
                            }
                        }
                    }
                }
            }
            @if buckets.len() > MAX_BUCKETS { p.lead { "and " (grouped(buckets.len().saturating_sub(MAX_BUCKETS) as u64)) " more: " code { "etcdsnap buckets" } " lists all of them." } }
        }
    }
}
