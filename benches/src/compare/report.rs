//! The results together with the conditions under which they hold.

use anyhow::Result;
use etcdsnap_engine::{progress::Progress, snapshot::Instructions};
use procfs::{CurrentSI as _, KernelStats, process::Process};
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
        let cpu = KernelStats::current().ok()?.total;
        let process = Process::myself().ok()?.stat().ok()?;
        let used = cpu.user + cpu.nice + cpu.steal?;
        Some(Self {
            all: used + cpu.system + cpu.idle + cpu.iowait? + cpu.irq? + cpu.softirq?,
            used,
            own: process.utime.checked_add_signed(process.cutime)?,
        })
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
        let boot = Ticks { all: 0, used: 0, own: 0 };
        let share = |all, used, own| Ticks { all, used, own }.other_work_since(boot);
        assert_eq!(share(1000, 700, 700), Some(0.0));
        assert_eq!(share(1000, 650, 400), Some(0.25));
        assert_eq!(share(9, 9, 0), None);
        assert!(busy_warning(0.03).is_none() && busy_warning(0.25).unwrap().contains("25%"));
        assert!(Ticks::now().is_some());
    }
}
