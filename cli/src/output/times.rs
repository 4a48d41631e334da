//! Formats the times at which revisions were written.

use std::time::Duration;

use etcdsnap_engine::{
    clock::{Bound, Bounds},
    time::Time,
};

/// Formats the time for a sentence, such as "between 2026-11-23T21:25:02Z and
/// 2026-11-23T21:25:05Z".
pub fn interval(written: &Bounds) -> String {
    match (written.not_before, written.not_after) {
        (Some(Bound { time: from, .. }), Some(Bound { time: to, .. })) => {
            format!("between {from} and {to}")
        }
        (Some(Bound { time, .. }), None) => format!("at {time} or later"),
        (None, Some(Bound { time, .. })) => format!("at {time} or earlier"),
        (None, None) => "at an unknown time".to_owned(),
    }
}

/// Formats the time as one word, such as `2026-11-23T21:25:02Z..21:25:05Z`. A `?` stands for an
/// unknown end.
pub fn short_interval(written: &Bounds) -> String {
    as_word(ends(written))
}

/// Formats the time in UTC for a column on a terminal, such as `21:25:02 to 21:25:05`.
pub(super) fn column_interval(written: &Bounds) -> String {
    let with_date = as_column(ends(written));
    with_date.split_once(' ').map_or(with_date.as_str(), |(_, time)| time).to_owned()
}

/// Returns the date of the first time in [`column_interval`].
pub(super) fn column_date(written: &Bounds) -> Option<String> {
    as_column(ends(written)).split_once(' ').map(|(date, _)| date.to_owned())
}

/// The earliest and the latest possible time.
type Ends = (Option<Time>, Option<Time>);

fn ends(written: &Bounds) -> Ends {
    (written.not_before.map(|bound| bound.time), written.not_after.map(|bound| bound.time))
}

/// Formats both ends in whole seconds. Rounds outwards, so that the true time stays between them.
/// The end has no date if it is on the day of the start.
fn rounded((from, to): Ends) -> (Option<String>, Option<String>) {
    let from = from.map(|time| format!("{time:.0}"));
    let to = to.map(|time| {
        let end = format!("{:.0}", time.plus(Duration::from_nanos(999_999_999)));
        match (from.as_ref().and_then(|from| from.split_once('T')), end.split_once('T')) {
            (Some((first_day, _)), Some((day, clock))) if day == first_day => clock.to_owned(),
            _ => end,
        }
    });
    (from, to)
}

fn as_word(ends: Ends) -> String {
    match rounded(ends) {
        (None, None) => "?".to_owned(),
        (from, to) => [from.as_deref().unwrap_or("?"), to.as_deref().unwrap_or("?")].join(".."),
    }
}

fn as_column(ends: Ends) -> String {
    let plain = |time: String| time.trim_end_matches('Z').replace('T', " ");
    match rounded(ends) {
        (Some(from), Some(to)) => format!("{} to {}", plain(from), plain(to)),
        (Some(from), None) => plain(from) + " or later",
        (None, Some(to)) => plain(to) + " or earlier",
        (None, None) => "unknown".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interval_contains_its_bounds_and_looks_like_no_zone_offset() {
        for (from, to, word, column) in [
            (
                "2026-11-23T21:25:00Z",
                "2026-11-23T21:25:03Z",
                "2026-11-23T21:25:00Z..21:25:03Z",
                "2026-11-23 21:25:00 to 21:25:03",
            ),
            (
                "2026-11-23T21:25:00.9Z",
                "2026-11-23T21:25:03.000000001Z",
                "2026-11-23T21:25:00Z..21:25:04Z",
                "2026-11-23 21:25:00 to 21:25:04",
            ),
            (
                "2026-12-31T23:59:58Z",
                "2026-12-31T23:59:59.5Z",
                "2026-12-31T23:59:58Z..2027-01-01T00:00:00Z",
                "2026-12-31 23:59:58 to 2027-01-01 00:00:00",
            ),
            (
                "2026-11-23T21:25:00.9Z",
                "",
                "2026-11-23T21:25:00Z..?",
                "2026-11-23 21:25:00 or later",
            ),
            (
                "",
                "2026-11-23T21:25:02.1Z",
                "?..2026-11-23T21:25:03Z",
                "2026-11-23 21:25:03 or earlier",
            ),
            ("", "", "?", "unknown"),
        ] {
            let ends = (Time::parse(from), Time::parse(to));
            assert_eq!((as_word(ends).as_str(), as_column(ends).as_str()), (word, column));
        }
    }
}
