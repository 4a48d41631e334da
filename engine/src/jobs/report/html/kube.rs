//! Renders the sections on Kubernetes objects, their managers, deletions and certificates. They show names, but no
//! values.

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    time::{SystemTime, UNIX_EPOCH},
};

use maud::{Markup, html};

use super::{
    keys::ranked,
    scope::Scope,
    text::{grouped, revision, several, short, strange},
};
use crate::{
    base::collections::StableSort,
    input::clock::Bounds,
    jobs::report::{History, KubeFacts},
    kubernetes::kube::certs::Certificate,
};

/// Maximum number of resources, namespaces and certificates to list.
const LISTED: usize = 12;
/// Maximum number of namespaces to name for a resource.
const NAMED: usize = 3;
/// The colours of the managers with the most writes. If there are more managers, the last colour is for all others.
const COLOURS: [&str; 7] = ["live", "past", "other", "meta", "gone", "key-more", "other-branch"];
/// A certificate that expires within this many seconds (30 days) counts as expiring soon.
const SOON: u64 = 30 * 24 * 3600;
const HEIGHT: f64 = 100.0;

/// Renders the section on objects.
pub fn objects(scope: &Scope, facts: &KubeFacts) -> Markup {
    let count =
        |of: &BTreeMap<String, u64>| of.values().fold(0_u64, |sum, n| sum.saturating_add(*n));
    let mut resources: Vec<_> =
        facts.objects.iter().map(|(name, of)| (name, count(of), of)).collect();
    resources.stable_sort_by_key(|(_, count, _)| std::cmp::Reverse(*count));
    let mut namespaces: BTreeMap<&str, u64> = BTreeMap::new();
    for (namespace, count) in facts.objects.values().flatten() {
        let sum = namespaces.entry(namespace).or_default();
        *sum = sum.saturating_add(*count);
    }
    let total = namespaces.values().fold(0_u64, |sum, count| sum.saturating_add(*count));
    let named = namespaces.keys().filter(|namespace| !namespace.is_empty()).count() as u64;
    let mut namespaces: Vec<_> = namespaces.into_iter().collect();
    namespaces.stable_sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    let most = |first: Option<u64>| first.unwrap_or(1);
    let most_of_kind = most(resources.first().map(|(_, count, _)| *count));
    let most_within = most(namespaces.first().map(|(_, count)| *count));
    html! {
        section id=(scope.id("objects")) {
            h2 { "Kubernetes objects" }
            p.lead {
                (several(total, "object", "objects")) " of " (several(resources.len() as u64, "resource", "resources"))
                " in " (several(named, "namespace", "namespaces")) "."
            }
            div.two {
                div {
                    h3 { "By resource" }
                    ol.rank {
                        @for (name, count, of) in resources.iter().take(LISTED) {
                            (ranked(name.as_bytes(), &grouped(*count), *count, most_of_kind))
                            @if of.keys().any(|namespace| !namespace.is_empty()) { li.within { (within(of)) } }
                        }
                    }
                    (more(resources.len()))
                }
                div {
                    h3 { "By namespace" }
                    ol.rank.past {
                        @for (name, count) in namespaces.iter().take(LISTED) {
                            (ranked(namespace(name).as_bytes(), &grouped(*count), *count, most_within))
                        }
                    }
                    (more(namespaces.len()))
                }
            }
        }
    }
}

/// Renders the namespaces with the most objects of a resource.
fn within(of: &BTreeMap<String, u64>) -> Markup {
    let mut sorted: Vec<_> = of.iter().collect();
    sorted.stable_sort_by_key(|(_, count)| std::cmp::Reverse(**count));
    html! {
        @for (at, (name, count)) in sorted.iter().take(NAMED).enumerate() {
            @if at > 0 { ", " }
            (strange(namespace(name).as_bytes())) " " (grouped(**count))
        }
        @if let Some(more @ 1..) = sorted.len().checked_sub(NAMED) { ", " (several(more as u64, "other", "others")) }
    }
}

fn namespace(name: &str) -> &str {
    if name.is_empty() { "(cluster-scoped)" } else { name }
}

fn more(length: usize) -> Markup {
    html! {
        @if let Some(more @ 1..) = length.checked_sub(LISTED) { p.lead { "and " (several(more as u64, "other", "others")) } }
    }
}

