//! Opens a full snapshot of gardener's etcd-backup-restore with its deltas.

use std::path::Path;

use super::{
    Commit, Error, Opened, Options, Unpack,
    open::{not_applied, open_file, without_digest},
};
use crate::{
    base::finding::{Code, Finding, Place, counted},
    base::limits::Limits,
    base::progress::Progress,
    input::archive::{Stored, Unpacked, Unpacking},
    input::datadir::Located,
    input::replay::Deltas,
    input::shelf::{Chain, Link, chains},
    keyspace::snapshot::Image,
};

/// The newest chain in the folder `dir`, or below it in `v2` or `v1/Backup-TIME`, where that program stores them.
pub(super) fn newest(dir: &Path, unpacking: &Unpacking) -> Option<Chain> {
    let within = |dir: &Path| chains(&unpacking.folder(dir, false).ok()?.files).0.pop();
    let of_v1 = |dir: &Path| {
        let folders = unpacking.folder(dir, true).ok()?.folders;
        let is_chain = |folder: &&std::path::PathBuf| {
            folder.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"Backup-"))
        };
        folders.iter().rev().filter(is_chain).find_map(|folder| within(folder))
    };
    within(dir)
        .or_else(|| within(&dir.join("v2")))
        .or_else(|| of_v1(&dir.join("v1")))
        .or_else(|| of_v1(dir))
}

/// The chain of the delta at `path`, up to that delta.
pub(super) fn up_to(path: &Path, unpacking: &Unpacking) -> Option<Chain> {
    Link::of(path).filter(|link| !link.is_full)?;
    let (chains, _) = chains(&unpacking.folder(path.parent()?, false).ok()?.files);
    chains.into_iter().find_map(|mut chain| {
        let place =
            chain.deltas.iter().position(|delta| delta.path.file_name() == path.file_name())?;
        chain.deltas.truncate(place + 1);
        Some(chain)
    })
}

/// A warning if the file at `path` is a full snapshot, and deltas continue it.
pub(super) fn left_out(path: &Path, opened: &Opened, unpacking: &Unpacking) -> Option<Finding> {
    Link::of(path).filter(|link| link.is_full)?;
    let (chains, _) = chains(&unpacking.folder(path.parent()?, false).ok()?.files);
    let chain = chains.into_iter().find(|chain| chain.full.path.file_name() == path.file_name())?;
    let (revision, _) = opened.known_revisions()?;
    let later: Vec<i64> = chain.deltas.iter().map(last).filter(|last| *last > revision).collect();
    let message = format!(
        "{} beside this full snapshot, with the revisions {} to {}: to apply them, give the last one, {}",
        counted(later.len() as u64, "delta lies", "deltas lie"),
        revision + 1,
        later.last()?,
        chain.deltas.last()?.path.display()
    );
    Some(Finding::warning(Code::DeltasLeftOut, Place::File, message))
}

fn last(delta: &Stored) -> i64 {
    Link::of(&delta.path).map_or(0, |link| link.last)
}

/// Opens `chain`, which the caller named by `path`. [`Options::to`] is the last revision to apply.
pub(super) fn open(
    path: &Path,
    chain: &Chain,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    if options.from_wal || options.wal_dir.is_some() || options.commit != Commit::default() {
        return Err(Error::NoMember { path: chain.full.path.clone() });
    }
    let alone = Options { to: None, unpack: Unpack::Pages(None), ..options.clone() };
    let mut full = open_file(Located::file(&chain.full.path), &alone, progress)?;
    full.located.path = path.to_path_buf();
    let name = |file: &Stored| file.path.file_name().unwrap_or_default().display().to_string();
    if full.database().is_err()
        || full.unpacked().is_some_and(|one| one.checked.has_loss)
        || chain.deltas.is_empty()
    {
        return Ok(full);
    }
    let source = without_digest(&chain.full.path, full.source)?;
    let failed = |source| Error::Deltas { path: chain.full.path.clone(), source: Box::new(source) };
    let mut deltas = Deltas::new(Image::without_trailer(source.bytes()).db(Limits::default())?)
        .map_err(failed)?;
    let (first, to) =
        (deltas.revision, options.to.map_or(i64::MAX, |to| to.try_into().unwrap_or(i64::MAX)));
    let (mut applied, mut lost) = (0, None);
    progress.begin("unpack", chain.deltas.iter().map(|delta| delta.bytes).sum());
    for delta in chain.deltas.iter().filter(|delta| last(delta) > first) {
        if deltas.revision >= to {
            break;
        }
        let done = match options.unpacking.read_whole(&delta.path, progress) {
            Ok(bytes) => deltas.apply(&bytes, (last(delta), to)),
            Err(error) if error.is_damage() => Err(format!("cannot be read: {error}")),
            Err(error) => return Err(Error::of_archive(&delta.path, error)),
        };
        if let Err(why) = done {
            let (good, all) = (deltas.revision, chain.deltas.last().map_or(0, last));
            let message = format!(
                "{} {why}; the state ends at revision {good}, and the deltas go on to {all}",
                name(delta)
            );
            lost = Some((Finding::damage(Code::DeltaLost, Place::File, message), all));
            break;
        }
        applied += 1;
        progress.advance(delta.bytes);
    }
    let revision = deltas.revision;
    let (patched, leases) = deltas.finish().map_err(failed)?;
    let source = source.overlaid(patched.offset, &patched.writes()).map_err(not_applied)?;
    let mut remarks = full.remarks;
    let message = format!(
        "applied {} to {}, from revision {first} to {revision}",
        counted(applied, "delta", "deltas"),
        name(&chain.full)
    );
    remarks.push(Finding::note(Code::DeltasApplied, Place::File, message));
    if leases > 0 {
        let leases = counted(leases, "lease was", "leases were");
        let message = format!(
            "{leases} granted after the full snapshot: without a known time to live, their keys do not expire"
        );
        remarks.push(Finding::warning(Code::DeltasApplied, Place::File, message));
    }
    let (finding, deltas_lost_to) = lost.unzip();
    remarks.extend(finding);
    // The manifest describes the full snapshot alone.
    let unpacked = full.unpacked.map(|unpacked| Unpacked { manifest: None, ..unpacked });
    Ok(Opened { unpacked, remarks, deltas_lost_to, ..Opened::alone(full.located, source) })
}
