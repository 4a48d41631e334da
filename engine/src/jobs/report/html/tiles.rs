//! Renders the treemap of the database. It shows key prefixes in two levels, and the bytes that are not records.

use std::cmp::Reverse;

use maud::{Markup, html};

use super::{
    keys::ranked,
    shares::Share,
    text::{grouped, percent, several, short},
    treemap::{Rect, squarified},
};
use crate::{
    base::collections::StableSort,
    base::text::size,
    jobs::report::{DbFacts, facts::grouping},
    keyspace::mvcc::stats::{PrefixUse, Tally},
};

/// Usual and maximum number of groups of prefixes. See [`largest`].
const GROUPS: (usize, usize) = (28, 160);
/// Usual and maximum number of prefixes within a group.
const WITHIN: (usize, usize) = (14, 60);
/// Maximum number of prefixes to list below the treemap.
const LISTED: usize = 12;

/// The size of a tile: all its bytes, its bytes of history, and its live keys.
#[derive(Clone, Copy, Default)]
struct Weight {
    bytes: u64,
    past: u64,
    keys: u64,
}

impl Weight {
    fn of(tally: &Tally) -> Self {
        Self {
            bytes: tally.bytes(),
            past: tally.history().bytes.saturating_add(tally.later.bytes),
            keys: tally.live.records,
        }
    }

    fn add(&mut self, other: Weight) {
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.past = self.past.saturating_add(other.past);
        self.keys = self.keys.saturating_add(other.keys);
    }
}

/// The kind of a tile.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// A prefix.
    Prefix,
    /// The given number of prefixes that are too small for tiles of their own. Such a tile has no label.
    Rest(usize),
    /// Bytes that are not records.
    Plain,
}

/// A rectangle of the treemap.
struct Tile {
    /// The text in the rectangle.
    label: String,
    /// The full name.
    name: String,
    kind: Kind,
    weight: Weight,
    within: Vec<Tile>,
}

impl Tile {
    fn prefix(label: String, prefix: &[u8], weight: Weight) -> Self {
        Self { label, name: named(prefix), kind: Kind::Prefix, weight, within: Vec::new() }
    }
}

/// Renders the treemap, its legend and the list of the largest prefixes, or nothing if the database is empty.
pub fn tiles(db: &DbFacts<'_>, shares: &[Share]) -> Markup {
    let prefixes = match &db.usage {
        Ok(usage) => &usage.prefixes,
        Err(_) => &db.readable.prefixes,
    };
    let (mut groups, below) = groups(prefixes);
    groups = largest(groups, GROUPS);
    for group in &mut groups {
        let all = group.within.len();
        group.within = largest(std::mem::take(&mut group.within), WITHIN);
        if group.kind == Kind::Prefix && all > 1 {
            group.name += &format!(" with {} below it", several(all as u64, "prefix", "prefixes"));
        }
    }
    let rest = groups.iter().find(|tile| matches!(tile.kind, Kind::Rest(_)));
    let rest = rest.map(|tile| about(tile, None));
    for share in shares.iter().filter(|share| share.is_plain() && share.bytes > 0) {
        let weight = Weight { bytes: share.bytes, ..Weight::default() };
        let (label, name) = (share.name.to_owned(), share.name.to_owned());
        groups.push(Tile { label, name, kind: Kind::Plain, weight, within: Vec::new() });
    }
    groups.stable_sort_by_key(|tile| Reverse(tile.weight.bytes));
    let weights: Vec<u64> = groups.iter().map(|tile| tile.weight.bytes).collect();
    let total = weights.iter().fold(0_u64, |sum, weight| sum.saturating_add(*weight));
    if total == 0 {
        return html! {};
    }
    html! {
        // Wide and narrow screens need different layouts to get square shapes. CSS shows one of them.
        @for (class, aspect) in [("tree wide-only", 2.4), ("tree narrow-only", 0.68)] {
            div class=(class) {
                @for (tile, rect) in groups.iter().zip(squarified(&weights, aspect)) {
                    // Only large groups have room for their prefixes.
                    @let open = tile.within.len() > 1 && rect.w * rect.h > 300.0 && rect.h > 12.0;
                    (rectangle(tile, rect, open, aspect, total))
                }
            }
        }
        ul.legend {
            li { i.b-tile {} "key prefixes" @if !below.is_empty() { span { " below " bdi { (short(below)) } } } }
            @if db.usage.is_ok() { li { i.b-past {} "history (old revisions)" } }
            @if let Some(rest) = rest { li { i.b-rest {} (rest) } }
            li { i.b-free {} "space without records" }
        }
        (list(prefixes))
    }
}

