//! Decides which backups to keep. The rules are those of `restic forget`, with all times in UTC.

use std::{str::FromStr, time::Duration};

use crate::base::time::Time;

const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;
/// 1970 began on a Thursday.
const DAYS_FROM_MONDAY_TO_EPOCH: i64 = 3;

pub(super) const DATED_IN_FUTURE: &str = "dated in the future";

/// Which backups to keep. A backup stays if any rule keeps it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// Keep this many of the newest backups.
    pub last: u64,
    /// Keep the newest backup of each hour, for this many hours that have one.
    pub hourly: u64,
    /// Keep the newest backup of each day, for this many days that have one.
    pub daily: u64,
    /// Keep the newest backup of each week, for this many weeks that have one. Weeks begin on
    /// Monday.
    pub weekly: u64,
    /// Keep the newest backup of each month, for this many months that have one.
    pub monthly: u64,
    /// Keep the newest backup of each year, for this many years that have one.
    pub yearly: u64,
    /// Keep all backups that are less than this much older than the newest one.
    pub within: Age,
}

/// A length of time by the calendar, such as `1y2m3d4h`. As in restic, `m` means months.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Age {
    months: u32,
    hours: u32,
}

impl Age {
    /// Parses one number with its unit, such as `3d`.
    fn parse_component(component: &str) -> Option<Self> {
        let (digits, unit) = component.split_at_checked(component.len().checked_sub(1)?)?;
        let count = u32::from(digits.parse::<u16>().ok()?);

        match unit {
            "y" => Some(Self { months: 12 * count, hours: 0 }),
            "m" => Some(Self { months: count, hours: 0 }),
            "d" => Some(Self { months: 0, hours: 24 * count }),
            "h" => Some(Self { months: 0, hours: count }),
            _ => None,
        }
    }

    fn checked_add(self, other: Self) -> Option<Self> {
        Some(Self {
            months: self.months.checked_add(other.months)?,
            hours: self.hours.checked_add(other.hours)?,
        })
    }

    fn subtract_from(self, time: Time) -> Time {
        let hours = Duration::from_secs(u64::from(self.hours) * HOUR as u64);
        time.minus_months(self.months).minus(hours)
    }
}

impl FromStr for Age {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const SYNTAX_ERROR: &str =
            "expected years, months, days and hours, such as 1y2m3d4h or 36h";
        if text.is_empty() {
            return Err(SYNTAX_ERROR);
        }

        let mut total = Self::default();
        for component in text.split_inclusive(char::is_alphabetic) {
            let age = Self::parse_component(component).ok_or(SYNTAX_ERROR)?;
            total = total.checked_add(age).ok_or(SYNTAX_ERROR)?;
        }
        Ok(total)
    }
}

impl Policy {
    /// Returns whether there is no rule.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the names of the rules that keep each backup. `times` must be sorted, the newest
    /// first.
    pub fn reasons(&self, times: &[Time], now: Time) -> Vec<Vec<&'static str>> {
        let rules = [
            ("last", self.last),
            ("hourly", self.hourly),
            ("daily", self.daily),
            ("weekly", self.weekly),
            ("monthly", self.monthly),
            ("yearly", self.yearly),
        ];

        // A wrong clock must not push the real backups out, so backups from the future do not
        // count.
        let future_count = times.partition_point(|time| *time > now);
        let past_times = &times[future_count..];
        let mut past_reasons = vec![Vec::new(); past_times.len()];

        for (rule, max_count) in rules {
            for position in positions_kept_by_rule(rule, max_count, past_times) {
                past_reasons[position].push(rule);
            }
        }

        if let Some(newest) = past_times.first() {
            let cutoff = self.within.subtract_from(*newest);
            for (time, reasons) in past_times.iter().zip(&mut past_reasons) {
                if *time > cutoff {
                    reasons.push("within");
                }
            }
        }

