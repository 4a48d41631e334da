//! A moment in UTC. This module parses and prints RFC 3339; it does not read the clock.

use std::{
    fmt,
    str::FromStr,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use jiff::{
    SignedDuration,
    civil::{self, DateTime},
    tz::Offset,
};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

const SECONDS_PER_DAY: i64 = 86_400;
/// The calendar repeats after 400 years, which have this many seconds.
const SECONDS_PER_CYCLE: i64 = 146_097 * SECONDS_PER_DAY;
const EPOCH: DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);
const NANOS_PER_SECOND: i64 = 1_000_000_000;

/// Represents a point in time in UTC, with nanoseconds.
///
/// It prints as RFC 3339 with as many decimals as necessary. A format such as `{:.3}` sets the
/// number of decimals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Time {
    /// Seconds since 1970.
    seconds: i64,
    /// Nanoseconds within the second.
    nanos: u32,
}

impl Time {
    /// Creates a time from seconds since 1970.
    pub const fn from_seconds(seconds: i64) -> Self {
        Self { seconds, nanos: 0 }
    }

    /// Creates a time from milliseconds since 1970.
    pub fn from_millis(millis: u64) -> Self {
        Self::from_seconds(0).plus(Duration::from_millis(millis))
    }

    /// Creates a time from nanoseconds since 1970.
    pub fn from_nanos(nanos: i64) -> Self {
        Self {
            seconds: nanos.div_euclid(NANOS_PER_SECOND),
            nanos: nanos.rem_euclid(NANOS_PER_SECOND) as u32,
        }
    }

    /// Returns the nanoseconds since 1970, or `None` before 1677 and after 2262.
    pub fn nanos(self) -> Option<i64> {
        self.seconds.checked_mul(NANOS_PER_SECOND)?.checked_add(self.nanos.into())
    }

    /// Returns the whole seconds since 1970.
    pub fn seconds(self) -> i64 {
        self.seconds
    }

    /// Returns the year, and the date and time moved by whole 400-year cycles into the cycle that
    /// starts in 1970. jiff ends with the year 9999, but a damaged file can contain any number of
    /// seconds.
    fn civil(self) -> (i64, DateTime) {
        let civil = EPOCH
            .saturating_add(SignedDuration::from_secs(self.seconds.rem_euclid(SECONDS_PER_CYCLE)));
        (i64::from(civil.year()) + self.seconds.div_euclid(SECONDS_PER_CYCLE) * 400, civil)
    }

    /// Returns the number of the month, counted from January of the year 0.
    pub(crate) fn months_since_year_zero(self) -> i64 {
        let (year, civil) = self.civil();
        year * 12 + i64::from(civil.month()) - 1
    }

    /// Returns the same day and time some `months` earlier. As in Go, the 31st of a shorter month
    /// is in the next one.
    pub(crate) fn minus_months(self, months: u32) -> Self {
        let (cycles, months) = (months / (400 * 12), months % (400 * 12));
        let month_start = self.civil().1.first_of_month();
        let earlier_start = month_start.saturating_sub(jiff::Span::new().months(months));
        let seconds_back = month_start.duration_since(earlier_start).as_secs()
            + i64::from(cycles) * SECONDS_PER_CYCLE;
        Self { seconds: self.seconds.saturating_sub(seconds_back), ..self }
    }

