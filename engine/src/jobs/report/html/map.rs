//! Draws the page map. In a small file each page is a square. A large file is divided into vertical
//! strips, whose coloured areas show how many of their pages are of each kind.

use std::fmt::Write as _;

use crate::{
    formats::bolt::map::{PageMap, PageUse},
    keyspace::schema::bucket::KEY,
};

/// Maximum number of squares. On a phone, more would be too small to distinguish.
const MAX_SQUARES: u64 = 2048;
/// Maximum number of strips.
const MAX_STRIPS: u64 = 128;
/// Height of a strip in the SVG `viewBox`.
const HEIGHT: u64 = 1000;
/// Minimum share of a strip's height for a kind of page that must be noticed, such as damaged
/// pages.
const MIN_VISIBLE_SHARE: f64 = 0.04;
/// Maximum number of squares in a row.
const MAX_COLUMNS: u64 = 128;
/// Minimum number of squares in a row.
const MIN_COLUMNS: u64 = 16;
/// Preferred ratio of columns to rows of squares.
const GRID_ASPECT: f64 = 2.7;
/// At most as many missing pages are drawn as the file has pages, or this many for a smaller file.
const MISSING_PAGES_ALLOWANCE: u64 = 64;
/// SVG path of a square. Its side is 0.88 units; the rest of the unit is the gap to the next one.
const SQUARE_PATH: &str = "h.88v.88h-.88z";

/// A kind of page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kind {
    /// CSS class, without its prefix `c-` or `b-`.
    pub class: &'static str,
    /// Name that the page shows.
    pub name: &'static str,
}

/// All kinds, from the bottom of a strip to the top. The most important ones come last.
const KINDS: [Kind; 10] = [
    Kind { class: "free", name: "free" },
    Kind { class: "key", name: "leaf of the key bucket" },
    Kind { class: "key-more", name: "large value, continued" },
    Kind { class: "key-branch", name: "branch of the key bucket" },
    Kind { class: "other", name: "leaf of another bucket" },
    Kind { class: "other-branch", name: "branch of another bucket" },
    Kind { class: "meta", name: "meta or freelist" },
    Kind { class: "lost", name: "unreachable" },
    Kind { class: "bad", name: "damaged" },
    Kind { class: "gone", name: "beyond the end of the file" },
];

// The indexes of the kinds in `KINDS`.
const FREE: usize = 0;
const KEY_LEAF: usize = 1;
const KEY_OVERFLOW: usize = 2;
const KEY_BRANCH: usize = 3;
const OTHER_LEAF: usize = 4;
const OTHER_BRANCH: usize = 5;
const META: usize = 6;
const UNREACHABLE: usize = 7;
const DAMAGED: usize = 8;
const MISSING: usize = 9;

/// The drawing of a page map.
pub struct Picture {
    /// Whether each cell is a strip for many pages. Otherwise it is a square for one page.
    pub has_strips: bool,
    /// Number of cells in a row.
    pub columns: u64,
    /// Height of the SVG `viewBox`: the number of rows of squares, or [`HEIGHT`] for strips.
    pub height: u64,
    /// Number of pages in a cell.
    pub pages_per_cell: u64,
    /// Number of pages, including those missing at the end of the file.
    pub pages: u64,
    /// The kinds that occur, each with its SVG path and its number of pages.
    pub layers: Vec<(Kind, String, u64)>,
    /// The cells for the script, in file order. Each kind has a letter. Squares are run-length
    /// encoded, as in `g2 b90`. A strip lists the number of pages of each kind, as in `b1170g2`.
    pub cells: String,
}

/// Number of pages of each kind in a cell.
type Cell = [u64; KINDS.len()];

impl Picture {
    /// Draws `map`. According to its meta page, the database has `claimed_pages` pages.
    pub fn new(map: &PageMap, claimed_pages: u64) -> Self {
        let key_bucket = map
            .buckets()
            .iter()
            .position(|bucket| bucket.parent == Some(0) && bucket.name == KEY.as_bytes())
            .and_then(|key_bucket| u16::try_from(key_bucket).ok());
        // A damaged meta page can claim any number of pages.
        let missing =
            claimed_pages.saturating_sub(map.len()).min(map.len().max(MISSING_PAGES_ALLOWANCE));
        let runs = map.runs().map(|run| (kind_of(run.usage, key_bucket), run.pages));
        Self::of_runs(runs.chain([(MISSING, missing)]), map.len().saturating_add(missing))
    }

