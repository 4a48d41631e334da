//! The results together with the conditions under which they hold.

use std::fs;

use anyhow::Result;
use etcdsnap_engine::{progress::Progress, snapshot::Instructions};
use serde::Serialize;

use super::{Answer, Block, Options, Subject, compare, tables::Detail};

/// From this share of all cores on, other work distorts the times.
const BUSY: f64 = 0.1;
/// Fewer ticks of the kernel's clock are too coarse for a share.
const FEWEST_TICKS: u64 = 100;

/// An [`Answer`], and what a reader needs in order to cite it.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Report {
    /// The results.
    #[serde(flatten)]
    pub answer: Answer,
    /// How this program computes SHA-256 here.
    pub sha256_instructions: Instructions,
    /// The share of all cores that other programs or the hypervisor took during the run; `None` if it was too short to tell, or the
    /// kernel does not say.
    pub other_work: Option<f64>,
    /// Why the results may mislead.
    pub warnings: Vec<String>,
}

impl Report {
    /// Runs [`compare`], and watches the machine meanwhile.
    ///
    /// # Errors
    /// Those of [`compare`].
    pub fn measure(
        subject: &Subject<'_>,
        options: &Options,
        progress: &dyn Progress,
        tell: &dyn Fn(&str),
    ) -> Result<Self> {
        let before = Ticks::now();
        let answer = compare(subject, options, progress, tell)?;
        let other_work =
            before.zip(Ticks::now()).and_then(|(before, after)| after.other_work_since(before));
        let warnings = other_work.and_then(busy_warning).into_iter().collect();
        Ok(Self { answer, sha256_instructions: Instructions::chosen(), other_work, warnings })
    }

    /// Describes the results and their conditions.
    pub fn blocks(&self) -> Vec<Block> {
        self.with_conditions(self.answer.blocks(Detail::Full))
    }

    /// Like [`Report::blocks`], with tables that fit 80 columns.
    pub fn brief_blocks(&self) -> Vec<Block> {
        self.with_conditions(self.answer.blocks(Detail::Brief))
    }

    fn with_conditions(&self, mut blocks: Vec<Block>) -> Vec<Block> {
        let Instructions { stream, spans, .. } = self.sha256_instructions;
        let other_work = self
            .other_work
            .map_or("unknown".to_owned(), |share| format!("{:.0}% of the cores", 100.0 * share));
        blocks.insert(1, Block::Line(format!("instructions for SHA-256: {stream}, in compressed snapshots {spans}; other work: {other_work}")));
        blocks
    }
}

fn busy_warning(share: f64) -> Option<String> {
    (share >= BUSY).then(|| format!("the machine was busy: other work took {:.0}% of its cores, so measure again when it is idle", 100.0 * share))
}

/// Processor times since the boot. The load average would not do: it lags, and counts the benchmark itself.
#[derive(Clone, Copy)]
struct Ticks {
    all: u64,
    /// The time of programs, and the time that the hypervisor took. Much of the kernel's time is our own writing.
    used: u64,
    /// The part of `used` that this process and its children took.
    own: u64,
}

impl Ticks {
    fn now() -> Option<Self> {
        Self::parse(
            &fs::read_to_string("/proc/stat").ok()?,
            &fs::read_to_string("/proc/self/stat").ok()?,
        )
    }

    /// The fields are those of proc(5).
    fn parse(machine: &str, process: &str) -> Option<Self> {
        let numbers = |text: &str, skipped, count| -> Option<Vec<u64>> {
            text.split_whitespace()
                .skip(skipped)
                .take(count)
                .map(|word| word.parse().ok())
                .collect()
        };
        let (machine, process) =
            (numbers(machine, 1, 8)?, numbers(process.rsplit_once(')')?.1, 11, 3)?);
        let (&[user, nice, _, _, _, _, _, stolen], &[own, _, children]) =
            (&machine[..], &process[..])
        else {
            return None;
        };
        Some(Self { all: machine.iter().sum(), used: user + nice + stolen, own: own + children })
    }

    fn other_work_since(self, before: Self) -> Option<f64> {
        let all = self.all.checked_sub(before.all).filter(|all| *all >= FEWEST_TICKS)?;
        let other =
            self.used.checked_sub(before.used)?.saturating_sub(self.own.checked_sub(before.own)?);
        Some(other as f64 / all as f64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_work_of_others_makes_a_machine_busy() {
        let ticks = |machine: &str, own: &str| {
            Ticks::parse(
                &format!("cpu  {machine} 0 0\ncpu0 1"),
                &format!("7 (a) b) S 1 7 7 0 -1 0 9 9 0 0 {own} 20"),
            )
            .unwrap()
        };
        let share = |machine, own| {
            ticks(machine, own).other_work_since(ticks("0 0 0 0 0 0 0 0", "0 0 0 0"))
        };
        assert_eq!(share("700 0 300 0 0 0 0 0", "100 5 600 50"), Some(0.0));
        assert_eq!(share("500 100 0 350 0 0 0 50", "100 5 300 50"), Some(0.25));
        assert_eq!(share("9 0 0 0 0 0 0 0", "0 0 0 0"), None);
        assert!(busy_warning(0.03).is_none() && busy_warning(0.25).unwrap().contains("25%"));
        assert!(Ticks::now().is_some());
    }
}