    /// Parses an RFC 3339 time. Returns `None` if it is invalid, or if the calendar has no such day
    /// or time.
    pub fn parse(text: &str) -> Option<Self> {
        let (date, time) = text.split_once(['T', 't', ' '])?;
        let (clock, zone) = time.split_at(time.find(['Z', 'z', '+', '-'])?);
        let (clock, fraction) = clock.split_once('.').unwrap_or((clock, ""));
        let ((year, month, day), (hour, minute, second)) =
            (parse_triple(date, '-')?, parse_triple(clock, ':')?);
        let civil = DateTime::new(year, month, day, hour, minute, second, 0).ok()?;

        let offset = match zone.split_at_checked(1)? {
            ("Z" | "z", "") => Offset::UTC,
            (sign @ ("+" | "-"), digits) => {
                let (hours, minutes) = digits.split_once(':')?;
                let minutes = minutes.parse::<u8>().ok().filter(|minutes| *minutes < 60)?;
                let minutes = i32::from(hours.parse::<u8>().ok()?) * 60 + i32::from(minutes);
                Offset::from_seconds(minutes * if sign == "-" { -60 } else { 60 }).ok()?
            }
            _ => return None,
        };

        // Padding the fraction to nine digits turns it into nanoseconds.
        let nanos = format!("{fraction:0<9}").parse().ok().filter(|_| fraction.len() <= 9)?;
        let seconds = civil.duration_since(EPOCH).as_secs() - i64::from(offset.seconds());
        Some(Self { seconds, nanos })
    }

    /// Adds a duration. The result is limited to the latest possible time.
    #[must_use]
    pub fn plus(self, later: Duration) -> Self {
        let nanos = self.nanos + later.subsec_nanos();
        let carry = nanos / NANOS_PER_SECOND as u32;
        let seconds = self.seconds.saturating_add_unsigned(later.as_secs());
        Self {
            seconds: seconds.saturating_add_unsigned(carry.into()),
            nanos: nanos % NANOS_PER_SECOND as u32,
        }
    }

    /// Subtracts a duration. The result is limited to the earliest possible time.
    #[must_use]
    pub fn minus(self, earlier: Duration) -> Self {
        let borrow = self.nanos < earlier.subsec_nanos();
        let seconds = self.seconds.saturating_sub_unsigned(earlier.as_secs());
        let nanos = self.nanos + if borrow { NANOS_PER_SECOND as u32 } else { 0 };
        Self {
            seconds: seconds.saturating_sub(borrow.into()),
            nanos: nanos - earlier.subsec_nanos(),
        }
    }

    /// Removes the fraction of the second.
    #[must_use]
    pub fn whole(self) -> Self {
        Self::from_seconds(self.seconds)
    }

    /// Returns the duration since `earlier`, or zero if `earlier` is later.
    pub fn since(self, earlier: Self) -> Duration {
        if self <= earlier {
            return Duration::ZERO;
        }
        let nanos = i64::from(self.nanos) - i64::from(earlier.nanos);
        let seconds = self.seconds.abs_diff(earlier.seconds) - u64::from(nanos < 0);
        Duration::new(seconds, nanos.rem_euclid(NANOS_PER_SECOND) as u32)
    }
}

impl From<SystemTime> for Time {
    fn from(time: SystemTime) -> Self {
        let epoch = Self::from_seconds(0);
        match time.duration_since(UNIX_EPOCH) {
            Ok(since) => epoch.plus(since),
            Err(before) => epoch.minus(before.duration()),
        }
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (year, civil) = self.civil();
        let (month, day) = (civil.month(), civil.day());
        let (hour, minute, second) = (civil.hour(), civil.minute(), civil.second());
        write!(f, "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}")?;
        if f.precision() == Some(0) {
            return f.write_str("Z");
        }
        let nanos = format!("{:09}", self.nanos);
        let digits = f
            .precision()
            .map_or(nanos.trim_end_matches('0'), |digits| nanos.get(..digits).unwrap_or(&nanos));
        if !digits.is_empty() {
            write!(f, ".{digits}")?;
        }
        f.write_str("Z")
    }
}

/// A time is always serialised with milliseconds, so that programs can parse it with a fixed
/// pattern.
impl Serialize for Time {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("{self:.3}"))
    }
}

impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        Self::parse(&text).ok_or_else(|| de::Error::custom("expected a time in RFC 3339 format"))
    }
}

