//! Formats the verdict of `verify` on all of its inputs together.

use std::{path::PathBuf, slice};

use etcdsnap_engine::{finding::counted, jobs::verify::Verified};

use super::{InputReport, text};
use crate::{
    args::Format,
    exit::Exit,
    output::{self, Judgement, LISTED, Tone, Verdict, escape, hanging, is_verbose, name_list},
};

/// Builds the answer in the default format. `given` are the paths on the command line, and `exit`
/// is the code with which the command will end.
pub(super) fn judge(given: &[PathBuf], reports: &[InputReport], exit: Exit) -> Judgement {
    let all_series = || reports.iter().filter_map(|report| report.backup_series.as_ref());
    let series_lines = String::from_iter(all_series().map(|series| series.render(Format::Simple)));

    match reports {
        // The error takes the place of a verdict.
        [] | [InputReport { read_error: Some(_), .. }] => {
            Judgement { details: series_lines, ..Judgement::default() }
        }
        [only] if only.exit == exit => {
            let verified = &only.verified.answer;
            let title = text::title(verified).to_owned();
            Judgement {
                verdict: Verdict { title, line: text::render_verdict(&only.verified) },
                causes: text::render_details(verified),
                details: series_lines,
                next: text::suggest_doctor(verified, slice::from_ref(&verified.path))
                    .unwrap_or_default(),
            }
        }
        _ => {
            let totals = Totals::of(reports);
            let series_failure = all_series().find_map(|series| series.failure());
            let verdict = totals.verdict(series_failure, exit);
            Judgement {
                next: totals.next_step(&verdict, given),
                verdict,
                causes: render_inputs(&totals.damaged, "damaged"),
                details: totals.render_intact() + &series_lines,
            }
        }
    }
}

/// The inputs, grouped by their results.
struct Totals<'r> {
    damaged: Vec<&'r InputReport>,
    /// The inputs that could not be read. Their errors are already on stderr.
    unreadable: Vec<&'r InputReport>,
    intact: Vec<&'r InputReport>,
    /// The number of all inputs with its noun, such as `12 backups`.
    total: String,
}

impl<'r> Totals<'r> {
    fn of(reports: &'r [InputReport]) -> Self {
        let (unreadable, read): (Vec<_>, Vec<_>) =
            reports.iter().partition(|report| report.read_error.is_some());
        let (intact, damaged) = read.into_iter().partition(|it| it.verified.answer.sound);

        let count = reports.len() as u64;
        let has_data_dir = reports.iter().any(|report| text::is_data_dir(&report.verified.answer));
        let total = if has_data_dir {
            counted(count, "input", "inputs")
        } else {
            counted(count, "backup", "backups")
        };
        Self { damaged, unreadable, intact, total }
    }

    /// Returns the verdict for the worst result. `series_failure` is the title of a failed series
    /// check.
    fn verdict(&self, series_failure: Option<&str>, exit: Exit) -> Verdict {
        let Self { damaged, unreadable, intact, total } = self;
        let unread = format!("{} could not be verified", name_list(&paths(unreadable)));

        if !damaged.is_empty() {
            let also =
                if unreadable.is_empty() { String::new() } else { format!(", and {unread}") };
            Verdict::new("DAMAGED", Tone::Bad, &format!("{} of {total}{also}", damaged.len()))
        } else if !unreadable.is_empty() {
            Verdict::new("NOT VERIFIED", Tone::Bad, &format!("{} of {total}", unreadable.len()))
        } else if let Some(title) = series_failure {
            Verdict::new(
                title,
                Tone::Bad,
                &format!("no damage was found in {total}, but see below"),
            )
        } else if exit != Exit::Success {
            let summary = format!("no damage was found in {total}, but there was an error");
            Verdict::new("NOT VERIFIED", Tone::Bad, &summary)
        } else if intact.iter().any(|report| text::is_partly_checked(&report.verified.answer)) {
            let summary = format!("no damage was found in the parts of {total} that were checked");
            Verdict::new("OK", Tone::Good, &summary)
        } else if intact.iter().any(|report| text::has_warnings(&report.verified.answer)) {
            Verdict::new("OK", Tone::Uneasy, &format!("{total} are intact, but there are warnings"))
        } else {
            Verdict::new("OK", Tone::Good, &format!("{total} are intact"))
        }
    }

