//! Formats numbers, times and untrusted text for the page.

use std::{
    path::Path,
    time::{SystemTime, UNIX_EPOCH},
};

use maud::{Html, html};

use crate::base::{
    text::{cut_between_words, visible},
    time::Time,
};

/// Maximum number of bytes to show of an untrusted text, so that no file can make the page large.
const MAX_TEXT_BYTES: usize = 600;
/// Maximum number of bytes to show of a path; the same as Linux's `PATH_MAX`.
pub const MAX_PATH_BYTES: usize = 4096;

/// Formats a count with the singular or plural noun.
pub fn count_of(count: u64, singular: &str, plural: &str) -> String {
    format!("{} {}", grouped(count), if count == 1 { singular } else { plural })
}

/// Formats a number with commas between groups of three digits.
pub fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut out = String::with_capacity(digits.len() * 4 / 3);
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

/// Formats a revision like [`grouped`]. A file may contain negative revisions.
pub fn revision(number: i64) -> String {
    let sign = if number < 0 { "-" } else { "" };
    format!("{sign}{}", grouped(number.unsigned_abs()))
}

/// Formats a share as a percentage. A part is never rounded to 0% or 100%.
pub fn percent(part: u64, total: u64) -> String {
    let share = part as f64 / total.max(1) as f64 * 100.0;
    match share {
        _ if part == 0 => "0%".to_owned(),
        share if share < 0.1 => "<0.1%".to_owned(),
        share if share < 9.95 => format!("{share:.1}%"),
        share if part < total => format!("{:.0}%", share.min(99.0)),
        share => format!("{share:.0}%"),
    }
}

/// Formats the size of a page, such as "4 KiB".
pub fn page_size(bytes: u64) -> String {
    if bytes.is_multiple_of(1024) {
        format!("{} KiB", bytes / 1024)
    } else {
        format!("{bytes} bytes")
    }
}

/// Formats a time. A file's time can be outside the range of the calendar; this shows such times in
/// seconds before or after 1970.
pub fn time(instant: SystemTime) -> String {
    /// 9999-12-31T23:59:59Z, the last second with a year of four digits.
    const LAST_SECOND: u64 = 253_402_300_799;
    match instant.duration_since(UNIX_EPOCH) {
        Ok(since) if since.as_secs() <= LAST_SECOND => Time::from(instant).whole().to_string(),
        Ok(since) => format!("{} s after 1970", grouped(since.as_secs())),
        Err(before) => format!("{} s before 1970", grouped(before.duration().as_secs())),
    }
}

/// Renders untrusted text, such as a key, a name, an address or a message. The `bdi` element keeps
/// right-to-left text from reordering its surroundings.
pub fn untrusted(text: &[u8]) -> Html {
    html! { bdi { (untrusted_plain(text)) } }
}

/// Truncates and escapes untrusted text like [`untrusted`], but returns plain text for an attribute
/// or a title.
pub fn untrusted_plain(text: &[u8]) -> String {
    truncated(text, MAX_TEXT_BYTES)
}

/// Renders a path.
pub fn path(path: &Path) -> Html {
    html! { bdi { (truncated(path.display().to_string().as_bytes(), MAX_PATH_BYTES)) } }
}

/// Truncates untrusted text to at most `max_bytes` bytes, and makes control characters and
/// invisible characters visible.
pub fn truncated(text: &[u8], max_bytes: usize) -> String {
    let mut shown = visible(text.get(..cut_between_words(text, max_bytes)).unwrap_or(text));
    if text.len() > max_bytes {
        shown.push('…');
    }
    shown
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn numbers_are_whole_and_shares_are_never_rounded_to_nothing_or_all() {
        assert_eq!((grouped(0), grouped(999)), ("0".to_owned(), "999".to_owned()));
        assert_eq!(revision(1_000_002_292), "1,000,002,292");
        assert_eq!(revision(i64::MIN), "-9,223,372,036,854,775,808");
        let shares = [(0, 10), (1, 100_000), (5, 100), (999, 1000), (10, 10), (3, 0)];
        let shown: Vec<String> = shares.map(|(part, total)| percent(part, total)).to_vec();
        assert_eq!(shown, ["0%", "<0.1%", "5.0%", "99%", "100%", "300%"]);
    }

    #[test]
    fn a_time_that_no_calendar_shows_is_said_all_the_same() {
        assert_eq!(time(UNIX_EPOCH), "1970-01-01T00:00:00Z");
        assert_eq!(time(UNIX_EPOCH - Duration::from_secs(3600)), "3,600 s before 1970");
        let late = UNIX_EPOCH + Duration::from_secs(253_402_300_799);
        assert_eq!(time(late), "9999-12-31T23:59:59Z");
        assert_eq!(time(late + Duration::from_secs(1)), "253,402,300,800 s after 1970");
    }
}
