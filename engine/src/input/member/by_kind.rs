//! Passes each kind of input to its opener, and looks at what lies around it.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use super::{
    Error, InputKind, Opened, Options, archived, chained,
    open::{open_file, open_member, open_packed},
    unapplied,
};
use crate::{
    base::collections::CollectTree,
    base::progress::Progress,
    input::{archive::Unpacking, datadir::Located},
};

pub(super) fn open_as(
    kind: InputKind,
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let unpacking = &options.unpacking;
    let mut opened = match kind {
        InputKind::Member(located) => return open_member(located, options, progress),
        InputKind::PackedMember(packed) => return open_packed(packed, options, progress),
        InputKind::Continuous => {
            let opened = archived::open(path, options, progress)?;
            let runs = opened.archived().into_iter().flat_map(|archived| archived.runs.iter());
            let own = runs.map(|run| run.path.clone()).collect_set();
            return in_folder(opened, &own, unpacking, progress);
        }
        InputKind::Chains(links) => {
            let own = links.files().map(|file| file.path.clone()).collect_set();
            return in_folder(
                chained::open_folder(path, &links, options, progress)?,
                &own,
                unpacking,
                progress,
            );
        }
        InputKind::Chain(chain) => chained::open(path, &chain, options, progress)?,
        InputKind::File => match open_file(Located::file(path), options, progress) {
            Err(Error::Archive { path: missing, source }) if source.is_missing() => {
                let kind = InputKind::of_folder(path, unpacking)
                    .ok_or(Error::Archive { path: missing, source })?;
                return open_as(kind, path, options, progress);
            }
            opened => opened?,
        },
    };
    // On a shelf, the later files have their own turn.
    if options.chain.is_none() && options.to.is_none() {
        chained::name_later(path, &mut opened, unpacking);
        opened.leave_out(unapplied::after_base(path, unpacking));
    }
    Ok(opened)
}

/// Adds what lies around the `own` files of a backup that is a folder.
fn in_folder(
    mut opened: Opened,
    own: &BTreeSet<PathBuf>,
    unpacking: &Unpacking,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let path = &opened.located.path;
    let mut others = unapplied::within(path, |path| own.contains(path), unpacking, progress)?;
    opened.series = unpacking.series_in(path);
    if let Some(series) = &opened.series {
        opened.remarks.splice(0..0, series.remarks.iter().cloned());
        others.extend_from_slice(&series.unapplied);
    }
    opened.leave_out(others);
    Ok(opened)
}
