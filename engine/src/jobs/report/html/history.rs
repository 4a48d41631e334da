//! Renders the section on writes over revisions.

use std::{fmt::Write as _, time::Duration};

use maud::{Html, html};

use super::{
    scope::Scope,
    text::{count_of, grouped, revision},
};
use crate::{
    base::text::size,
    input::clock::{Bounds, Clock},
    jobs::report::DbFacts,
    keyspace::mvcc::stats::{Part, Stretch, Timeline},
};

/// Height of the SVG `viewBox`.
const HEIGHT: f64 = 100.0;
/// Minimum number of bars that the width has room for. This keeps the bars of a short history
/// narrow.
const MIN_BARS: usize = 40;
/// A break in the axis is one bar wide for each so many bars of the timeline, and at least two.
const BARS_PER_GAP_BAR: usize = 40;

/// The layout of a timeline, with a bar for each stretch of revisions, and a gap for each break in
/// the axis.
struct Axis<'t> {
    timeline: &'t Timeline,
    /// Start of each part, in bars.
    part_starts: Vec<usize>,
    /// Width of a break, in bars.
    gap: usize,
    /// Width of the whole axis, in bars.
    width: usize,
}

impl<'t> Axis<'t> {
    fn new(timeline: &'t Timeline) -> Self {
        let bars = timeline.stretches().count();
        let gap = bars.div_ceil(BARS_PER_GAP_BAR).max(2);
        let (mut part_starts, mut width) = (Vec::new(), 0_usize);
        for part in &timeline.parts {
            width += if part_starts.is_empty() { 0 } else { gap };
            part_starts.push(width);
            width += part.stretches.len();
        }
        Self { timeline, part_starts, gap, width: width.max(MIN_BARS) }
    }

    /// Returns the stretches with their positions.
    fn bars(&self) -> impl Iterator<Item = (usize, &'t Stretch)> {
        let parts = self.timeline.parts.iter().zip(&self.part_starts);
        parts.flat_map(|(part, start)| (*start..).zip(&part.stretches))
    }

    /// Returns the position of `revision`. If it is in a break, that is the middle of the break.
    fn position(&self, revision: i64) -> f64 {
        let mut position = 0.0;
        for (part, start) in self.timeline.parts.iter().zip(&self.part_starts) {
            if revision < part.first {
                return position;
            }
            let offset = revision.abs_diff(part.first) as f64 / self.timeline.width.max(1) as f64;
            let bars = part.stretches.len() as f64;
            position =
                *start as f64 + if offset <= bars { offset } else { bars + self.gap as f64 / 2.0 };
        }
        position.min(self.width as f64)
    }

    /// Returns the first and the last revision that each break leaves out, and the position of its
    /// middle.
    fn breaks(&self) -> impl Iterator<Item = (i64, i64, f64)> {
        let neighbours = self.timeline.parts.iter().zip(self.timeline.parts.iter().skip(1));
        neighbours.zip(self.part_starts.iter().skip(1)).map(|((before, after), start)| {
            let middle = *start as f64 - self.gap as f64 / 2.0;
            (self.timeline.last_of(before).saturating_add(1), after.first.saturating_sub(1), middle)
        })
    }
}

