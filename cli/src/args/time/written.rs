//! Finds the date, the time of day and the zone in a time as programs print it.
//!
//! Programs differ mostly in the order of the words, so each word is recognised by its own shape.
//! Every word must be understood, and the calendar must have the result: a guess would select
//! another revision.

use std::str::FromStr;

use jiff::{
    civil::{self, Date, DateTime, Weekday},
    fmt::strtime,
    tz::Offset,
};

use super::EXPECTED;

/// A time as it was written.
pub(super) struct Written {
    /// The date and the time of day, without a zone.
    pub(super) civil: DateTime,
    pub(super) offset: Option<Offset>,
    /// The name or abbreviation of a zone.
    pub(super) zone: Option<String>,
}

/// The parts of a time that the words have given so far.
#[derive(Default)]
struct Parts {
    year: Option<i16>,
    month: Option<i8>,
    day: Option<i8>,
    weekday: Option<Weekday>,
    /// Hour, minute, second and nanosecond.
    clock: Option<(i8, i8, i8, u32)>,
    is_afternoon: Option<bool>,
    offset: Option<Offset>,
    zone: Option<String>,
}

impl Written {
    /// Parses a date with an optional time of day and zone. Without a time of day, it is midnight.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        // Go adds the reading of its monotonic clock.
        let text = text.split_once(" m=").map_or(text, |(time, _)| time);
        // Mail and JavaScript explain the offset in parentheses.
        let (text, comment) = match text.strip_suffix(')').and_then(|it| it.split_once('(')) {
            Some((text, comment)) => (text, Some(comment)),
            None => (text, None),
        };

        let mut parts = Parts::default();
        let words = text.split(|letter: char| letter.is_whitespace() || "[]".contains(letter));
        for word in words.map(|word| word.trim_end_matches(',')).filter(|word| !word.is_empty()) {
            parts.add_word(word).ok_or_else(|| not_understood(word))?;
        }
        if let Some(comment) = comment.filter(|_| parts.offset.is_none()) {
            parts.add_word(comment).ok_or_else(|| not_understood(comment))?;
        }

        let civil = parts.date()?.to_datetime(parts.time_of_day()?);
        Ok(Self { civil, offset: parts.offset, zone: parts.zone })
    }
}

/// Returns the error for a `word` of an unknown shape, with advice for the two common mistakes.
fn not_understood(word: &str) -> String {
    let numbers = Vec::from_iter(word.split(['/', '.', '-']).map(number::<u16>));
    match numbers[..] {
        [Some(..=31), Some(..=31), Some(_)] => format!(
            "the order of day and month in {word} is ambiguous: write the year first, as in 2026-11-23"
        ),
        _ if word.len() >= 9 && number::<u64>(word).is_some() => {
            format!("for seconds since 1970, write @{word}")
        }
        _ => format!("cannot understand {word:?}: {EXPECTED}"),
    }
}

impl Parts {
    /// Adds the parts in `word`. Returns `None` if it has no known shape, or repeats a part.
    fn add_word(&mut self, word: &str) -> Option<()> {
        if word.starts_with(['+', '-']) {
            // Where a zone has no abbreviation, Go prints the offset twice.
            let offset = offset(word)?;
            return (*self.offset.get_or_insert(offset) == offset).then_some(());
        }
        if word.starts_with(|first: char| first.is_ascii_alphabetic()) {
            return self.add_name(word);
        }
        match (word.len(), number(word)) {
            (1 | 2, Some(day)) => return set_once(&mut self.day, i8::try_from(day).ok()?),
            (4, Some(year)) => return set_once(&mut self.year, year),
            _ => {}
        }
        if word.trim_start_matches(|digit: char| digit.is_ascii_digit()).starts_with(':') {
            return self.add_clock(word);
        }

        // What remains is a date such as `2026-11-23` or `20261123`, perhaps joined to a time of
        // day.
        let (date, clock) = word
            .split_once(['T', 't', '_'])
            .map_or((word, None), |(date, clock)| (date, Some(clock)));
        let [year, month, day] = match Vec::from_iter(date.split(['-', '/', '.']))[..] {
            [year, month, day] if year.len() == 4 => [year, month, day],
            [digits] if digits.len() == 8 => {
                [digits.get(..4)?, digits.get(4..6)?, digits.get(6..)?]
            }
            _ => return None,
        };
        set_once(&mut self.year, number(year)?)?;
        set_once(&mut self.month, number(month)?)?;
        set_once(&mut self.day, number(day)?)?;
        clock.map_or(Some(()), |clock| self.add_clock(clock))
    }

