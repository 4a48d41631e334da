//! Renders the sections on Kubernetes objects, their managers, deletions and certificates. They
//! show names, but no values.

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    time::{SystemTime, UNIX_EPOCH},
};

use maud::{Html, html};

use super::{
    keys::ranked_item,
    scope::Scope,
    text::{count_of, grouped, revision, untrusted, untrusted_plain},
};
use crate::{
    input::clock::Bounds,
    jobs::report::{History, KubeFacts},
    kubernetes::kube::certs::Certificate,
};

/// Maximum number of resources, namespaces and certificates to list.
const MAX_LISTED: usize = 12;
/// Maximum number of namespaces to name for a resource.
const MAX_NAMESPACES: usize = 3;
/// The colours of the managers with the most writes. If there are more managers, the last colour is
/// for all others.
const COLOURS: [&str; 7] = ["live", "past", "other", "meta", "gone", "key-more", "other-branch"];
/// A certificate that expires within this many seconds (30 days) counts as expiring soon.
const EXPIRY_WARNING_SECONDS: u64 = 30 * 24 * 3600;
/// Height of the SVG `viewBox`.
const HEIGHT: f64 = 100.0;
/// Number of characters to show of a certificate's fingerprint.
const FINGERPRINT_CHARS: usize = 8;

/// Renders the section that counts the objects by resource and by namespace.
pub fn objects(scope: &Scope, facts: &KubeFacts) -> Html {
    let count = |by_namespace: &BTreeMap<String, u64>| {
        by_namespace.values().fold(0_u64, |sum, n| sum.saturating_add(*n))
    };
    let mut resources: Vec<_> = facts
        .objects
        .iter()
        .map(|(name, by_namespace)| (name, count(by_namespace), by_namespace))
        .collect();
    resources.sort_by_key(|(_, count, _)| std::cmp::Reverse(*count));

    let mut namespaces: BTreeMap<&str, u64> = BTreeMap::new();
    for (namespace, count) in facts.objects.values().flatten() {
        let sum = namespaces.entry(namespace).or_default();
        *sum = sum.saturating_add(*count);
    }
    let total = namespaces.values().fold(0_u64, |sum, count| sum.saturating_add(*count));
    let namespace_count =
        namespaces.keys().filter(|namespace| !namespace.is_empty()).count() as u64;
    let mut namespaces: Vec<_> = namespaces.into_iter().collect();
    namespaces.sort_by_key(|(_, count)| std::cmp::Reverse(*count));

    let or_one = |first: Option<u64>| first.unwrap_or(1);
    let max_per_resource = or_one(resources.first().map(|(_, count, _)| *count));
    let max_per_namespace = or_one(namespaces.first().map(|(_, count)| *count));
    html! {
        section id=(scope.id("objects")) {
            h2 { "Kubernetes objects" }
            p.lead {
                (count_of(total, "object", "objects")) " of " (count_of(resources.len() as u64, "resource", "resources"))
                " in " (count_of(namespace_count, "namespace", "namespaces")) "."
            }
            div.two {
                div {
                    h3 { "By resource" }
                    ol.rank {
                        @for (name, count, by_namespace) in resources.iter().take(MAX_LISTED) {
                            (ranked_item(name.as_bytes(), &grouped(*count), *count, max_per_resource))
                            @if by_namespace.keys().any(|namespace| !namespace.is_empty()) { li.within { (top_namespaces(by_namespace)) } }
                        }
                    }
                    (omitted_note(resources.len()))
                }
                div {
                    h3 { "By namespace" }
                    ol.rank.past {
                        @for (name, count) in namespaces.iter().take(MAX_LISTED) {
                            (ranked_item(namespace_label(name).as_bytes(), &grouped(*count), *count, max_per_namespace))
                        }
                    }
                    (omitted_note(namespaces.len()))
                }
            }
        }
    }
}

