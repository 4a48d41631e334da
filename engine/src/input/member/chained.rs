//! Opens a full snapshot of gardener's etcd-backup-restore with its deltas.

use std::{
    cmp::Ordering,
    path::{Path, PathBuf},
};

use super::{
    Commit, Error, Opened, Options, Unpack,
    open::{not_applied, open_file, without_digest},
    origin::StateOrigin,
    unapplied::unlisted,
};
use crate::{
    base::finding::{Code, Finding, Place, counted},
    base::limits::Limits,
    base::{progress::Progress, time::Time},
    input::archive::{Stored, Unapplied, Unpacked, Unpacking, is_url},
    input::datadir::Located,
    input::replay::Deltas,
    input::shelf::{Chain, Link, chains},
    keyspace::snapshot::Image,
};

/// The files of that program in a folder, and below it in `v2` or `v1/Backup-TIME`.
#[derive(Debug, Default)]
pub(crate) struct Links {
    /// In the order of their revisions.
    pub chains: Vec<Chain>,
    orphans: Vec<Stored>,
    chunks: Vec<PathBuf>,
}

impl Links {
    /// Returns `None` if there is no full snapshot. `unapplied::within` names a folder that cannot be listed.
    pub(super) fn below(dir: &Path, unpacking: &Unpacking) -> Option<Self> {
        let (mut files, mut chunks) = (Vec::new(), Vec::new());
        let mut pending =
            vec![(dir.join("v1"), true), (dir.join("v2"), false), (dir.to_owned(), true)];
        while let Some((dir, may_be_v1)) = pending.pop() {
            let Ok(folder) = unpacking.folder(&dir, true) else { continue };
            files.extend(folder.files);
            let linked = folder.others.iter().filter(|path| Link::of(path).is_some());
            files.extend(linked.filter_map(|path| unpacking.stored(path).ok()?));
            for below in folder.folders {
                let name = below.file_name().unwrap_or_default().as_encoded_bytes();
                if may_be_v1 && name.starts_with(b"Backup-") {
                    pending.push((below, false));
                } else if Link::of_chunks(&below).is_some() {
                    chunks.push(below);
                }
            }
        }
        let (chains, orphans) = chains(&files);
        (!chains.is_empty()).then_some(Self { chains, orphans, chunks })
    }

    pub(super) fn files(&self) -> impl Iterator<Item = &Stored> {
        self.chains.iter().flat_map(Chain::files).chain(&self.orphans)
    }

    /// The files outside `own` that its state at `revision` may lack.
    fn beyond(&self, own: &Chain, revision: i64) -> Vec<Unapplied> {
        let mut parts = Vec::new();
        for chain in &self.chains {
            let why = match chain.history.cmp(&own.history) {
                Ordering::Equal => continue,
                Ordering::Less => {
                    "belongs to an earlier timeline, which ended when the cluster's revision went backwards; to read that timeline, specify its newest snapshot file"
                }
                Ordering::Greater => {
                    "belongs to a later timeline, which began when the cluster's revision went backwards; to read that timeline, specify its newest snapshot file"
                }
            };
            parts.extend(chain.files().map(|file| Unapplied::unknown(&file.path, why)));
        }
        // Deltas outlive their full snapshot when old files are removed.
        let is_older = |link: Link| link.last <= revision && link.created <= own.time.seconds();
        let orphans =
            self.orphans.iter().filter(|file| !Link::of(&file.path).is_some_and(is_older));
        parts.extend(
            orphans.map(|file| {
                Unapplied::unknown(&file.path, "a delta whose full snapshot is missing")
            }),
        );
        for dir in &self.chunks {
            let last_revision = Link::of_chunks(dir).map(|link| link.last);
            if last_revision > Some(revision.max(*own.revisions().end())) {
                let why = "the chunks of an upload that was not finished".to_owned();
                parts.push(Unapplied { last_revision, ..Unapplied::unknown(dir.clone(), why) });
            }
        }
        parts
    }
}