        let mut reasons = vec![vec![DATED_IN_FUTURE]; future_count];
        reasons.extend(past_reasons);
        reasons
    }
}

/// The positions of up to `max_count` backups that `rule` keeps: the newest of each period, or
/// simply the newest ones if the rule has no periods.
fn positions_kept_by_rule(rule: &str, max_count: u64, times_newest_first: &[Time]) -> Vec<usize> {
    let mut kept_positions = Vec::new();
    let mut previous_period = None;

    for (position, time) in times_newest_first.iter().enumerate() {
        if kept_positions.len() as u64 >= max_count {
            break;
        }

        let period = calendar_period(rule, *time);
        let keeps_one_per_period = period.is_some();
        let shares_period_with_newer = keeps_one_per_period && period == previous_period;
        // As in restic, a rule that has places left also keeps the oldest backup.
        let is_oldest = position + 1 == times_newest_first.len();
        if !shares_period_with_newer || is_oldest {
            kept_positions.push(position);
        }
        previous_period = period;
    }
    kept_positions
}

/// The number of the period that `time` lies in, if the `rule` goes by the calendar.
pub(super) fn calendar_period(rule: &str, time: Time) -> Option<i64> {
    let months_since_year_zero = || time.months_since_year_zero();
    Some(match rule {
        "hourly" => time.seconds().div_euclid(HOUR),
        "daily" => time.seconds().div_euclid(DAY),
        "weekly" => (time.seconds().div_euclid(DAY) + DAYS_FROM_MONDAY_TO_EPOCH).div_euclid(7),
        "monthly" => months_since_year_zero(),
        "yearly" => months_since_year_zero().div_euclid(12),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Newest first. 2026-03-02 is a Monday.
    const TIMES: [&str; 8] = [
        "2031-01-01T00:00:00Z",
        "2026-03-02T10:30:00Z",
        "2026-03-02T10:00:00Z",
        "2026-03-02T00:00:00Z",
        "2026-03-01T23:59:59Z",
        "2026-02-23T00:00:00Z",
        "2026-02-02T10:30:00Z",
        "2026-02-01T00:00:00Z",
    ];

    fn kept_positions(policy: Policy) -> Vec<usize> {
        let time = |text| Time::parse(text).unwrap();
        let reasons = policy.reasons(&TIMES.map(time), time("2027-01-01T00:00:00Z"));
        (0..TIMES.len()).filter(|position| !reasons[*position].is_empty()).collect()
    }

    #[test]
    fn each_rule_keeps_the_newest_backup_of_its_periods() {
        let no_rules = Policy::default();
        assert_eq!(kept_positions(Policy { last: 2, ..no_rules }), [0, 1, 2]);
        assert_eq!(kept_positions(Policy { hourly: 2, ..no_rules }), [0, 1, 3]);
        assert_eq!(kept_positions(Policy { daily: 3, ..no_rules }), [0, 1, 4, 5]);
        assert_eq!(kept_positions(Policy { weekly: 3, ..no_rules }), [0, 1, 4, 6]);
        assert_eq!(kept_positions(Policy { monthly: 2, last: 2, ..no_rules }), [0, 1, 2, 5]);
        assert_eq!(kept_positions(Policy { yearly: 2, ..no_rules }), [0, 1, 7]);
    }

    #[test]
    fn an_age_counts_from_the_newest_backup() {
        let kept_within = |age: &str| {
            kept_positions(Policy { within: age.parse().unwrap(), ..Policy::default() })
        };
        assert_eq!(kept_within("1h"), [0, 1, 2]);
        assert_eq!(kept_within("1m"), [0, 1, 2, 3, 4, 5]);
        assert_eq!(kept_within("1m1h"), [0, 1, 2, 3, 4, 5, 6]);

        for invalid in ["", "5", "d", "1w", "-1d", "1é", "99999999y"] {
            assert!(invalid.parse::<Age>().is_err(), "{invalid}");
        }
    }
}