    /// Draws runs of pages. Each run has the index of its kind and its length; the total length is
    /// `pages`.
    fn of_runs(runs: impl Iterator<Item = (usize, u64)>, pages: u64) -> Self {
        let has_strips = pages > MAX_SQUARES;
        let pages_per_cell = if has_strips { pages.div_ceil(MAX_STRIPS) } else { 1 };

        let mut totals: Cell = [0; KINDS.len()];
        let (mut cells, mut cell, mut filled) = (Vec::new(), totals, 0);
        for (kind, mut pages) in runs {
            if let Some(total) = totals.get_mut(kind) {
                *total += pages;
            }
            while pages > 0 {
                let taken = pages.min(pages_per_cell - filled);
                if let Some(count) = cell.get_mut(kind) {
                    *count += taken;
                }
                (filled, pages) = (filled + taken, pages - taken);
                if filled == pages_per_cell {
                    cells.push(std::mem::take(&mut cell));
                    filled = 0;
                }
            }
        }
        if filled > 0 {
            cells.push(cell);
        }

        let count = cells.len() as u64;
        let columns = if has_strips {
            count
        } else {
            ((count as f64 * GRID_ASPECT).sqrt().ceil() as u64).clamp(MIN_COLUMNS, MAX_COLUMNS)
        };
        let (paths, text) =
            if has_strips { draw_strips(&cells) } else { draw_squares(&cells, columns) };
        let layers = KINDS.into_iter().zip(paths).zip(totals);
        Picture {
            has_strips,
            columns,
            height: if has_strips { HEIGHT } else { count.div_ceil(columns) },
            pages_per_cell,
            pages,
            layers: layers
                .filter(|(_, total)| *total > 0)
                .map(|((kind, path), total)| (kind, path, total))
                .collect(),
            cells: text,
        }
    }

    /// Returns the column and row of the cell that contains page `page`, or `None` if there is no
    /// such page.
    pub fn cell(&self, page: u64) -> Option<(u64, u64)> {
        let cell = page.checked_div(self.pages_per_cell).filter(|_| page < self.pages)?;
        Some((cell.checked_rem(self.columns)?, cell.checked_div(self.columns)?))
    }
}

/// Returns the names of all kinds, in the order of their letters.
pub fn kind_names() -> Vec<&'static str> {
    KINDS.iter().map(|kind| kind.name).collect()
}

/// Returns the letter that stands for a kind of page in [`Picture::cells`].
fn letter(kind: usize) -> char {
    u8::try_from(kind).map_or('a', |kind| char::from(b'a'.saturating_add(kind)))
}

/// Appends formatted text. Writing to a `String` cannot fail.
fn push(out: &mut String, text: std::fmt::Arguments<'_>) {
    let _ = out.write_fmt(text);
}

/// Returns the SVG path of the squares of each kind, and the text for [`Picture::cells`].
fn draw_squares(cells: &[Cell], columns: u64) -> (Vec<String>, String) {
    let mut paths = vec![String::new(); KINDS.len()];
    let kind_of = |cell: &Cell| cell.iter().position(|count| *count > 0).unwrap_or(FREE);
    let kinds: Vec<usize> = cells.iter().map(kind_of).collect();
    for (index, kind) in (0_u64..).zip(&kinds) {
        if let Some(path) = paths.get_mut(*kind) {
            push(path, format_args!("M{} {}{SQUARE_PATH}", index % columns, index / columns));
        }
    }

    let mut text = String::new();
    for run in kinds.chunk_by(|one, next| one == next) {
        let Some(kind) = run.first() else { continue };
        let gap = if text.is_empty() { "" } else { " " };
        push(&mut text, format_args!("{gap}{}", letter(*kind)));
        if run.len() > 1 {
            push(&mut text, format_args!("{}", run.len()));
        }
    }
    (paths, text)
}

/// Returns the SVG path of the areas of each kind, and the text for [`Picture::cells`]. Each strip
/// is one unit wide, and its areas are stacked.
fn draw_strips(cells: &[Cell]) -> (Vec<String>, String) {
    let stacks: Vec<[u64; KINDS.len()]> = cells.iter().map(stack_areas).collect();
    let mut paths = vec![String::new(); KINDS.len()];
    for (kind, path) in paths.iter_mut().enumerate() {
        // An area begins where the one below it ends.
        let ends = |stack: &[u64; KINDS.len()]| {
            let below = kind.checked_sub(1).and_then(|below| stack.get(below)).copied();
            let above = stack.get(kind).copied().unwrap_or(HEIGHT);
            (HEIGHT.saturating_sub(above), HEIGHT.saturating_sub(below.unwrap_or(0)))
        };
        for (x, (top, bottom)) in stacks.iter().map(ends).enumerate() {
            if top < bottom {
                push(path, format_args!("M{x} {top}h1V{bottom}h-1z"));
            }
        }
    }

    let mut text = String::new();
    for (index, cell) in cells.iter().enumerate() {
        if index > 0 {
            text.push(' ');
        }
        for (kind, count) in cell.iter().enumerate().filter(|(_, count)| **count > 0) {
            push(&mut text, format_args!("{}{count}", letter(kind)));
        }
    }
    (paths, text)
}

