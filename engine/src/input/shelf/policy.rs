//! Decides which backups to keep. The rules are those of `restic forget`, with all times in UTC.

use std::{str::FromStr, time::Duration};

use crate::base::time::Time;

const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;
pub(super) const FUTURE: &str = "dated in the future";

/// Which backups to keep. A backup stays if any rule keeps it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// Keep this many of the newest backups.
    pub last: u64,
    /// Keep the newest backup of each hour, for this many hours that have one.
    pub hourly: u64,
    /// The same for days.
    pub daily: u64,
    /// The same for weeks, which begin on Monday.
    pub weekly: u64,
    /// The same for months.
    pub monthly: u64,
    /// The same for years.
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

impl FromStr for Age {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let add = |age: Self, part: &str| {
            let (number, unit) = part.split_at_checked(part.len().checked_sub(1)?)?;
            let number = u32::from(number.parse::<u16>().ok()?);
            let (months, hours) = match unit {
                "y" => (12 * number, 0),
                "m" => (number, 0),
                "d" => (0, 24 * number),
                "h" => (0, number),
                _ => return None,
            };
            Some(Self {
                months: age.months.checked_add(months)?,
                hours: age.hours.checked_add(hours)?,
            })
        };
        let age = text.split_inclusive(char::is_alphabetic).try_fold(Self::default(), add);
        age.filter(|_| !text.is_empty())
            .ok_or("expected years, months, days and hours, such as 1y2m3d4h or 36h")
    }
}

impl Policy {
    /// Whether there is no rule.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the names of the rules that keep each backup. `times` must be sorted, the newest first.
    pub fn reasons(&self, times: &[Time], now: Time) -> Vec<Vec<&'static str>> {
        let rules = [
            ("last", self.last),
            ("hourly", self.hourly),
            ("daily", self.daily),
            ("weekly", self.weekly),
            ("monthly", self.monthly),
            ("yearly", self.yearly),
        ];
        // A wrong clock must not push the real backups off the shelf, so backups from the future do not count.
        let (future, past) = times.split_at(times.partition_point(|time| *time > now));
        let mut reasons = vec![Vec::new(); past.len()];
        for (name, mut left) in rules {
            let mut last = None;
            for ((number, time), reasons) in past.iter().enumerate().zip(&mut reasons) {
                let period = period(name, *time).unwrap_or(number as i64);
                // A rule that has places left also keeps the oldest backup.
                if left > 0 && (last.replace(period) != Some(period) || number + 1 == past.len()) {
                    reasons.push(name);
                    left -= 1;
                }
            }
        }
        if let Some(newest) = past.first() {
            let hours = Duration::from_secs(u64::from(self.within.hours) * HOUR as u64);
            let since = newest.minus_months(self.within.months).minus(hours);
            let within = past.iter().zip(&mut reasons).filter(|(time, _)| **time > since);
            within.for_each(|(_, reasons)| reasons.push("within"));
        }
        future.iter().map(|_| vec![FUTURE]).chain(reasons).collect()
    }
}

/// The number of the period that `time` lies in, if the `rule` goes by the calendar.
pub(super) fn period(rule: &str, time: Time) -> Option<i64> {
    Some(match rule {
        "hourly" => time.seconds().div_euclid(HOUR),
        "daily" => time.seconds().div_euclid(DAY),
        // 1970 began on a Thursday.
        "weekly" => (time.seconds().div_euclid(DAY) + 3).div_euclid(7),
        "monthly" => time.month(),
        "yearly" => time.month().div_euclid(12),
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

    fn kept(policy: Policy) -> Vec<usize> {
        let time = |text| Time::parse(text).unwrap();
        let reasons = policy.reasons(&TIMES.map(time), time("2027-01-01T00:00:00Z"));
        (0..TIMES.len()).filter(|at| !reasons[*at].is_empty()).collect()
    }

    #[test]
    fn each_rule_keeps_the_newest_backup_of_its_periods() {
        let none = Policy::default();
        assert_eq!(kept(Policy { last: 2, ..none }), [0, 1, 2]);
        assert_eq!(kept(Policy { hourly: 2, ..none }), [0, 1, 3]);
        assert_eq!(kept(Policy { daily: 3, ..none }), [0, 1, 4, 5]);
        assert_eq!(kept(Policy { weekly: 3, ..none }), [0, 1, 4, 6]);
        assert_eq!(kept(Policy { monthly: 2, last: 2, ..none }), [0, 1, 2, 5]);
        assert_eq!(kept(Policy { yearly: 2, ..none }), [0, 1, 7]);
    }

    #[test]
    fn an_age_counts_from_the_newest_backup() {
        let within = |age: &str| kept(Policy { within: age.parse().unwrap(), ..Policy::default() });
        assert_eq!(within("1h"), [0, 1, 2]);
        assert_eq!(within("1m"), [0, 1, 2, 3, 4, 5]);
        assert_eq!(within("1m1h"), [0, 1, 2, 3, 4, 5, 6]);
        for wrong in ["", "5", "d", "1w", "-1d", "1é", "99999999y"] {
            assert!(wrong.parse::<Age>().is_err(), "{wrong}");
        }
    }
}