/// Renders the namespaces with the most objects of a resource.
fn top_namespaces(by_namespace: &BTreeMap<String, u64>) -> Html {
    let mut sorted: Vec<_> = by_namespace.iter().collect();
    sorted.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
    html! {
        @for (index, (name, count)) in sorted.iter().take(MAX_NAMESPACES).enumerate() {
            @if index > 0 { ", " }
            (untrusted(namespace_label(name).as_bytes())) " " (grouped(**count))
        }
        @if let Some(more @ 1..) = sorted.len().checked_sub(MAX_NAMESPACES) { ", " (count_of(more as u64, "other", "others")) }
    }
}

fn namespace_label(name: &str) -> &str {
    if name.is_empty() { "(cluster-scoped)" } else { name }
}

/// Says how many of `length` items a list leaves out, or nothing if it has them all.
fn omitted_note(length: usize) -> Html {
    html! {
        @if let Some(more @ 1..) = length.checked_sub(MAX_LISTED) { p.lead { "and " (count_of(more as u64, "other", "others")) } }
    }
}

/// Renders the writes of each field manager over time as stacked bars, or nothing without writes.
pub fn writers(scope: &Scope, history: &History) -> Html {
    let total = |counts: &[u64]| counts.iter().fold(0_u64, |sum, n| sum.saturating_add(*n));
    let mut managers: Vec<_> = history
        .writes
        .iter()
        .map(|(name, counts)| (name.as_str(), total(counts), counts.clone()))
        .collect();
    managers.sort_by(|(a, total_a, _), (b, total_b, _)| total_b.cmp(total_a).then(a.cmp(b)));
    let Some(intervals) = managers.first().map(|(_, _, counts)| counts.len()) else {
        return html! {};
    };
    let writes = managers.iter().fold(0_u64, |sum, (_, count, _)| sum.saturating_add(*count));

    if managers.len() > COLOURS.len() {
        let rest = managers.split_off(COLOURS.len() - 1);
        let mut others = vec![0_u64; intervals];
        for (_, _, counts) in &rest {
            others
                .iter_mut()
                .zip(counts)
                .for_each(|(sum, count)| *sum = sum.saturating_add(*count));
        }
        let name = if rest.len() == 1 { "1 other" } else { "others" };
        managers.push((name, total(&others), others));
    }

    let mut sums = vec![0_u64; intervals];
    for (_, _, counts) in &managers {
        sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum = sum.saturating_add(*count));
    }
    let highest = sums.iter().copied().max().unwrap_or_default().max(1);

    let mut tops = vec![HEIGHT; intervals];
    let paths: Vec<String> = managers
        .iter()
        .map(|(_, _, counts)| {
            let mut path = String::new();
            for (column, (count, top)) in
                counts.iter().zip(&mut tops).enumerate().filter(|(_, (n, _))| **n > 0)
            {
                let height = *count as f64 / highest as f64 * HEIGHT;
                *top -= height;
                // Writing to a `String` cannot fail.
                let _ = write!(path, "M{column}.06 {top:.2}h.88v{height:.2}h-.88z");
            }
            path
        })
        .collect();
    html! {
        section id=(scope.id("writers")) {
            h2 { "Writes by manager" }
            p.lead {
                (count_of(writes, "write", "writes")) " to objects in this file's history, not counting what a compaction has removed. Each write is attributed to the field manager whose entry in "
                code { "managedFields" } " shows the change. The number of writes in the tallest bar is " (grouped(highest)) "."
                @if history.times.is_none() { " The file does not show when these writes happened." }
            }
            @if let Some((from, to)) = history.times {
                div.line {
                    svg viewBox=(format!("0 0 {intervals} {HEIGHT}")) preserveAspectRatio="none" role="img" aria-label="object writes over time, by field manager" {
                        @for ((name, _, _), (path, colour)) in managers.iter().zip(paths.iter().zip(COLOURS)) {
                            path class={ "c-" (colour) } d=(path) { title { (untrusted_plain(name.as_bytes())) } }
                        }
                    }
                }
                div.axis { span { (format!("{from:.0}")) } span { (format!("{to:.0}")) } }
            }
            ul.legend {
                @for ((name, count, _), colour) in managers.iter().zip(COLOURS) {
                    li { i class={ "b-" (colour) } {} (untrusted(name.as_bytes())) " " span { (grouped(*count)) } }
                }
            }
        }
    }
}

