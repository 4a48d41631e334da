//! Formats ages like kubectl.

use std::fmt::NumBuffer;

use serde_json::Value;

use super::lookup::Lookup as _;
use crate::base::time::Time;

/// The longest duration that Go has, in seconds: 292 years.
const MAX_DURATION_SECONDS: u64 = i64::MAX as u64 / 1_000_000_000;

/// The time relative to which ages are computed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Now(pub(super) Time);

/// A parsed timestamp of an object. Comparisons put the latest one last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stamp {
    /// It is absent, or Go's zero time.
    #[default]
    Unset,
    /// It is not a time.
    Invalid,
    At(Time),
}

impl Stamp {
    pub(super) fn parse(stamp: &str) -> Self {
        if is_zero(stamp) {
            return Self::Unset;
        }
        Time::parse(stamp).map_or(Self::Invalid, Self::At)
    }
}

impl Now {
    /// Formats the age of a timestamp.
    pub(super) fn of(self, stamp: Stamp) -> String {
        match stamp {
            Stamp::Unset => "<unknown>".to_owned(),
            Stamp::Invalid => "<invalid>".to_owned(),
            Stamp::At(time) => between(time, self.0),
        }
    }

    /// Formats the age of a timestamp, or returns `<unknown>` if there is none.
    pub(super) fn since(self, stamp: &str) -> String {
        self.of(Stamp::parse(stamp))
    }

    /// Formats the age of an object.
    pub(super) fn age(self, object: &Value) -> String {
        self.since(object.text("metadata.creationTimestamp"))
    }
}

/// Returns whether a timestamp is not set: it is absent, or Go's zero time.
pub(super) fn is_zero(stamp: &str) -> bool {
    stamp.is_empty() || stamp.starts_with("0001-01-01T00:00:00Z")
}

/// Formats the duration from `from` to `to`. Like a duration in Go, it is at most 292 years.
pub(super) fn between(from: Time, to: Time) -> String {
    let seconds = |later: Time, earlier: Time| {
        i64::try_from(later.since(earlier).as_secs().min(MAX_DURATION_SECONDS)).unwrap_or(i64::MAX)
    };
    human_duration(seconds(to, from) - seconds(from, to))
}

/// Formats a duration with two or three significant digits, like `HumanDuration` of
/// k8s.io/apimachinery.
pub(super) fn human_duration(seconds: i64) -> String {
    let (minutes, hours) = (seconds / 60, seconds / 3600);
    let (days, years) = (hours / 24, hours / 24 / 365);
    // Every row of a table has an age, and `format!` would be a large part of the time for a row.
    let two_units = |whole: i64, unit, rest: i64, rest_unit| {
        let mut text = String::with_capacity(8);
        text.extend([whole.format_into(&mut NumBuffer::new()), unit]);
        if rest != 0 {
            text.extend([rest.format_into(&mut NumBuffer::new()), rest_unit]);
        }
        text
    };
    let one_unit = |whole, unit| two_units(whole, unit, 0, "");

    match seconds {
        // The clocks of two machines may differ slightly.
        ..=-2 => "<invalid>".to_owned(),
        -1 => "0s".to_owned(),
        0..120 => one_unit(seconds, "s"),
        _ if minutes < 10 => two_units(minutes, "m", seconds % 60, "s"),
        _ if minutes < 180 => one_unit(minutes, "m"),
        _ if hours < 8 => two_units(hours, "h", minutes % 60, "m"),
        _ if hours < 48 => one_unit(hours, "h"),
        _ if days < 8 => two_units(days, "d", hours % 24, "h"),
        _ if years < 2 => one_unit(days, "d"),
        _ if years < 8 => two_units(years, "y", days % 365, "d"),
        _ => one_unit(years, "y"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_two_or_three_digits() {
        const DAY: i64 = 86_400;
        for (seconds, text) in [
            (-2, "<invalid>"),
            (-1, "0s"),
            (0, "0s"),
            (119, "119s"),
            (120, "2m"),
            (599, "9m59s"),
            (600, "10m"),
            (3 * 3600 - 1, "179m"),
            (3 * 3600, "3h"),
            (8 * 3600 - 1, "7h59m"),
            (8 * 3600, "8h"),
            (2 * DAY - 1, "47h"),
            (2 * DAY, "2d"),
            (8 * DAY - 1, "7d23h"),
            (8 * DAY, "8d"),
            (730 * DAY - 1, "729d"),
            (730 * DAY, "2y"),
            (8 * 365 * DAY - 1, "7y364d"),
            (8 * 365 * DAY, "8y"),
        ] {
            assert_eq!(human_duration(seconds), text);
        }
    }
}
