//! Renders the treemap of the database. It shows key prefixes in two levels, and the bytes that are
//! not records.

use std::cmp::Reverse;

use maud::{Html, html};

use super::{
    keys::ranked_item,
    shares::Share,
    text::{count_of, grouped, percent, untrusted_plain},
    treemap::{Rect, squarified},
};
use crate::{
    base::text::size,
    jobs::report::{DbFacts, facts::grouping},
    keyspace::mvcc::stats::{PrefixUse, Tally},
};

/// Usual and maximum number of groups of prefixes. See [`keep_largest`].
const GROUP_LIMITS: (usize, usize) = (28, 160);
/// Usual and maximum number of prefixes within a group.
const CHILD_LIMITS: (usize, usize) = (14, 60);
/// Maximum number of prefixes to list below the treemap.
const MAX_LISTED: usize = 12;
/// Number of key parts in the prefix of a group.
const GROUP_DEPTH: usize = 2;
/// Ratio of the treemap's width to its height on a wide screen.
const WIDE_ASPECT: f64 = 2.4;
/// Ratio of the treemap's width to its height on a narrow screen.
const NARROW_ASPECT: f64 = 0.68;
/// A group shows its prefixes only if its width times its height, both in percent, exceeds this.
const MIN_EXPANDED_AREA: f64 = 300.0;
/// A group shows its prefixes only if its height in percent exceeds this.
const MIN_EXPANDED_HEIGHT: f64 = 12.0;

/// The size of a tile: all its bytes, its bytes of history, and its live keys.
#[derive(Clone, Copy, Default)]
struct Weight {
    bytes: u64,
    history_bytes: u64,
    keys: u64,
}

impl Weight {
    fn of(tally: &Tally) -> Self {
        Self {
            bytes: tally.bytes(),
            history_bytes: tally.history().bytes.saturating_add(tally.later.bytes),
            keys: tally.live.records,
        }
    }

    fn add(&mut self, other: Weight) {
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.history_bytes = self.history_bytes.saturating_add(other.history_bytes);
        self.keys = self.keys.saturating_add(other.keys);
    }
}

/// The kind of a tile.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// A prefix.
    Prefix,
    /// The given number of prefixes that are too small for tiles of their own. Such a tile has no
    /// label.
    Rest(usize),
    /// Bytes that are not records.
    Overhead,
}

/// A rectangle of the treemap.
struct Tile {
    /// The text in the rectangle.
    label: String,
    /// The full name.
    name: String,
    kind: Kind,
    weight: Weight,
    /// The prefixes within a group.
    children: Vec<Tile>,
}

impl Tile {
    fn prefix(label: String, prefix: &[u8], weight: Weight) -> Self {
        Self { label, name: prefix_name(prefix), kind: Kind::Prefix, weight, children: Vec::new() }
    }
}

/// Renders the treemap, its legend and the list of the largest prefixes, or nothing if the database
/// is empty.
pub fn tiles(db: &DbFacts<'_>, shares: &[Share]) -> Html {
    let prefixes = match &db.usage {
        Ok(usage) => &usage.prefixes,
        Err(_) => &db.readable.prefixes,
    };
    let (mut groups, shared_prefix) = group_tiles(prefixes);
    groups = keep_largest(groups, GROUP_LIMITS);
    for group in &mut groups {
        let child_count = group.children.len();
        group.children = keep_largest(std::mem::take(&mut group.children), CHILD_LIMITS);
        if group.kind == Kind::Prefix && child_count > 1 {
            group.name +=
                &format!(" with {} below it", count_of(child_count as u64, "prefix", "prefixes"));
        }
    }

    let rest = groups.iter().find(|tile| matches!(tile.kind, Kind::Rest(_)));
    let rest = rest.map(|tile| describe(tile, None));
    for share in shares.iter().filter(|share| share.is_overhead() && share.bytes > 0) {
        let weight = Weight { bytes: share.bytes, ..Weight::default() };
        let (label, name) = (share.name.to_owned(), share.name.to_owned());
        groups.push(Tile { label, name, kind: Kind::Overhead, weight, children: Vec::new() });
    }
    groups.sort_by_key(|tile| Reverse(tile.weight.bytes));

    let weights: Vec<u64> = groups.iter().map(|tile| tile.weight.bytes).collect();
    let total = weights.iter().fold(0_u64, |sum, weight| sum.saturating_add(*weight));
    if total == 0 {
        return html! {};
    }
    html! {
        // Wide and narrow screens need different layouts to get square shapes. CSS shows one of
        // them.
        @for (class, aspect) in [("tree wide-only", WIDE_ASPECT), ("tree narrow-only", NARROW_ASPECT)] {
            div class=(class) {
                @for (tile, rect) in groups.iter().zip(squarified(&weights, aspect)) {
                    // Only large groups have room for their prefixes.
                    @let is_expanded = tile.children.len() > 1 && rect.w * rect.h > MIN_EXPANDED_AREA && rect.h > MIN_EXPANDED_HEIGHT;
                    (render_tile(tile, rect, is_expanded, aspect, total))
                }
            }
        }
        ul.legend {
            li { i.b-tile {} "key prefixes" @if !shared_prefix.is_empty() { span { " below " bdi { (untrusted_plain(shared_prefix)) } } } }
            @if db.usage.is_ok() { li { i.b-past {} "history (old revisions)" } }
            @if let Some(rest) = rest { li { i.b-rest {} (rest) } }
            li { i.b-free {} "space without records" }
        }
        (prefix_list(prefixes))
    }
}