    /// Adds a time of day, and the zone that may be joined to it.
    fn add_clock(&mut self, word: &str) -> Option<()> {
        let rest = word.trim_start_matches(|it: char| it.is_ascii_digit() || ":.,".contains(it));
        let clock = word.strip_suffix(rest)?;
        let (clock, fraction) = clock.split_once(['.', ',']).unwrap_or((clock, ""));
        let [hour, minute, second] = match Vec::from_iter(clock.split(':'))[..] {
            [hour, minute, second] => [hour, minute, second],
            [hour, minute] if fraction.is_empty() => [hour, minute, "0"],
            [digits] if digits.len() == 6 => {
                [digits.get(..2)?, digits.get(2..4)?, digits.get(4..)?]
            }
            _ => return None,
        };
        set_once(
            &mut self.clock,
            (number(hour)?, number(minute)?, number(second)?, nanos(fraction)?),
        )?;
        if rest.is_empty() { Some(()) } else { self.add_word(rest) }
    }

    /// Adds a word that begins with a letter: a month, a weekday, AM or PM, or a zone.
    fn add_name(&mut self, word: &str) -> Option<()> {
        let as_one_of =
            |formats: [&str; 2]| formats.into_iter().find_map(|it| strtime::parse(it, word).ok());
        if let Some(month) = as_one_of(["%b", "%B"]) {
            return set_once(&mut self.month, month.month()?);
        }
        if let Some(weekday) = as_one_of(["%a", "%A"]) {
            return set_once(&mut self.weekday, weekday.weekday()?);
        }
        let capitals = word.to_ascii_uppercase();
        match (capitals.as_str(), capitals.split_at_checked(3)) {
            ("AM" | "PM", _) => set_once(&mut self.is_afternoon, capitals == "PM"),
            (_, Some(("UTC" | "GMT", offset))) if offset.starts_with(['+', '-']) => {
                self.add_word(offset)
            }
            ("Z" | "UT" | "UTC" | "GMT", _) => self.add_word("+00"),
            // A zone only follows a date, so that `yesterday` is not taken for one.
            _ if self.day.is_some() => set_once(&mut self.zone, word.to_owned()),
            _ => None,
        }
    }

    /// Returns the date, if it is complete, exists, and falls on the weekday that was written.
    fn date(&self) -> Result<Date, String> {
        let (Some(month), Some(day)) = (self.month, self.day) else {
            return Err(format!("the date is missing: {EXPECTED}"));
        };
        let year = self.year.ok_or("the year is missing: specify a four-digit year")?;
        let first = Date::new(year, month, 1).map_err(|_| format!("there is no month {month}"))?;
        let date = Date::new(year, month, day).map_err(|_| {
            let (month, days) = (first.strftime("%B %Y"), first.days_in_month());
            format!("day {day} is out of range for {month}, which has {days} days")
        })?;
        match self.weekday {
            Some(weekday) if weekday != date.weekday() => Err(format!(
                "{date} is a {:?}, not a {weekday:?}: correct the date or the weekday",
                date.weekday()
            )),
            _ => Ok(date),
        }
    }

    fn time_of_day(&self) -> Result<civil::Time, String> {
        let (hour, minute, second, nanos) = self.clock.unwrap_or_default();
        let hour = match self.is_afternoon {
            None => hour,
            Some(is_afternoon) if (1..=12).contains(&hour) => {
                hour % 12 + 12 * i8::from(is_afternoon)
            }
            Some(_) => return Err("with AM or PM, the hour must be between 1 and 12".to_owned()),
        };
        civil::Time::new(hour, minute, second, nanos.cast_signed()).map_err(|_| {
            format!("{hour:02}:{minute:02}:{second:02} is not a valid time: expected 00:00:00 to 23:59:59")
        })
    }
}

/// Sets `part` to `value`. Returns `None` if it already had one.
fn set_once<T>(part: &mut Option<T>, value: T) -> Option<()> {
    part.replace(value).is_none().then_some(())
}

/// Parses digits without a sign.
fn number<T: FromStr>(digits: &str) -> Option<T> {
    digits.parse().ok().filter(|_| digits.bytes().all(|digit| digit.is_ascii_digit()))
}

/// Parses the decimal places of a second as nanoseconds.
pub(super) fn nanos(fraction: &str) -> Option<u32> {
    number(&format!("{fraction:0<9}")).filter(|_| fraction.len() <= 9)
}

/// Parses `+09:00`, `+0900` and `+9`.
fn offset(word: &str) -> Option<Offset> {
    let (sign, digits) = word.split_at_checked(1)?;
    let (hours, minutes) = match digits.split_once(':') {
        Some(both) => both,
        None if digits.len() <= 2 => (digits, "0"),
        None => digits.split_at_checked(2).filter(|_| digits.len() == 4)?,
    };
    let (hours @ ..24, minutes @ ..60) = (number::<i32>(hours)?, number::<i32>(minutes)?) else {
        return None;
    };
    Offset::from_seconds((hours * 60 + minutes) * if sign == "-" { -60 } else { 60 }).ok()
}