/// Renders the section on writes by manager.
pub fn writers(scope: &Scope, history: &History) -> Markup {
    let total = |stretches: &[u64]| stretches.iter().fold(0_u64, |sum, n| sum.saturating_add(*n));
    let mut managers: Vec<_> =
        history.writes.iter().map(|(name, of)| (name.as_str(), total(of), of.clone())).collect();
    managers.stable_sort_by(|(a, of_a, _), (b, of_b, _)| of_b.cmp(of_a).then(a.cmp(b)));
    let Some(stretches) = managers.first().map(|(_, _, of)| of.len()) else { return html! {} };
    let writes = managers.iter().fold(0_u64, |sum, (_, of, _)| sum.saturating_add(*of));
    if managers.len() > COLOURS.len() {
        let rest = managers.split_off(COLOURS.len() - 1);
        let mut others = vec![0_u64; stretches];
        for (_, _, of) in &rest {
            others.iter_mut().zip(of).for_each(|(sum, count)| *sum = sum.saturating_add(*count));
        }
        let name = if rest.len() == 1 { "1 other" } else { "others" };
        managers.push((name, total(&others), others));
    }
    let mut sums = vec![0_u64; stretches];
    for (_, _, of) in &managers {
        sums.iter_mut().zip(of).for_each(|(sum, count)| *sum = sum.saturating_add(*count));
    }
    let highest = sums.iter().copied().max().unwrap_or_default().max(1);
    let mut tops = vec![HEIGHT; stretches];
    let paths: Vec<String> = managers
        .iter()
        .map(|(_, _, of)| {
            let mut path = String::new();
            for (at, (count, top)) in
                of.iter().zip(&mut tops).enumerate().filter(|(_, (n, _))| **n > 0)
            {
                let height = *count as f64 / highest as f64 * HEIGHT;
                *top -= height;
                // Writing to a `String` cannot fail.
                let _ = write!(path, "M{at}.06 {top:.2}h.88v{height:.2}h-.88z");
            }
            path
        })
        .collect();
    html! {
        section id=(scope.id("writers")) {
            h2 { "Writes by manager" }
            p.lead {
                (several(writes, "write", "writes")) " to objects in this file's history. Each write is attributed to the field manager whose entry in "
                code { "managedFields" } " shows the change. The number of writes in the tallest bar is " (grouped(highest)) "."
                @if history.times.is_none() { " The file does not show when these writes happened." }
            }
            @if let Some((from, to)) = history.times {
                div.line {
                    svg viewBox=(format!("0 0 {stretches} {HEIGHT}")) preserveAspectRatio="none" role="img" aria-label="object writes over time, by field manager" {
                        @for ((name, _, _), (path, colour)) in managers.iter().zip(paths.iter().zip(COLOURS)) {
                            path class={ "c-" (colour) } d=(path) { title { (short(name.as_bytes())) } }
                        }
                    }
                }
                div.axis { span { (format!("{from:.0}")) } span { (format!("{to:.0}")) } }
            }
            ul.legend {
                @for ((name, count, _), colour) in managers.iter().zip(COLOURS) {
                    li { i class={ "b-" (colour) } {} (strange(name.as_bytes())) " " span { (grouped(*count)) } }
                }
            }
        }
    }
}

/// Renders the section on deleted objects.
pub fn deleted(scope: &Scope, history: &History) -> Markup {
    let History { deletions, events, deleted, .. } = history;
    if *deletions == 0 && *events == 0 {
        return html! {};
    }
    html! {
        section id=(scope.id("deleted")) {
            h2 { "Recently deleted" }
            p.lead {
                (several(*deletions, "deletion", "deletions")) " in the history of this file"
                @if *events > 0 { ", and " (several(*events, "event", "events")) " deleted or expired" }
                ". " @if !deleted.is_empty() { "These objects no longer exist. The most recent deletion is listed first." }
            }
            @if !deleted.is_empty() {
                table.wide {
                    thead { tr { th { "Object" } th { "Deleted" } th.num { "Revision" } } }
                    tbody {
                        @for one in deleted {
                            tr {
                                td.msg { span.key { (strange(one.name.as_bytes())) } }
                                td.time { (interval(&one.written)) }
                                td.num { (revision(one.revision)) }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn interval(written: &Bounds) -> String {
    match (written.not_before, written.not_after) {
        (Some(from), Some(to)) => format!("between {:.0} and {:.0}", from.time, to.time),
        (Some(from), None) => format!("{:.0} or later", from.time),
        (None, Some(to)) => format!("{:.0} or earlier", to.time),
        (None, None) => "unknown".to_owned(),
    }
}

/// Renders the section on certificates. `now` decides which of them have expired.
pub fn certificates(scope: &Scope, facts: &KubeFacts, now: SystemTime) -> Markup {
    let now = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let all = &facts.certificates;
    if all.is_empty() && facts.closed.is_empty() {
        return html! {};
    }
    let closed: usize = facts.closed.iter().map(|closed| closed.objects).sum();
    let is_expired = |one: &&Certificate| one.expires < now;
    let expires_soon = |one: &&Certificate| one.expires < now.saturating_add(SOON);
    let expired = all.iter().filter(is_expired).count() as u64;
    let expiring = (all.iter().filter(expires_soon).count() as u64).saturating_sub(expired);
    html! {
        section id=(scope.id("certificates")) {
            h2 { "Certificates" }
            p.lead {
                (several(all.len() as u64, "certificate", "certificates")) ": "
                (grouped(expired)) " expired, " (grouped(expiring)) " expiring within 30 days. The certificates that kubeadm keeps in files are not stored in etcd."
            }
            @if let Some(most) = facts.closed.iter().max_by_key(|closed| closed.objects) {
                p {
                    (several(closed as u64, "object", "objects")) " could not be searched. The most common reason: "
                    (short(most.reason.as_bytes())) "."
                }
            }
            table.wide {
                thead { tr { th { "Expires" } th { "" } th { "Location" } } }
                tbody {
                    @for one in all.iter().take(LISTED) {
                        tr {
                            td { (strange(one.not_after.as_bytes())) }
                            td {
                                @if is_expired(&one) { span.sev.damage { "expired" } }
                                @else if expires_soon(&one) { span.sev.warning { "expires soon" } }
                                @else { span.sev.note { "valid" } }
                            }
                            td.msg {
                                @if let Some(place) = one.places.first() { span.key { (strange(place.as_bytes())) } }
                                @if let Some(more @ 1..) = one.places.len().checked_sub(1) { " and " (several(more as u64, "other place", "other places")) }
                                " " span.tag { (one.fingerprint.get(..8).unwrap_or_default()) }
                            }
                        }
                    }
                }
            }
            (more(all.len()))
        }
    }
}