/// Renders the list of the largest prefixes, because not every tile has room for its label.
fn prefix_list(prefixes: &[PrefixUse<'_>]) -> Html {
    let mut sorted: Vec<&PrefixUse<'_>> = prefixes.iter().collect();
    sorted.sort_by_key(|prefix_use| Reverse(prefix_use.tally.bytes()));
    let max_bytes = sorted.first().map_or(1, |prefix_use| prefix_use.tally.bytes());
    html! {
        @if sorted.len() > 1 {
            div.list {
                h3 { "Largest prefixes" @if sorted.len() > MAX_LISTED { ", the first " (MAX_LISTED) " of " (grouped(sorted.len() as u64)) } }
                ol.rank.columns {
                    @for prefix_use in sorted.iter().take(MAX_LISTED) {
                        @let prefix = if prefix_use.prefix.is_empty() { NO_PREFIX.as_bytes() } else { prefix_use.prefix };
                        (ranked_item(prefix, &size(prefix_use.tally.bytes()), prefix_use.tally.bytes(), max_bytes))
                    }
                }
            }
        }
    }
}

/// Returns a tile for each group of prefixes, with the prefixes as its children. Also returns the
/// common beginning of the groups, which the labels leave out. `prefixes` must be in key order.
fn group_tiles<'a>(prefixes: &[PrefixUse<'a>]) -> (Vec<Tile>, &'a [u8]) {
    let grouping = grouping();
    let group_prefix = |prefix_use: &PrefixUse<'a>| {
        grouping.prefix_of(prefix_use.prefix, GROUP_DEPTH).unwrap_or_default()
    };
    let names: Vec<&[u8]> = prefixes.iter().map(group_prefix).collect();
    // Every Kubernetes cluster has keys without a separator. Their group has an empty name and is
    // ignored here.
    let non_empty_names: Vec<&[u8]> =
        names.iter().copied().filter(|name| !name.is_empty()).collect();
    let shared_prefix = common_prefix(&non_empty_names);

    let mut groups: Vec<Tile> = Vec::new();
    let mut current_name: Option<&[u8]> = None;
    for (prefix_use, name) in prefixes.iter().zip(names) {
        if current_name != Some(name) {
            current_name = Some(name);
            // Labels leave out the common beginning.
            let label = prefix_name(label_from(name, shared_prefix.len()));
            groups.push(Tile::prefix(label, name, Weight::default()));
        }
        let Some(group) = groups.last_mut() else { continue };
        let weight = Weight::of(&prefix_use.tally);
        group.weight.add(weight);
        // The label keeps the separator at its start, like a full prefix.
        let from = name.len().saturating_sub(usize::from(name.ends_with(b"/")));
        let label = prefix_name(label_from(prefix_use.prefix, from));
        group.children.push(Tile::prefix(label, prefix_use.prefix, weight));
    }
    (groups, shared_prefix)
}

/// Returns `prefix` from byte `from` on, or all of it if at most a separator would be left.
fn label_from(prefix: &[u8], from: usize) -> &[u8] {
    prefix.get(from..).filter(|rest| rest.len() > 1).unwrap_or(prefix)
}

/// Returns the common beginning of `names`, which must be sorted. It ends before a separator.
/// Returns nothing if all names are equal.
fn common_prefix<'a>(names: &[&'a [u8]]) -> &'a [u8] {
    let (Some(first), Some(last)) = (names.first(), names.last()) else { return b"" };
    // In sorted names, the beginning that the first and the last share is common to all.
    let shared_len = first.iter().zip(*last).take_while(|(a, b)| a == b).count();
    if shared_len == first.len() && shared_len == last.len() {
        return b"";
    }

    let shared = first.get(..shared_len).unwrap_or_default();
    let end = shared.iter().rposition(|byte| *byte == b'/').unwrap_or_default();
    shared.get(..end).unwrap_or_default()
}

