//! The flags that select a revision by time.
//!
//! Start reading at [`time`]. `written` finds the date and the time of day in what people paste,
//! and `zone` decides which moment they mean.

mod written;
mod zone;

use std::time::{Duration, SystemTime};

use clap::Args;
use etcdsnap_engine::{member, time::Time};

use self::written::Written;

const EXPECTED: &str = "expected a time such as 2026-11-23T21:25:02Z, '2026-11-23 21:25' or @1795469102, or a relative time such as 90m or '10 minutes ago'";

/// Selects a revision by time.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct At {
    /// Use the latest revision that may have been written by this time, such as '2026-11-23 21:25' or -90m.
    ///
    /// A time without a zone is local. A duration, such as 90m or -90m, means that long ago. The command prints the revision, and how certain it is.
    #[arg(long, value_name = "TIME", conflicts_with = "rev", allow_hyphen_values = true, value_parser = time)]
    pub at: Option<Moment>,
    /// Use the latest revision that was certainly written before this time, such as -10m.
    ///
    /// Unlike --at, this never includes an accident that happened at that time.
    #[arg(long, value_name = "TIME", conflicts_with_all = ["rev", "at"], allow_hyphen_values = true, value_parser = time)]
    pub before: Option<Moment>,
}

impl At {
    /// The moment that the flags select.
    pub fn moment(&self) -> Option<member::Moment> {
        self.at
            .map(|at| member::Moment::At(at.time))
            .or(self.before.map(|at| member::Moment::Before(at.time)))
    }
}

/// Selects a moment by its revision or its time.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct When {
    /// Read the data as it was at this revision. 0 means the latest.
    #[arg(long, default_value_t = 0, value_name = "N", value_parser = clap::value_parser!(i64).range(0..))]
    pub rev: i64,
    /// Selects the revision by time.
    #[command(flatten)]
    pub at: At,
}

impl When {
    /// The moment that the flags select.
    pub fn moment(&self) -> Option<member::Moment> {
        self.at.moment().or((self.rev != 0).then_some(member::Moment::Revision(self.rev)))
    }
}

/// Selects changes by their time.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct Period {
    /// Show only what may have happened since this time, such as 10m (ago) or '2026-11-23 21:25'.
    ///
    /// A continuous archive is then read from the nearest base snapshot.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = time)]
    pub since: Option<Moment>,
    /// Show only what may have happened by this time. This is the same as --at.
    #[arg(long, value_name = "TIME", conflicts_with_all = ["rev", "at", "before"], allow_hyphen_values = true, value_parser = time)]
    pub until: Option<Moment>,
}

/// A time from the command line.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    /// The moment that it means.
    pub time: Time,
    /// A line that says which offset from UTC was used, unless the text itself has one.
    pub zone_note: Option<&'static str>,
}

/// Parses a date and time, seconds since 1970, or how long ago it was.
pub(super) fn time(text: &str) -> Result<Moment, String> {
    let text = text.trim().trim_matches(['"', '\'']);
    if let Some(ago) = parse_relative(text).or_else(|| bare_duration(text)) {
        let time = Time::from(SystemTime::now()).minus(ago).whole();
        return Ok(Moment { time, zone_note: None });
    }
    if let Some(seconds) = text.strip_prefix('@') {
        return Ok(Moment { time: parse_unix_time(seconds)?, zone_note: None });
    }

    let written = Written::parse(text)?;
    let (offset, source) = zone::offset(&written)?;
    let time = offset.to_timestamp(written.civil).and_then(SystemTime::try_from);
    let time = Time::from(time.map_err(|_| "the year is out of range".to_owned())?);

    let zone_note = source.map(|source| {
        let (date, clock) = (written.civil.date(), written.civil.time());
        // The line is needed until the process ends.
        &*format!(
            "understood {date} {clock} as {source}, UTC{}: {time}",
            zone::format_offset(offset)
        )
        .leak()
    });
    Ok(Moment { time, zone_note })
}

/// Parses `-90m`, `10 minutes ago`, `an hour ago` and `now`.
fn parse_relative(text: &str) -> Option<Duration> {
    if text == "now" {
        return Some(Duration::ZERO);
    }
    let length = text.strip_prefix('-').or_else(|| text.strip_suffix("ago"))?;
    let words = length.split([' ', ',']).filter(|word| *word != "and");
    let words = words.map(|word| if matches!(word, "a" | "an") { "1" } else { word });
    humantime::parse_duration(Vec::from_iter(words).join(" ").trim()).ok()
}

/// Parses `90m`, which kubectl's `--since` takes as that long ago. A number without a unit is more likely a revision.
fn bare_duration(text: &str) -> Option<Duration> {
    humantime::parse_duration(text).ok().filter(|_| text.ends_with(char::is_alphabetic))
}

/// Parses seconds since 1970, which may have a fraction.
fn parse_unix_time(seconds: &str) -> Result<Time, String> {
    /// From this value on, the unit is probably smaller than a second. As seconds, it is in the year
    /// 5138, and as milliseconds in 1973.
    const MIN_MILLISECONDS: u64 = 100_000_000_000;
    let (whole, fraction) = seconds.split_once('.').unwrap_or((seconds, "0"));
    match whole.parse().ok().zip(written::nanos(fraction)) {
        Some((MIN_MILLISECONDS.., _)) => Err(
            "@ expects seconds since 1970, but the value appears to use a smaller unit: insert a decimal point after the tenth digit".to_owned(),
        ),
        Some((whole, nanos)) => Ok(Time::from_seconds(0).plus(Duration::new(whole, nanos))),
        None => Err(EXPECTED.to_owned()),
    }
}