/// Renders the list of the largest prefixes, because not every tile has room for its label.
fn list(prefixes: &[PrefixUse<'_>]) -> Markup {
    let mut order: Vec<&PrefixUse<'_>> = prefixes.iter().collect();
    order.stable_sort_by_key(|one| Reverse(one.tally.bytes()));
    let most = order.first().map_or(1, |one| one.tally.bytes());
    html! {
        @if order.len() > 1 {
            div.list {
                h3 { "Largest prefixes" @if order.len() > LISTED { ", the first " (LISTED) " of " (grouped(order.len() as u64)) } }
                ol.rank.columns {
                    @for one in order.iter().take(LISTED) {
                        @let prefix = if one.prefix.is_empty() { NO_PREFIX.as_bytes() } else { one.prefix };
                        (ranked(prefix, &size(one.tally.bytes()), one.tally.bytes(), most))
                    }
                }
            }
        }
    }
}

/// Returns the prefixes in two levels, and their common beginning, which the labels leave out.
fn groups<'a>(prefixes: &[PrefixUse<'a>]) -> (Vec<Tile>, &'a [u8]) {
    let grouping = grouping();
    let outer = |one: &PrefixUse<'a>| grouping.prefix_of(one.prefix, 2).unwrap_or_default();
    let names: Vec<&[u8]> = prefixes.iter().map(outer).collect();
    // Every Kubernetes cluster has keys without a separator. Their group has an empty name and is ignored here.
    let named_ones: Vec<&[u8]> = names.iter().copied().filter(|name| !name.is_empty()).collect();
    let below = common(&named_ones);
    let mut groups: Vec<Tile> = Vec::new();
    let mut group: Option<&[u8]> = None;
    for (one, name) in prefixes.iter().zip(names) {
        if group != Some(name) {
            group = Some(name);
            // Labels leave out the common beginning.
            let label = named(beyond(name, below.len()));
            groups.push(Tile::prefix(label, name, Weight::default()));
        }
        let Some(group) = groups.last_mut() else { continue };
        let weight = Weight::of(&one.tally);
        group.weight.add(weight);
        // The label keeps the separator at its start, like a full prefix.
        let from = name.len().saturating_sub(usize::from(name.ends_with(b"/")));
        let label = named(beyond(one.prefix, from));
        group.within.push(Tile::prefix(label, one.prefix, weight));
    }
    (groups, below)
}

/// Returns `prefix` from byte `from` on, or all of it if at most a separator would be left.
fn beyond(prefix: &[u8], from: usize) -> &[u8] {
    prefix.get(from..).filter(|rest| rest.len() > 1).unwrap_or(prefix)
}

/// Returns the common beginning of `names`, which must be sorted. It ends before a separator. Returns nothing if all
/// names are equal.
fn common<'a>(names: &[&'a [u8]]) -> &'a [u8] {
    let (Some(first), Some(last)) = (names.first(), names.last()) else { return b"" };
    // In sorted names, the beginning that the first and the last share is common to all.
    let alike = first.iter().zip(*last).take_while(|(one, other)| one == other).count();
    if alike == first.len() && alike == last.len() {
        return b"";
    }
    let alike = first.get(..alike).unwrap_or_default();
    let end = alike.iter().rposition(|byte| *byte == b'/').unwrap_or_default();
    alike.get(..end).unwrap_or_default()
}

const NO_PREFIX: &str = "(no prefix)";

fn named(prefix: &[u8]) -> String {
    if prefix.is_empty() { NO_PREFIX.to_owned() } else { short(prefix) }
}

/// Returns the largest tiles and one tile for the rest, sorted by size in descending order. Keeps `usual` tiles, or up
/// to `most` if the rest would otherwise be the largest tile. If it still would be, returns ranges instead. `tiles` must
/// be in key order.
fn largest(mut tiles: Vec<Tile>, (usual, most): (usize, usize)) -> Vec<Tile> {
    let mut sizes: Vec<u64> = tiles.iter().map(|tile| tile.weight.bytes).collect();
    sizes.stable_sort_by_key(|bytes| Reverse(*bytes));
    let greatest = sizes.first().copied().unwrap_or_default();
    let mut left = total(&tiles);
    let mut kept = 0;
    for bytes in sizes {
        if kept >= most || kept >= usual && left < greatest.into() {
            break;
        }
        left = left.saturating_sub(bytes.into());
        kept += 1;
    }
    if left >= greatest.into() && kept < tiles.len() {
        tiles = ranges(tiles, most);
        kept = tiles.len();
    }
    // The sort is stable: tiles of equal size stay in key order.
    tiles.stable_sort_by_key(|tile| Reverse(tile.weight.bytes));
    let rest = tiles.split_off(kept.min(tiles.len()));
    if !rest.is_empty() {
        let mut weight = Weight::default();
        rest.iter().for_each(|tile| weight.add(tile.weight));
        let name = several(rest.len() as u64, "smaller prefix", "smaller prefixes");
        let kind = Kind::Rest(rest.len());
        tiles.push(Tile { label: String::new(), name, kind, weight, within: Vec::new() });
        tiles.stable_sort_by_key(|tile| Reverse(tile.weight.bytes));
    }
    tiles
}

fn total(tiles: &[Tile]) -> u128 {
    tiles.iter().map(|tile| u128::from(tile.weight.bytes)).sum()
}

