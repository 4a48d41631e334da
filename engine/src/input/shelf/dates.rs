//! Reads the dates in the paths of backups.

use std::path::Path;

use crate::base::time::Time;

/// The order of the numbers in a date.
#[derive(Clone, Copy)]
pub(crate) enum DateOrder {
    YearMonthDay,
    DayMonthYear,
    MonthDayYear,
}

impl DateOrder {
    pub const ALL: [Self; 3] = [Self::YearMonthDay, Self::DayMonthYear, Self::MonthDayYear];

    /// Reads the first of these `numbers` as a date in this order, and returns the start of that
    /// day.
    fn parse_leading_date(self, numbers: &[&str]) -> Option<Time> {
        const TIMESTAMP_LENS: [usize; 3] =
            ["YYYYMMDD".len(), "YYYYMMDDhhmm".len(), "YYYYMMDDhhmmss".len()];

        let (year, month, day) = match (self, numbers) {
            (Self::YearMonthDay, [timestamp, ..]) if TIMESTAMP_LENS.contains(&timestamp.len()) => {
                (timestamp.get(..4)?, timestamp.get(4..6)?, timestamp.get(6..8)?)
            }
            (Self::YearMonthDay, [year, month, day, ..])
            | (Self::DayMonthYear, [day, month, year, ..])
            | (Self::MonthDayYear, [month, day, year, ..]) => (*year, *month, *day),
            _ => return None,
        };

        let has_expected_widths = [year.len(), month.len(), day.len()] == [4, 2, 2];
        let is_in_this_century = year.starts_with("20");
        if !has_expected_widths || !is_in_this_century {
            return None;
        }
        Time::parse(&format!("{year}-{month}-{day}T00:00:00Z"))
    }
}

/// The beginning of each day that `text` names in this `order`.
fn days_in(text: &str, order: DateOrder) -> Vec<Time> {
    let numbers = Vec::from_iter(text.split(|c: char| !c.is_ascii_digit()));
    (0..numbers.len()).filter_map(|start| order.parse_leading_date(&numbers[start..])).collect()
}

/// The beginning of the day in the file's name, if its year comes first.
pub(crate) fn day_in_file_name(path: &Path) -> Option<Time> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    days_in(&name, DateOrder::YearMonthDay).first().copied()
}

/// The beginning of the last day that `path` names in this `order`, in the file's name or in that
/// of a folder.
pub(crate) fn day_in_path(path: &Path, order: DateOrder) -> Option<Time> {
    days_in(&path.to_string_lossy(), order).last().copied()
}

/// Whether `word` is the English name of a month or a weekday, or its first three letters, as dates
/// in file names have them.
pub(super) fn is_month_or_weekday(word: &str) -> bool {
    const NAMES: &str = "january february march april may june july august september october november december \
                         monday tuesday wednesday thursday friday saturday sunday";
    NAMES.split(' ').any(|name| {
        let abbreviation = name.get(..3).unwrap_or(name);
        word.eq_ignore_ascii_case(name) || word.eq_ignore_ascii_case(abbreviation)
    })
}