    /// Formats the intact inputs. Those that need details get their own lines, and the others are
    /// listed by how thoroughly they were checked.
    fn render_intact(&self) -> String {
        // The checks of a continuous archive say how much of it could be replayed.
        let needs_details = |report: &&&InputReport| {
            let verified = &report.verified.answer;
            is_verbose() || text::has_warnings(verified) || text::is_continuous_archive(verified)
        };
        let (described, listed): (Vec<&InputReport>, Vec<&InputReport>) =
            self.intact.iter().partition(needs_details);
        let (partly_checked, fully_checked): (Vec<&InputReport>, Vec<&InputReport>) =
            listed.into_iter().partition(|report| text::is_partly_checked(&report.verified.answer));

        // Only the WAL shows a changed value, so "intact" means less for these members.
        let intact_where = |is_wanted: fn(&Verified) -> bool| {
            Vec::from_iter(
                fully_checked.iter().copied().filter(|it| is_wanted(&it.verified.answer)),
            )
        };
        let partly_compared = intact_where(|verified| verified.is_partly_compared_with_wal);
        let not_compared = intact_where(text::is_wal_comparison_skipped);

        let mut text = render_inputs(&described, "without damage");
        for (label, reports) in [
            ("partly checked: ", partly_checked),
            ("intact: ", fully_checked),
            ("db only partly compared with the WAL: ", partly_compared),
            ("db not compared with the WAL: ", not_compared),
        ] {
            if !reports.is_empty() {
                text += &output::wrapped(label, &name_list(&paths(&reports)));
            }
        }
        text
    }

    /// Formats what to do next. Unless that is a `doctor` command, it repeats the verdict, because
    /// only the end of the answer may be on the screen.
    fn next_step(&self, verdict: &Verdict, given: &[PathBuf]) -> String {
        let Self { damaged, unreadable, intact, total } = self;
        let title = &verdict.title;
        // An intact backup can replace a damaged one, but not a member.
        let needs_recovery =
            |verified: &&Verified| intact.is_empty() || text::is_data_dir(verified);
        let to_recover = damaged.iter().map(|it| &it.verified.answer).find(needs_recovery);

        if let Some(doctor) =
            to_recover.and_then(|to_recover| text::suggest_doctor(to_recover, given))
        {
            doctor
        } else if !damaged.is_empty() {
            let names = name_list(&paths(damaged));
            hanging(&format!("{title}: {} of {total}. Do not restore {names}", damaged.len()))
        } else if !unreadable.is_empty() {
            let names = name_list(&paths(unreadable));
            hanging(&format!("{title}: correct the errors above, and verify {names} again"))
        } else {
            String::new()
        }
    }
}

/// Formats the verdicts and details of the first `reports`, which are all in this `condition`.
fn render_inputs(reports: &[&InputReport], condition: &str) -> String {
    let shown = if is_verbose() { reports.len() } else { reports.len().min(LISTED) };
    let (described, others) = reports.split_at(shown);

    let mut text = String::new();
    for InputReport { verified, .. } in described {
        text += &(text::render_verdict(verified) + &text::render_details(&verified.answer));
    }
    if !others.is_empty() {
        let names = name_list(&paths(others));
        text += &hanging(&format!("also {condition}: {names}. --verbose has their details"));
    }
    text
}

fn paths(reports: &[&InputReport]) -> Vec<String> {
    reports.iter().map(|it| escape(&it.verified.answer.path.display().to_string())).collect()
}