/// Renders the section on history, or nothing if there are no writes.
pub fn history(scope: &Scope, db: &DbFacts<'_>, clock: &Clock) -> Html {
    let timeline = &db.readable.timeline;
    let axis = Axis::new(timeline);
    let records = |stretch: &Stretch| stretch.puts.saturating_add(stretch.deletions);
    let max_records = timeline.stretches().map(records).max().unwrap_or_default();
    let max_bytes = timeline.stretches().map(|stretch| stretch.bytes).max().unwrap_or_default();
    let (Some(first), Some(last)) = (timeline.parts.first(), timeline.parts.last()) else {
        return html! {};
    };

    let (mut bytes_path, mut puts_path, mut deletions_path) =
        (String::new(), String::new(), String::new());
    for (column, stretch) in axis.bars() {
        let height = |part: u64, max: u64| part as f64 / max.max(1) as f64 * HEIGHT;
        let (put, deleted) =
            (height(stretch.puts, max_records), height(stretch.deletions, max_records));
        let bytes = height(stretch.bytes, max_bytes);
        push_bar(&mut bytes_path, column, HEIGHT - bytes, bytes);
        push_bar(&mut puts_path, column, HEIGHT - put, put);
        push_bar(&mut deletions_path, column, HEIGHT - put - deleted, deleted);
    }

    let end = |part: &Part| timeline.last_of(part);
    let newest = db.revision.map_or(end(last), |revision| revision.min(end(last)));
    let oldest = first.first.max(1).min(newest);
    let compact_revision = db.meta.compact_revision();
    // The line is to the right of the records of the compacted revision itself.
    let compaction_line =
        (compact_revision > 0).then(|| axis.position(compact_revision.saturating_add(1)));
    let total = |field: fn(&Stretch) -> u64| {
        timeline.stretches().map(field).fold(0_u64, u64::saturating_add)
    };
    let view_box = format!("0 0 {} {HEIGHT}", axis.width);

    let lines = html! {
        @for (_, _, middle) in axis.breaks() {
            @for shift in [-0.2, 0.2] {
                @let x = middle + shift * axis.gap as f64;
                line.break x1=(format!("{x:.2}")) x2=(format!("{x:.2}")) y1="0" y2=(HEIGHT) {}
            }
        }
        @if let Some(x) = compaction_line.filter(|x| *x > 0.0) {
            line.cut x1=(format!("{x:.3}")) x2=(format!("{x:.3}")) y1="0" y2=(HEIGHT) {}
        }
    };
    html! {
        section id=(scope.id("history")) {
            h2 { "Writes over revisions" }
            p.lead {
                "The charts show the records in the file by revision, " (count_of(timeline.width.unsigned_abs(), "revision", "revisions"))
                " per bar. The upper chart shows the size in bytes, up to " (size(max_bytes)) " per bar. The lower chart shows the number of records, up to " (grouped(max_records)) ". "
                @if compact_revision > 0 { "The history is compacted to revision " (revision(compact_revision)) ". To the left of the line, only the newest record of each key remains." }
                @else if db.meta_known { "The history was never compacted." }
            }
            div.line {
                svg viewBox=(view_box) preserveAspectRatio="none" role="img" aria-label="bytes written over revisions" {
                    path.c-live d=(bytes_path) { title { "bytes" } }
                    (lines)
                }
                svg viewBox=(view_box) preserveAspectRatio="none" role="img" aria-label="records written over revisions" {
                    path.c-key-more d=(puts_path) { title { "puts" } }
                    path.c-gone d=(deletions_path) { title { "deletions" } }
                    (lines)
                }
            }
            div.axis { span { (revision(oldest)) } span { "revision" } span { (revision(newest)) } }
            @if let Some((from, to)) = write_time(clock, oldest).zip(write_time(clock, newest)) {
                div.axis.times { span { (from) } span { "written" } span { (to) } }
            }
            ul.legend {
                li { i.b-live {} "bytes " span { (size(total(|stretch| stretch.bytes))) } }
                li { i.b-key-more {} "puts " span { (grouped(total(|stretch| stretch.puts))) } }
                li { i.b-gone {} "deletions " span { (grouped(total(|stretch| stretch.deletions))) } }
                @if compact_revision > 0 { li { i.b-past {} "compacted to " span { (revision(compact_revision)) } } }
            }
            @if timeline.parts.len() > 1 {
                ul.plain {
                    @for (from, to, _) in axis.breaks() {
                        li { "The axis skips revisions " (revision(from)) " to " (revision(to)) ", because the file contains no records in that range." }
                    }
                }
            }
        }
    }
}

/// Formats the time at which a revision was written, to the second. It is only a time if both
/// bounds are close.
fn write_time(clock: &Clock, revision: i64) -> Option<String> {
    const PRECISION: Duration = Duration::from_secs(2);
    let Bounds { not_before, not_after, .. } = clock.written(revision);
    match (not_before.map(|it| it.time), not_after.map(|it| it.time)) {
        (Some(from), Some(to)) if to.since(from) <= PRECISION => Some(format!("{from:.0}")),
        (Some(from), _) => Some(format!("{from:.0} or later")),
        (None, to) => to.map(|to| format!("{:.0} or earlier", to.plus(Duration::from_secs(1)))),
    }
}

/// Appends a bar to an SVG path, unless it has no height. It fills 0.88 of its column's width.
fn push_bar(path: &mut String, column: usize, top: f64, height: f64) {
    if height > 0.0 {
        // Writing to a String cannot fail.
        let _ = write!(path, "M{column}.06 {top:.2}h.88v{height:.2}h-.88z");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(first: i64, stretches: usize) -> Part {
        Part { first, stretches: vec![Stretch { puts: 1, deletions: 0, bytes: 9 }; stretches] }
    }

    #[test]
    fn a_revision_has_its_place_before_in_and_behind_a_break() {
        let parts = vec![part(0, 60), part(1_000_000_000, 30)];
        let timeline = Timeline { width: 10, parts };
        let axis = Axis::new(&timeline);
        assert_eq!((axis.gap, axis.width), (3, 93));
        assert_eq!(axis.breaks().collect::<Vec<_>>(), [(600, 999_999_999, 61.5)]);
        for (revision, position) in [
            (-5, 0.0),
            (0, 0.0),
            (55, 5.5),
            (600, 60.0),
            (601, 61.5),
            (999_999_999, 61.5),
            (1_000_000_100, 73.0),
            (i64::MAX, 93.0),
        ] {
            assert_eq!(axis.position(revision), position, "{revision}");
        }
        let places: Vec<usize> = axis.bars().map(|(at, _)| at).collect();
        assert_eq!((places.len(), places[59], places[60], places[89]), (90, 59, 63, 92));
        let nothing = Timeline::default();
        assert_eq!(Axis::new(&nothing).position(7), 0.0);
    }
}