fn part(file: &Stored, why: &str) -> Unapplied {
    Unapplied { last_revision: Some(last(file)), ..Unapplied::unknown(&file.path, why) }
}

/// Opens the chain that reaches furthest, or the one of its history that has the revision [`Options::to`].
pub(super) fn open_folder(
    path: &Path,
    links: &Links,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let history = links.chains.last().map(|chain| chain.history);
    let own = links.chains.iter().filter(|chain| Some(chain.history) == history);
    let chain =
        own.clone().rfind(|chain| *chain.revisions().start() <= end(options)).ok_or_else(|| {
            let why = format!("all full snapshots are newer than revision {}", end(options));
            Error::NoMoment { path: path.to_owned(), why }
        })?;
    let mut opened = open(path, chain, options, progress)?;
    opened.stored_by = own.flat_map(stored_by).collect();
    let revision =
        opened.known_revisions().map_or(*chain.revisions().start(), |(revision, _)| revision);
    opened.leave_out(links.beyond(chain, if options.to.is_some() { i64::MAX } else { revision }));
    Ok(opened)
}

/// The last revision of each file, and the end of the second in which the file was named.
fn stored_by(chain: &Chain) -> impl Iterator<Item = (i64, Time)> {
    let links = chain.files().filter_map(|file| Link::of(&file.path));
    links.map(|link| (link.last, Time::from_seconds(link.created.saturating_add(1))))
}

