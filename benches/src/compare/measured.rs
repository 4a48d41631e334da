//! Measurements of several rounds.

use super::{live::Samples, stages::Event};

/// The measurements of one contender, with one value for each round.
#[derive(Clone, Debug, Default)]
pub struct Measured {
    /// The times in seconds.
    pub seconds: Vec<f64>,
    /// The part of each time that came after the commands.
    pub starts: Vec<f64>,
    /// The times until the servers had no compaction left.
    pub ends: Vec<f64>,
    /// The peaks of `RssAnon`, which is the memory without mapped files, in bytes.
    pub anonymous: Vec<u64>,
    /// The stages that the commands have reported.
    pub stages: Vec<Vec<Event>>,
    /// The reads from a live member before and during the commands.
    pub reads: [Samples; 2],
    /// The CPU time that the server used meanwhile, for all of its work.
    pub server_cpu_seconds: Vec<f64>,
    /// Size of the last snapshot that was saved.
    pub saved_bytes: Option<u64>,
    /// Why the contender failed. It then takes no further part.
    pub failure: Option<String>,
}

impl Measured {
    /// The measurements for the rows of a job: its times, the starts of its servers, and the ends of their compactions.
    pub fn row(&self, number: usize) -> Self {
        let seconds = [&self.seconds, &self.starts, &self.ends].get(number).copied().cloned();
        Self { seconds: seconds.unwrap_or_default(), ..self.clone() }
    }

    /// Returns the median time, or `None` if the first round has not finished.
    pub fn median(&self) -> Option<f64> {
        median(&self.seconds)
    }

    /// Returns the highest peak of memory.
    pub fn memory(&self) -> u64 {
        self.anonymous.iter().copied().max().unwrap_or_default()
    }
}

/// Returns the median, or `None` if there are no values.
pub fn median(values: &[f64]) -> Option<f64> {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let middle = sorted.len() / 2;
    let upper = *sorted.get(middle)?;
    let lower = middle.checked_sub(1).and_then(|below| sorted.get(below));
    Some(match lower {
        Some(lower) if sorted.len().is_multiple_of(2) => (upper + lower) / 2.0,
        _ => upper,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_median_is_the_middle() {
        let of = |seconds: &[f64]| {
            Measured { seconds: seconds.to_vec(), ..Measured::default() }.median()
        };
        assert_eq!(of(&[3.0, 1.0, 2.0]), Some(2.0));
        assert_eq!(of(&[4.0, 1.0, 2.0, 3.0]), Some(2.5));
        assert_eq!(of(&[]), None);
    }
}
