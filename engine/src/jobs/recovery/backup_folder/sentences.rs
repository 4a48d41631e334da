//! Says which backup of a folder was taken, or why none was.

use std::path::{Path, PathBuf};

use super::{BackupFolder, clusters, timeline::Timeline};
use crate::{
    base::finding::{Code, Finding, Place, comma_list_up_to, counted},
    error::{Cause, Error},
};

/// Maximum number of paths in a message.
pub(super) const MAX_NAMED_PATHS: usize = 5;

impl BackupFolder {
    /// The note that the backup at `taken` was chosen. It is a warning if better ones in `timeline`
    /// were unusable, other than the `salvaged` files, which are still used.
    pub(super) fn choice_finding(
        &self,
        taken: &Path,
        timeline: &Timeline<'_>,
        salvaged: &[PathBuf],
    ) -> Finding {
        let count = self.backup_count();
        let mut message = format!(
            "chose {} from the {} in {}",
            taken.display(),
            counted(count as u64, "backup", "backups"),
            self.path.display()
        );
        let of_other_clusters = (count - timeline.backups.len()) as u64;
        if of_other_clusters > 0 {
            let belong = counted(of_other_clusters, "belongs", "belong");
            message += &format!(" ({belong} to other clusters)");
        }

        let unusable = timeline.unusable.iter().rev().map(|it| &timeline.backups[*it].path);
        let paths = Vec::from_iter(unusable.filter(|path| !salvaged.contains(path)));
        if paths.is_empty() {
            return Finding::note(Code::BackupChosen, Place::File, message);
        }
        let paths = paths.iter().map(|path| path.display());
        message +=
            &format!(". Damaged or unreadable: {}", comma_list_up_to(paths, MAX_NAMED_PATHS));
        Finding::warning(Code::BackupChosen, Place::File, message)
    }

    /// The error that asks the user to choose among the clusters in this folder. It names the
    /// newest backup of each.
    pub(super) fn several_clusters_error(&self) -> Error {
        let newest = self.series.iter().rev().filter_map(|series| {
            let backup = series.iter().rfind(|backup| backup.bytes > 0).or(series.last())?;
            Some(backup.path.display())
        });
        let have_ids = self.series.iter().all(clusters::has_ids);
        let plural = if have_ids { "clusters" } else { "clusters or backup series" };
        let message = format!(
            "this directory contains backups of {}, and no data dir indicates which cluster to recover. Specify one backup. The newest backup of each is: {}",
            counted(self.series.len() as u64, "cluster", plural),
            comma_list_up_to(newest, MAX_NAMED_PATHS)
        );
        Error::new(Cause::Option(message.into())).at(&self.path)
    }
}