/// Renders the section on deleted objects.
pub fn deleted(scope: &Scope, history: &History) -> Html {
    let History { deletions, events, deleted, .. } = history;
    if *deletions == 0 && *events == 0 {
        return html! {};
    }
    html! {
        section id=(scope.id("deleted")) {
            h2 { "Recently deleted" }
            p.lead {
                (count_of(*deletions, "deletion", "deletions")) " in the history of this file, not counting what a compaction has removed"
                @if *events > 0 { ", and " (count_of(*events, "event", "events")) " deleted or expired" }
                ". " @if !deleted.is_empty() { "These objects no longer exist. The most recent deletion is listed first." }
            }
            @if !deleted.is_empty() {
                table.wide {
                    thead { tr { th { "Object" } th { "Deleted" } th.num { "Revision" } } }
                    tbody {
                        @for object in deleted {
                            tr {
                                td.msg { span.key { (untrusted(object.name.as_bytes())) } }
                                td.time { (interval(&object.written)) }
                                td.num { (revision(object.revision)) }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// Formats the earliest and the latest time of a write, as far as they are known.
fn interval(written: &Bounds) -> String {
    match (written.not_before, written.not_after) {
        (Some(from), Some(to)) => format!("between {:.0} and {:.0}", from.time, to.time),
        (Some(from), None) => format!("{:.0} or later", from.time),
        (None, Some(to)) => format!("{:.0} or earlier", to.time),
        (None, None) => "unknown".to_owned(),
    }
}

/// Renders the section on certificates. `now` decides which of them have expired.
pub fn certificates(scope: &Scope, facts: &KubeFacts, now: SystemTime) -> Html {
    let now = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let certificates = &facts.certificates;
    if certificates.is_empty() && facts.closed.is_empty() {
        return html! {};
    }
    let closed: usize = facts.closed.iter().map(|closed| closed.objects).sum();
    let is_expired = |certificate: &&Certificate| certificate.expires < now;
    let expires_soon = |certificate: &&Certificate| {
        certificate.expires < now.saturating_add(EXPIRY_WARNING_SECONDS)
    };
    let expired = certificates.iter().filter(is_expired).count() as u64;
    let expiring =
        (certificates.iter().filter(expires_soon).count() as u64).saturating_sub(expired);
    html! {
        section id=(scope.id("certificates")) {
            h2 { "Certificates" }
            p.lead {
                (count_of(certificates.len() as u64, "certificate", "certificates")) ": "
                (grouped(expired)) " expired, " (grouped(expiring)) " expiring within 30 days. The certificates that kubeadm keeps in files are not stored in etcd."
            }
            @if let Some(commonest) = facts.closed.iter().max_by_key(|closed| closed.objects) {
                p {
                    (count_of(closed as u64, "object", "objects")) " could not be searched. The most common reason: "
                    (untrusted_plain(commonest.reason.as_bytes())) "."
                }
            }
            table.wide {
                thead { tr { th { "Expires" } th { "" } th { "Location" } } }
                tbody {
                    @for certificate in certificates.iter().take(MAX_LISTED) {
                        tr {
                            td { (untrusted(certificate.not_after.as_bytes())) }
                            td {
                                @if is_expired(&certificate) { span.sev.damage { "expired" } }
                                @else if expires_soon(&certificate) { span.sev.warning { "expires soon" } }
                                @else { span.sev.note { "valid" } }
                            }
                            td.msg {
                                @if let Some(place) = certificate.places.first() { span.key { (untrusted(place.as_bytes())) } }
                                @if let Some(more @ 1..) = certificate.places.len().checked_sub(1) { " and " (count_of(more as u64, "other place", "other places")) }
                                " " span.tag { (certificate.fingerprint.get(..FINGERPRINT_CHARS).unwrap_or_default()) }
                            }
                        }
                    }
                }
            }
            (omitted_note(certificates.len()))
        }
    }
}
