//! Plans the data dirs that a job creates.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::{apart, directory, report_remains};
use crate::{
    base::{progress::Progress, staging::remains},
    error::{Error, Hint},
    recovery::restore::{self, Options, Plan, Target},
};

/// Plans new data dirs from `options`, without looking at the contents of the input. `sources` are the paths of the
/// input.
///
/// # Errors
/// If a data dir lies inside a source, the options do not describe a valid cluster, or a file already exists at a
/// target.
pub fn restore_plan(
    sources: &[&Path],
    options: &Options,
    progress: &dyn Progress,
) -> Result<Plan, Error> {
    let directories = directories(&options.target)?;
    directories.iter().try_for_each(|directory| apart(sources, directory))?;
    directories.iter().for_each(|directory| report_remains(directory, progress));
    let plan = Plan::new(options).map_err(|error| {
        let obstacle =
            restore::obstacle(&error).map(|obstacle| format!("; {obstacle}")).unwrap_or_default();
        restore_error(error).while_doing(half_done(&directories) + &obstacle)
    })?;
    let more = plan.targets().filter(|target| !directories.iter().any(|known| known == target));
    more.for_each(|target| report_remains(target, progress));
    Ok(plan)
}

/// Adds a hint to an error of a restore.
pub fn restore_error(error: restore::Error) -> Error {
    let hint = match &error {
        restore::Error::BumpWithoutMark => Some(Hint::BumpAndMark),
        restore::Error::DataDir { .. } => Some(Hint::OtherDataDir),
        restore::Error::Orphans { .. } => Some(Hint::OrphanLeases),
        _ => None,
    };
    hint.into_iter().fold(error.into(), Error::hint)
}

/// Returns the directories that the restore creates, as far as `target` names them, after following symbolic links.
fn directories(target: &Target) -> Result<Vec<PathBuf>, Error> {
    match target {
        Target::One { data_dir, wal_dir, .. } => {
            let data_dir = directory(data_dir)?;
            let member = data_dir.join("member");
            let wal_dir = wal_dir.as_deref().map(directory).transpose()?;
            Ok([data_dir, member].into_iter().chain(wal_dir).collect())
        }
        Target::All { root, wal_root } => {
            let roots = [Some(root.as_path()), wal_root.as_deref()];
            roots.into_iter().flatten().map(directory).collect()
        }
    }
}

/// Returns the context for an error about existing files. A killed restore can leave finished WAL dirs, or the data
/// dirs of some members; if this is likely, the text says so.
fn half_done(directories: &[PathBuf]) -> String {
    let within = |directory: &PathBuf| {
        let entries = fs::read_dir(directory).into_iter().flatten().flatten();
        entries.map(|entry| entry.path()).any(|path| {
            let name = path.to_string_lossy().into_owned();
            name.rsplit_once(".tmp-").is_some_and(|(_, number)| number.parse::<u64>().is_ok())
        })
    };
    let killed = directories.iter().any(|one| !remains(one).is_empty() || within(one));
    let standing = directories.iter().filter(|one| one.exists());
    let standing: Vec<String> = standing.map(|one| one.display().to_string()).collect();
    if !killed || standing.is_empty() {
        return "nothing was written".to_owned();
    }
    format!(
        "nothing was written, but a killed restore may have left {} behind (check the contents before you remove anything)",
        standing.join(" and ")
    )
}