const NO_PREFIX: &str = "(no prefix)";

fn prefix_name(prefix: &[u8]) -> String {
    if prefix.is_empty() { NO_PREFIX.to_owned() } else { untrusted_plain(prefix) }
}

/// Returns the largest tiles and one tile for the rest, sorted by size in descending order. Keeps
/// `usual` tiles, or up to `max_tiles` if the rest would otherwise be the largest tile. If it still
/// would be, returns ranges instead. `tiles` must be in key order.
fn keep_largest(mut tiles: Vec<Tile>, (usual, max_tiles): (usize, usize)) -> Vec<Tile> {
    let mut sizes: Vec<u64> = tiles.iter().map(|tile| tile.weight.bytes).collect();
    sizes.sort_by_key(|bytes| Reverse(*bytes));
    let greatest = sizes.first().copied().unwrap_or_default();
    let mut rest_bytes = total_bytes(&tiles);
    let mut kept = 0;
    for bytes in sizes {
        if kept >= max_tiles || kept >= usual && rest_bytes < greatest.into() {
            break;
        }
        rest_bytes = rest_bytes.saturating_sub(bytes.into());
        kept += 1;
    }

    if rest_bytes >= greatest.into() && kept < tiles.len() {
        tiles = merge_into_ranges(tiles, max_tiles);
        kept = tiles.len();
    }

    // The sort is stable: tiles of equal size stay in key order.
    tiles.sort_by_key(|tile| Reverse(tile.weight.bytes));
    let rest = tiles.split_off(kept.min(tiles.len()));
    if !rest.is_empty() {
        let mut weight = Weight::default();
        rest.iter().for_each(|tile| weight.add(tile.weight));
        let name = count_of(rest.len() as u64, "smaller prefix", "smaller prefixes");
        let kind = Kind::Rest(rest.len());
        tiles.push(Tile { label: String::new(), name, kind, weight, children: Vec::new() });
        tiles.sort_by_key(|tile| Reverse(tile.weight.bytes));
    }
    tiles
}

fn total_bytes(tiles: &[Tile]) -> u128 {
    tiles.iter().map(|tile| u128::from(tile.weight.bytes)).sum()
}

/// Combines neighbouring small tiles, so that at most `max_tiles` remain. `tiles` must be in key
/// order.
fn merge_into_ranges(tiles: Vec<Tile>, max_tiles: usize) -> Vec<Tile> {
    // At most a third of the tiles are large, a third are full ranges, and a third are ranges
    // before a large tile.
    let target_bytes = 3 * total_bytes(&tiles) / max_tiles.max(1) as u128;
    let (mut merged, mut range) = (Vec::new(), Vec::new());
    for tile in tiles {
        let is_large = u128::from(tile.weight.bytes) >= target_bytes;
        if is_large {
            merged.extend(range_tile(std::mem::take(&mut range)));
        }
        range.push(tile);
        if is_large || total_bytes(&range) >= target_bytes {
            merged.extend(range_tile(std::mem::take(&mut range)));
        }
    }
    merged.extend(range_tile(range));
    merged
}

/// Returns one tile for all tiles of a range, which is named by its first and last prefix.
fn range_tile(mut range: Vec<Tile>) -> Option<Tile> {
    let count = range.len();
    let last = range.pop()?;
    let Some(first) = range.first() else { return Some(last) };
    let mut weight = last.weight;
    range.iter().for_each(|tile| weight.add(tile.weight));
    let label = format!("{} …", first.label);
    let name = format!("{} prefixes, {} to {}", grouped(count as u64), first.name, last.name);
    Some(Tile { label, name, kind: Kind::Prefix, weight, children: Vec::new() })
}

/// Describes a tile in one line. Includes its share and its history if `total` is given.
fn describe(tile: &Tile, total: Option<u64>) -> String {
    let Weight { bytes, history_bytes, keys } = tile.weight;
    let mut description = format!("{}: {}", tile.name, size(bytes));
    if let Some(total) = total {
        description += &format!(", {}", percent(bytes, total));
    }
    if keys > 0 {
        description += &format!(", {}", count_of(keys, "key", "keys"));
    }
    if history_bytes > 0 && total.is_some() {
        description += &format!(", of which {} is history", size(history_bytes));
    }
    description
}