/// Combines neighbouring small tiles, so that at most `most` remain. `tiles` must be in key order.
fn ranges(tiles: Vec<Tile>, most: usize) -> Vec<Tile> {
    // At most a third of the tiles are large, a third are full ranges, and a third are ranges before a large tile.
    let enough = 3 * total(&tiles) / most.max(1) as u128;
    let (mut all, mut range) = (Vec::new(), Vec::new());
    for tile in tiles {
        let is_large = u128::from(tile.weight.bytes) >= enough;
        if is_large {
            all.extend(combined(std::mem::take(&mut range)));
        }
        range.push(tile);
        if is_large || total(&range) >= enough {
            all.extend(combined(std::mem::take(&mut range)));
        }
    }
    all.extend(combined(range));
    all
}

/// Returns one tile for all tiles of a range, which is named by its first and last prefix.
fn combined(mut range: Vec<Tile>) -> Option<Tile> {
    let count = range.len();
    let last = range.pop()?;
    let Some(first) = range.first() else { return Some(last) };
    let mut weight = last.weight;
    range.iter().for_each(|tile| weight.add(tile.weight));
    let label = format!("{} …", first.label);
    let name = format!("{} prefixes, {} to {}", grouped(count as u64), first.name, last.name);
    Some(Tile { label, name, kind: Kind::Prefix, weight, within: Vec::new() })
}

/// Describes a tile in one line. Includes its share and its history if `total` is given.
fn about(tile: &Tile, total: Option<u64>) -> String {
    let Weight { bytes, past, keys } = tile.weight;
    let mut about = format!("{}: {}", tile.name, size(bytes));
    if let Some(total) = total {
        about += &format!(", {}", percent(bytes, total));
    }
    if keys > 0 {
        about += &format!(", {}", several(keys, "key", "keys"));
    }
    if past > 0 && total.is_some() {
        about += &format!(", of which {} is history", size(past));
    }
    about
}

fn rectangle(tile: &Tile, rect: Rect, open: bool, aspect: f64, total: u64) -> Markup {
    let Rect { x, y, w, h } = rect;
    let Weight { bytes, past, .. } = tile.weight;
    let place = format!("left:{x:.3}%;top:{y:.3}%;width:{w:.3}%;height:{h:.3}%");
    let (plain, rest) = (tile.kind == Kind::Plain, matches!(tile.kind, Kind::Rest(_)));
    html! {
        div.g style=(place) title=(about(tile, Some(total))) {
            div.plainer[plain].rest[rest] {
                @if open {
                    div.title { span { bdi { (tile.label) } " " small { (size(bytes)) } } }
                    div.in {
                        @let weights: Vec<u64> = tile.within.iter().map(|tile| tile.weight.bytes).collect();
                        @for (inner, rect) in tile.within.iter().zip(squarified(&weights, w / h * aspect)) {
                            (rectangle(inner, rect, false, aspect, total))
                        }
                    }
                } @else {
                    @if past > 0 {
                        div.p style={ "height:" (format!("{:.2}", past as f64 / bytes.max(1) as f64 * 100.0)) "%" } {}
                    }
                    @if !rest {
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
        let shown = largest(tiles, (28, 160));
        assert!(shown.len() < 113);
        assert_eq!(shown.iter().map(|tile| tile.weight.bytes).sum::<u64>(), 1420);
        assert!(shown[0].kind == Kind::Prefix && shown[0].weight.bytes == 300);
        let left: Vec<&Tile> = shown.iter().filter(|tile| tile.kind != Kind::Prefix).collect();
        assert_eq!(left.len(), 1);
        assert!(left[0].kind == Kind::Rest(113 - (shown.len() - 1)) && left[0].label.is_empty());
        // A few tiles leave no rest.
        assert_eq!(largest((0..28).map(tile).collect(), (28, 160)).len(), 28);
        // Thousands with equal sizes become ranges of equal sizes.
        for (count, bytes) in [(301, 350), (5000, 10), (5000, u64::MAX / 4)] {
            let many = largest((0..count).map(|_| tile(bytes)).collect(), (28, 160));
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
        assert_eq!(common(&kube), b"/registry");
        assert_eq!(common(&names(&["/registry/pods/"])), b"");
        assert_eq!(common(&names(&["/registry/pods/", "/registry/pods/"])), b"");
        assert_eq!(common(&names(&["/a/", "/b/"])), b"");
        assert_eq!(common(&names(&["", "/b/"])), b"");
        assert_eq!(common(&names(&["a/b/", "a/c/"])), b"a");
        assert_eq!(common(&[]), b"");
        let tally = Tally::default();
        let prefixes = ["", "/r/pods/", "/r/pods/db/", "/r/pods/shop/", "/r/x/"];
        let prefixes = prefixes.map(|prefix| PrefixUse { prefix: prefix.as_bytes(), tally });
        let (groups, below) = groups(&prefixes);
        let labels: Vec<&str> = groups.iter().map(|group| group.label.as_str()).collect();
        assert_eq!((labels, below), (vec![NO_PREFIX, "/pods/", "/x/"], b"/r".as_slice()));
        let within: Vec<&str> = groups[1].within.iter().map(|tile| tile.label.as_str()).collect();
        assert_eq!(within, ["/r/pods/", "/db/", "/shop/"]);
    }
}