/// Parses the three numbers of a date or of a time of day.
fn parse_triple<First: FromStr>(text: &str, separator: char) -> Option<(First, i8, i8)> {
    let mut parts = text.splitn(3, separator);
    Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_and_printed_as_go_does() {
        for (text, nanos) in [
            ("1970-01-01T00:00:00Z", 0),
            ("2026-11-28T06:15:02.123456789Z", 1_795_846_502_123_456_789),
            ("2024-02-29T23:59:59.5Z", 1_709_251_199_500_000_000),
            ("1969-12-31T23:59:59Z", -NANOS_PER_SECOND),
            ("1969-12-31T23:59:59.75Z", -NANOS_PER_SECOND / 4),
        ] {
            let time = Time::from_nanos(nanos);
            assert_eq!((time.to_string().as_str(), Time::parse(text)), (text, Some(time)));
            assert_eq!(time.nanos(), Some(nanos));
        }
        let utc = Time::parse("2026-11-28T06:15:02Z").unwrap();
        assert_eq!(Time::parse("2026-11-28T07:15:02+01:00"), Some(utc));
        assert_eq!(Time::parse("2026-11-28 00:45:02-05:30"), Some(utc));
        assert_eq!(format!("{utc:.3}"), "2026-11-28T06:15:02.000Z");
        for text in [
            "",
            "2026",
            "2026-13-01T00:00:00Z",
            "2026-11-31T04:44:20Z",
            "2026-02-29T04:44:20Z",
            "2026-11-28T25:61:00Z",
            "2026-11-28T04:44:60Z",
            "2026-11-28T04:44:20+09:60",
            "2026-11-28T04:44:20+99:00",
            "2026-11-28T04:44:20Z+09:00",
            "x-1-1T1:1:1Z",
            "2026-11-28T06:15:02+9223372036854775807:00",
            "9223372036854775807-11-28T06:15:02Z",
            "-9223372036854775808-01-28T06:15:02Z",
            "2026-11-28T9223372036854775807:9223372036854775807:9223372036854775807Z",
        ] {
            assert_eq!(Time::parse(text), None, "{text}");
        }
    }

    /// Go's zero time means that there is no time. Kubernetes accepts years up to 9999.
    #[test]
    fn years_beyond_64_bits_of_nanoseconds_are_told_apart() {
        for text in ["0001-01-01T00:00:00Z", "9999-12-31T23:59:59Z"] {
            let time = Time::parse(text).unwrap();
            assert_eq!((time.to_string().as_str(), time.nanos()), (text, None));
        }
    }

    /// The texts are those of GNU `date -u -d @SECONDS`.
    #[test]
    fn years_beyond_the_calendar_of_jiff_are_printed() {
        let printed = |seconds| Time::from_seconds(seconds).to_string();
        assert_eq!(printed(253_402_300_800), "10000-01-01T00:00:00Z");
        assert_eq!(printed(1 << 40), "36812-02-20T00:36:16Z");
    }

    #[test]
    fn months_are_subtracted_as_go_does() {
        let time = Time::parse("2026-03-31T10:00:00.5Z").unwrap();
        for (months, then) in [(1, "2026-03-03"), (25, "2024-03-02"), (4803, "1625-12-31")] {
            assert_eq!(time.minus_months(months).to_string(), format!("{then}T10:00:00.5Z"));
        }
        assert!(time.minus_months(u32::MAX) < time);
    }

    #[test]
    fn no_sum_or_difference_overflows() {
        let (first, last) = (Time::from_seconds(i64::MIN), Time::from_seconds(i64::MAX));
        assert_eq!(last.plus(Duration::from_secs(1)), last);
        assert_eq!(first.minus(Duration::from_secs(1)), first);
        assert_eq!((last.since(first).as_secs(), first.since(last)), (u64::MAX, Duration::ZERO));
        assert!(!first.to_string().is_empty() && !last.to_string().is_empty());
        let time = Time::from_nanos(1_500_000_000);
        assert_eq!(time.plus(Duration::from_millis(700)), Time::from_nanos(2_200_000_000));
        assert_eq!(time.minus(Duration::from_millis(700)), Time::from_nanos(800_000_000));
        assert_eq!(time.plus(Duration::from_millis(700)).since(time), Duration::from_millis(700));
        assert_eq!(Time::from(UNIX_EPOCH - Duration::from_millis(1)), Time::from_nanos(-1_000_000));
    }
}