/// Renders `tile` at `rect`. An expanded group shows its children, and any other tile shades the
/// share that is history. `aspect` is that of the whole treemap, and `total` is its size in bytes.
fn render_tile(tile: &Tile, rect: Rect, is_expanded: bool, aspect: f64, total: u64) -> Html {
    let Rect { x, y, w, h } = rect;
    let Weight { bytes, history_bytes, .. } = tile.weight;
    let style = format!("left:{x:.3}%;top:{y:.3}%;width:{w:.3}%;height:{h:.3}%");
    let (is_overhead, is_rest) = (tile.kind == Kind::Overhead, matches!(tile.kind, Kind::Rest(_)));
    html! {
        div.g style=(style) title=(describe(tile, Some(total))) {
            div.plainer[is_overhead].rest[is_rest] {
                @if is_expanded {
                    div.title { span { bdi { (tile.label) } " " small { (size(bytes)) } } }
                    div.in {
                        @let weights: Vec<u64> = tile.children.iter().map(|tile| tile.weight.bytes).collect();
                        @for (child, rect) in tile.children.iter().zip(squarified(&weights, w / h * aspect)) {
                            (render_tile(child, rect, false, aspect, total))
                        }
                    }
                } @else {
                    @if history_bytes > 0 {
                        div.p style={ "height:" (format!("{:.2}", history_bytes as f64 / bytes.max(1) as f64 * 100.0)) "%" } {}
                    }
                    @if !is_rest {
                        div.n { span { bdi { (tile.label) } small { (size(bytes)) } } }
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tile(bytes: u64) -> Tile {
        Tile::prefix("/a/".to_owned(), b"/a/", Weight { bytes, ..Weight::default() })
    }

    #[test]
    fn what_is_left_over_is_not_the_largest_as_long_as_more_can_be_shown() {
        let mut tiles: Vec<Tile> = (0..112).map(|_| tile(10)).collect();
        tiles.push(tile(300));
        let shown = keep_largest(tiles, (28, 160));
        assert!(shown.len() < 113);
        assert_eq!(shown.iter().map(|tile| tile.weight.bytes).sum::<u64>(), 1420);
        assert!(shown[0].kind == Kind::Prefix && shown[0].weight.bytes == 300);
        let left: Vec<&Tile> = shown.iter().filter(|tile| tile.kind != Kind::Prefix).collect();
        assert_eq!(left.len(), 1);
        assert!(left[0].kind == Kind::Rest(113 - (shown.len() - 1)) && left[0].label.is_empty());
        // A few tiles leave no rest.
        assert_eq!(keep_largest((0..28).map(tile).collect(), (28, 160)).len(), 28);
        // Thousands with equal sizes become ranges of equal sizes.
        for (count, bytes) in [(301, 350), (5000, 10), (5000, u64::MAX / 4)] {
            let many = keep_largest((0..count).map(|_| tile(bytes)).collect(), (28, 160));
            assert!((40..=160).contains(&many.len()), "{}", many.len());
            assert!(many.iter().all(|tile| tile.kind == Kind::Prefix));
            assert_eq!(many[0].label, "/a/ …");
            assert!(many[0].name.ends_with(" prefixes, /a/ to /a/"), "{}", many[0].name);
        }
    }

    #[test]
    fn labels_begin_as_prefixes_do() {
        let names = |names: &[&'static str]| -> Vec<&'static [u8]> {
            names.iter().map(|name| name.as_bytes()).collect()
        };
        let kube = names(&["/registry/leases/", "/registry/pods/"]);
        assert_eq!(common_prefix(&kube), b"/registry");
        assert_eq!(common_prefix(&names(&["/registry/pods/"])), b"");
        assert_eq!(common_prefix(&names(&["/registry/pods/", "/registry/pods/"])), b"");
        assert_eq!(common_prefix(&names(&["/a/", "/b/"])), b"");
        assert_eq!(common_prefix(&names(&["", "/b/"])), b"");
        assert_eq!(common_prefix(&names(&["a/b/", "a/c/"])), b"a");
        assert_eq!(common_prefix(&[]), b"");
        let tally = Tally::default();
        let prefixes = ["", "/r/pods/", "/r/pods/db/", "/r/pods/shop/", "/r/x/"];
        let prefixes = prefixes.map(|prefix| PrefixUse { prefix: prefix.as_bytes(), tally });
        let (groups, shared_prefix) = group_tiles(&prefixes);
        let labels: Vec<&str> = groups.iter().map(|group| group.label.as_str()).collect();
        assert_eq!((labels, shared_prefix), (vec![NO_PREFIX, "/pods/", "/x/"], b"/r".as_slice()));
        let children: Vec<&str> =
            groups[1].children.iter().map(|tile| tile.label.as_str()).collect();
        assert_eq!(children, ["/r/pods/", "/db/", "/shop/"]);
    }
}