/// The last revision to apply.
fn end(options: &Options) -> i64 {
    options.to.map_or(i64::MAX, |to| to.try_into().unwrap_or(i64::MAX))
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

/// If the caller has named one file of a chain, records the deltas after it.
pub(super) fn name_later(path: &Path, opened: &mut Opened, unpacking: &Unpacking) -> Option<()> {
    let what = if Link::of(path)?.is_full { "full snapshot" } else { "delta" };
    let dir = path.parent()?;
    let folder = unpacking.folder(dir, false);
    let folder = folder.map_err(|error| opened.leave_out(vec![unlisted(dir, &error)])).ok()?;
    let (chains, _) = chains(&folder.files);
    let is_named = |file: &Stored| file.path.file_name() == path.file_name();
    let own = chains.iter().find(|chain| chain.files().any(is_named))?;
    let revision = opened.known_revisions()?.0.max(Link::of(path)?.last);
    let deltas =
        chains.iter().filter(|chain| chain.history == own.history).flat_map(|chain| &chain.deltas);
    let later = Vec::from_iter(deltas.filter(|delta| last(delta) > revision));
    let message = format!(
        "{} next to this {what} (revisions {} to {}); to apply those revisions, specify the last delta, {}",
        counted(later.len() as u64, "delta is", "deltas are"),
        revision.saturating_add(1),
        last(later.last()?),
        later.last()?.path.display()
    );
    opened.remarks.push(Finding::warning(Code::DeltasLeftOut, Place::File, message));
    opened.unapplied.extend(
        later
            .into_iter()
            .map(|delta| part(delta, "a delta snapshot that is newer than the specified file")),
    );
    Some(())
}

/// A warning for objects, which can have the tag. A copy in a file system has lost it.
fn unread_tags(chain: &Chain, unpacking: &Unpacking, path: &Path) -> Option<Finding> {
    let is_object = is_url(&chain.full.path)
        && !path.starts_with("file://")
        && unpacking.series_in(path).is_none();
    let message =
        "the x-etcd-snapshot-exclude tag was not read, so objects with this tag are not excluded";
    is_object.then(|| Finding::warning(Code::TagsUnread, Place::File, message))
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
    let mut opened = apply(path, chain, options, progress)?;
    opened.stored_by = stored_by(chain).collect();
    opened.remarks.extend(unread_tags(chain, &options.unpacking, path));
    let (revision, to) = (opened.known_revisions().map(|(revision, _)| revision), end(options));
    if revision < Some(to) {
        // The damage that has stopped them has its own finding.
        let later = chain.deltas.iter().filter(|delta| Some(last(delta)) > revision);
        opened.unapplied.extend(later.map(|delta| {
            part(delta, "a delta snapshot that cannot be applied because of damage or a gap")
        }));
    }
    if let Some(revision) = revision.filter(|revision| options.to.is_some() && *revision != to) {
        let message =
            format!("the delta chain reaches revision {revision}, but revision {to} was requested");
        opened.remarks.push(Finding::warning(Code::MomentNotReached, Place::File, message));
    }
    let is_rival = |(one, next): &(&Stored, &Stored)| {
        let links = Link::of(&one.path).zip(Link::of(&next.path));
        links.is_some_and(|(one, next)| one != next && next.first <= one.last.min(to))
    };
    let rivals = chain.deltas.iter().zip(chain.deltas.iter().skip(1)).filter(is_rival);
    let why = "some revisions are in both this delta snapshot and the previous one, and the two copies were not compared";
    opened.leave_out(rivals.map(|(_, next)| Unapplied::unknown(&next.path, why)).collect());
    Ok(opened)
}

fn apply(
    path: &Path,
    chain: &Chain,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    if options.from_wal || options.wal_dir.is_some() || options.commit != Commit::default() {
        return Err(Error::NoMember { path: chain.full.path.clone() });
    }
    // Deltas change pages.
    let wanted = options.unpack.wanted().filter(|_| chain.deltas.is_empty());
    let unpack = wanted.map_or(Unpack::Pages(None), |wanted| Unpack::Outline(wanted, None));
    let alone = Options { to: None, unpack, ..options.clone() };
    let mut full = open_file(Located::file(&chain.full.path), &alone, progress)?;
    full.located.path = path.to_path_buf();
    let name = |file: &Stored| file.path.file_name().unwrap_or_default().display().to_string();
    if full.database().is_err()
        || full.unpacked().is_some_and(|one| one.checked.has_loss)
        || chain.deltas.is_empty()
    {
        return Ok(full);
    }
    let base_file = full.base_file();
    let source = without_digest(&chain.full.path, full.source, full.unpacked.as_ref())?;
    let failed = |source| Error::Deltas { path: chain.full.path.clone(), source: Box::new(source) };
    let mut deltas = Deltas::new(Image::without_trailer(source.bytes()).db(Limits::default())?)
        .map_err(failed)?;
    let (first, to) = (deltas.revision, end(options));
    let (mut applied, mut lost) = (Vec::new(), None);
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
                "{} {why}; the data ends at revision {good}, although the deltas continue to {all}",
                name(delta)
            );
            lost = Some((Finding::damage(Code::DeltaLost, Place::File, message), all));
            break;
        }
        applied.push(delta.path.clone());
        progress.advance(delta.bytes);
    }
    let revision = deltas.revision;
    let (patched, leases) = deltas.finish().map_err(failed)?;
    let source = source.overlaid(patched.offset, &patched.writes()).map_err(not_applied)?;
    let mut remarks = full.remarks;
    let message = format!(
        "applied {} to {}, from revision {first} to {revision}",
        counted(applied.len() as u64, "delta", "deltas"),
        name(&chain.full)
    );
    remarks.push(Finding::note(Code::DeltasApplied, Place::File, message));
    if leases > 0 {
        let leases = counted(leases, "lease was", "leases were");
        let message = format!(
            "{leases} granted after the full snapshot. Delta snapshots do not record lease TTLs, so the attached keys will not expire"
        );
        remarks.push(Finding::warning(Code::DeltasApplied, Place::File, message));
    }
    let (finding, deltas_lost_to) = lost.unzip();
    remarks.extend(finding);
    // The manifest describes the full snapshot alone.
    let unpacked = full.unpacked.map(|unpacked| Unpacked { manifest: None, ..unpacked });
    Ok(Opened {
        base_file,
        unpacked,
        remarks,
        deltas_lost_to,
        origin: StateOrigin::from_deltas(applied),
        ..Opened::alone(full.located, source)
    })
}