/// Returns the upper end of each kind's area in a strip, measured from the bottom. Areas of
/// damaged, missing and unreachable pages get a share of at least about [`MIN_VISIBLE_SHARE`].
fn stack_areas(cell: &Cell) -> [u64; KINDS.len()] {
    let total = cell.iter().sum::<u64>().max(1) as f64;
    let weight = |(kind, count): (usize, &u64)| match *count as f64 / total {
        share if *count > 0 && [DAMAGED, MISSING, UNREACHABLE].contains(&kind) => {
            share.max(MIN_VISIBLE_SHARE)
        }
        share => share,
    };
    let weights: Vec<f64> = cell.iter().enumerate().map(weight).collect();
    let sum: f64 = weights.iter().sum();

    let mut reached = 0.0;
    let mut ends = [0; KINDS.len()];
    for (end, weight) in ends.iter_mut().zip(weights) {
        reached += weight;
        *end = if sum > 0.0 { (reached / sum * HEIGHT as f64).round() as u64 } else { 0 };
    }
    ends
}

/// Returns the index in [`KINDS`] for a page. `key_bucket` is the index of the `key_bucket` bucket
/// in the map.
fn kind_of(usage: PageUse, key_bucket: Option<u16>) -> usize {
    match usage {
        PageUse::Free => FREE,
        PageUse::Leaf(bucket) if Some(bucket) == key_bucket => KEY_LEAF,
        PageUse::Overflow(bucket) if Some(bucket) == key_bucket => KEY_OVERFLOW,
        PageUse::Branch(bucket) if Some(bucket) == key_bucket => KEY_BRANCH,
        PageUse::Leaf(_) | PageUse::Overflow(_) => OTHER_LEAF,
        PageUse::Branch(_) => OTHER_BRANCH,
        PageUse::Meta | PageUse::Freelist => META,
        PageUse::Unreachable => UNREACHABLE,
        PageUse::Damaged(_) => DAMAGED,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: usize = 1;

    fn counts(picture: &Picture) -> u64 {
        picture.layers.iter().map(|(_, _, pages)| pages).sum()
    }

    #[test]
    fn a_small_file_has_a_square_for_each_page() {
        let picture = Picture::of_runs([(6, 2), (KEY, 90), (FREE, 8)].into_iter(), 100);
        assert!(!picture.has_strips);
        assert_eq!((picture.pages_per_cell, picture.columns, picture.height), (1, 17, 6));
        assert_eq!(picture.cells, "g2 b90 a8");
        assert_eq!(counts(&picture), 100);
        assert_eq!((picture.cell(18), picture.cell(100)), (Some((1, 1)), None));
    }

    #[test]
    fn a_large_file_shows_shares_in_which_a_single_damaged_page_is_seen() {
        let runs = [(6, 2), (KEY, 99_998), (DAMAGED, 1), (KEY, 29_999), (FREE, 20_000)];
        let picture = Picture::of_runs(runs.into_iter(), 150_000);
        assert!(picture.has_strips);
        assert_eq!((picture.pages_per_cell, picture.columns, picture.height), (1172, 128, HEIGHT));
        assert_eq!(counts(&picture), 150_000);
        let strips: Vec<&str> = picture.cells.split(' ').collect();
        assert_eq!((strips.len(), strips[0]), (128, "b1170g2"));
        let (damaged, _) = picture.cell(100_000).unwrap();
        assert_eq!(strips[damaged as usize], "b1171i1");
        let bad = picture.layers.iter().find(|(kind, _, _)| kind.class == "bad").unwrap();
        assert_eq!(bad.1, format!("M{damaged} 0h1V38h-1z"), "of 1000");
        // The drawing consists of few areas, and not of one for each page.
        let areas: usize =
            picture.layers.iter().map(|(_, path, _)| path.matches('z').count()).sum();
        assert!(areas < 140, "{areas}");
    }

    #[test]
    fn nothing_and_far_too_much_are_pictures_too() {
        let none = Picture::of_runs([].into_iter(), 0);
        assert_eq!((none.cell(0), none.cells.as_str()), (None, ""));
        let pages = u64::MAX / 2;
        let much = Picture::of_runs([(KEY, pages), (MISSING, pages)].into_iter(), pages * 2);
        assert_eq!((much.columns, counts(&much)), (MAX_STRIPS, pages * 2));
        assert_eq!(much.cell(u64::MAX), None);
    }
}
