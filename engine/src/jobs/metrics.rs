//! Writes the result of a backup for the textfile collector of Prometheus' node exporter.

use std::{
    fs,
    path::Path,
    time::{Instant, SystemTime},
};

use super::{
    save::Saved,
    writing::{file_target, require_own, write_small},
};
use crate::{
    error::{Cause, Error},
    progress::Progress,
    staging::Target,
    time::Time,
};

const PREFIX: &str = "etcdsnap_save_";
/// The exporter usually runs as another user.
const MODE: u32 = 0o644;
/// Name and help of the metrics about the last snapshot that was saved. A failure keeps their values.
const OF_SUCCESS: [(&str, &str); 4] = [
    ("last_success_timestamp_seconds", "When the last snapshot was saved."),
    ("size_bytes", "Size of the last snapshot as it is stored."),
    ("revision", "Revision of the last snapshot."),
    ("keys", "Live keys in the last snapshot."),
];

/// A checked file for the metrics of a backup that has begun.
#[derive(Debug)]
pub struct Metrics {
    target: Target,
    started: Instant,
}

impl Metrics {
    /// Checks `file` and starts the clock. `sources` are the paths of the input, and `out` is that of the snapshot.
    ///
    /// # Errors
    /// If the file cannot be written, or is the snapshot or a part of the input.
    pub fn begin(
        file: &Path,
        sources: &[&Path],
        out: &Path,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let target = file_target(sources, file, progress)?;
        require_own(file, "# HELP")?;
        let place = |target: &Target| {
            let file = target.file()?;
            Some(crate::staging::parent(file).canonicalize().ok()?.join(file.file_name()?))
        };
        if Target::find(out).is_ok_and(|out| place(&out) == place(&target)) {
            let message = "the metrics would replace the snapshot: choose another file for them";
            return Err(Error::new(Cause::Option(message.into())).at(file));
        }
        Ok(Self { target, started: Instant::now() })
    }

    /// Writes the file. `saved` is `None` if the backup failed.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn finish(self, saved: Option<&Saved>) -> Result<(), Error> {
        let now = Time::from(SystemTime::now()).seconds().to_string();
        let seconds = format!("{:.3}", self.started.elapsed().as_secs_f64());
        let values = match saved {
            Some(Saved { bytes, revision, keys, .. }) => {
                [now.clone(), bytes.to_string(), revision.to_string(), keys.to_string()].map(Some)
            }
            None => {
                let before = fs::read_to_string(self.target.given()).unwrap_or_default();
                OF_SUCCESS.map(|(name, _)| {
                    let name = format!("{PREFIX}{name} ");
                    before.lines().find_map(|line| line.strip_prefix(&name)).map(str::to_owned)
                })
            }
        };
        let of_run = [
            (
                ("success", "Whether the last run saved a snapshot."),
                u8::from(saved.is_some()).to_string(),
            ),
            (("last_run_timestamp_seconds", "When the last run ended."), now),
            (("duration_seconds", "How long the last run took."), seconds),
        ];
        let of_success =
            OF_SUCCESS.into_iter().zip(values).filter_map(|(about, value)| Some((about, value?)));
        let lines = of_run.into_iter().chain(of_success).map(|((name, help), value)| {
            let name = format!("{PREFIX}{name}");
            format!("# HELP {name} {help}\n# TYPE {name} gauge\n{name} {value}\n")
        });
        write_small(&self.target, lines.collect::<String>().as_bytes(), MODE)
    }
}
