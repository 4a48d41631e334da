//! Finds the one backup among the files that a walk visits, and keeps it in temporary files.

use std::{
    collections::BTreeMap,
    io::Read,
    path::{Path, PathBuf},
};

use super::{
    Error, Spool, TempFilePolicy, UnappliedSource, Unpacking,
    bounds::db_bytes,
    extract::{extract, is_worth_keeping, keep},
    names::{self, SeriesFile},
    series::SeriesFiles,
    stream::{Cursor, is_database, is_delta},
    transit::Transit,
    walk::{self, Walk},
};
use crate::{
    base::collections::{CollectTree, set_of},
    base::finding::{Code, Finding, Place, counted},
    base::limits::Limits,
    base::progress::Progress,
    base::source::{Access, Pieces},
    input::container::{Checked, ReadAt},
    input::datadir::{MemberFile, Tree as _, foreign, is_blank},
    keyspace::schema::{Program, program},
    keyspace::snapshot::{Digest, Image, TRAILER},
};

/// Maximum number of databases to unpack. An archive may hold databases of other programs beside its one backup.
const KEPT: usize = 3;
/// Maximum number of backups, and of files in one member, to remember.
const MOST: usize = 10_000;
/// Maximum length of the names of all files in series, in bytes. That is enough for some 400,000 pieces.
const NAME_BYTES: usize = 64 << 20;

/// A backup in temporary files.
pub(super) enum Kept {
    File(Spool),
    /// The name of a member dir, and the files of its data dir by the names of their entries.
    Member(String, BTreeMap<String, Spool>),
    Series(SeriesFiles),
}

/// What a file holds.
pub(super) struct Contents {
    pub kept: Kept,
    pub checked: Checked,
    pub remarks: Vec<Finding>,
    /// The paths are the names of the entries.
    pub unapplied: Vec<UnappliedSource>,
}

impl Contents {
    pub fn plain(file: Spool, checked: Checked) -> Self {
        Self { kept: Kept::File(file), checked, remarks: Vec::new(), unapplied: Vec::new() }
    }
}

/// A file, a member or a series that may be the backup.
#[derive(Default)]
struct Candidate {
    /// A single file has the empty name. The content is `None` if it was not kept.
    files: BTreeMap<String, Option<Spool>>,
    transit: Vec<Transit>,
    /// How many files of a series there are, and their content if it was kept.
    series: (usize, Option<SeriesFiles>),
    /// The folder of its segments, if they lie outside the member dir.
    wal_dir: Option<String>,
}

impl Candidate {
    fn has_db(&self) -> bool {
        self.files.contains_key("") || self.files.contains_key(MemberFile::DB) || self.series.0 > 0
    }

    fn is_kept(&self) -> bool {
        self.files.values().all(Option::is_some) && matches!(self.series, (0, _) | (_, Some(_)))
    }

    fn what(&self) -> &'static str {
        match self.series {
            (0, _) if self.files.contains_key("") => "entry",
            (0, _) => "data dir",
            _ => "folder",
        }
    }

    fn has_member_files(&self) -> bool {
        self.series.0 == 0 && !self.files.contains_key("")
    }

    fn has_log(&self) -> bool {
        self.files.keys().any(|file| file.starts_with("wal/"))
    }

    fn is_of_other_program(&self, access: Access) -> bool {
        let source =
            self.files.get("").and_then(|file| file.as_ref()?.source(Path::new(""), access).ok());
        source.is_some_and(|source| {
            let db = Image::split(source.bytes()).db(Limits::default());
            db.is_ok_and(|db| program(&db) != Program::Etcd)
        })
    }
}

/// Collects the candidates of one walk.
struct Search<'s> {
    walk: &'s Walk<'s>,
    wanted: Option<&'s str>,
    directory: Option<&'s Path>,
    plaintext: &'s TempFilePolicy,
    /// By the name of the file or the folder, and whether it is a series.
    candidates: BTreeMap<(String, bool), Candidate>,
    /// The number of other files, and what the first of them are.
    others: (u64, Vec<String>),
    unapplied: Vec<UnappliedSource>,
    name_bytes: usize,
    /// A member dir with a segment under another name.
    renamed_log: Option<String>,
    /// The entries that would matter if they lay in a data dir. `None` if there are too many to remember.
    notable: Option<Vec<String>>,
}

/// Unpacks the backup in `file`, if possible in `directory`.
pub(super) fn unpack(
    file: &dyn ReadAt,
    (unpacking, keeps_series): (&Unpacking, bool),
    (directory, access): (Option<&Path>, Access),
    progress: &dyn Progress,
) -> Result<Contents, Error> {
    progress.begin("unpack", file.size());
    let mut walk = Walk::new(file.size(), unpacking, progress);
    walk.keeps_series = keeps_series;
    let walk = &walk;
    let (wanted, candidates) = (unpacking.entry.as_deref(), BTreeMap::new());
    let mut search = Search {
        walk,
        wanted,
        directory,
        plaintext: &unpacking.temp_file_policy,
        candidates,
        others: (0, Vec::new()),
        unapplied: Vec::new(),
        name_bytes: 0,
        renamed_log: None,
        notable: Some(Vec::new()),
    };
    walk.run(file, &mut |place, head, rest| search.visit(place, head, rest))?;
    let (name, candidate) = search.choose(access)?;
    // A full snapshot without deltas is a file like any other, which can be converted.
    if candidate.series.0 == 1
        && wanted.is_none()
        && walk.damage.borrow().is_empty()
        && !walk.is_open_ended.get()
        && candidate.series.1.as_ref().is_some_and(SeriesFiles::has_full_snapshot)
    {
        return unpack(file, (unpacking, false), (directory, access), progress);
    }
    let rest = search.rest_of_data_dir((&name, &candidate), file, unpacking, progress)?;
    search.contents(name, (candidate, rest), access)
}

/// Joins the `parts` of a split snapshot. Returns `None` unless its digest proves the result.
pub(super) fn join(
    parts: Vec<PathBuf>,
    mut spool: Spool,
    access: Access,
    progress: &dyn Progress,
) -> Result<Option<Contents>, Error> {
    for part in &parts {
        let part = Pieces::open(part)?;
        progress.begin("unpack", part.size());
        super::stream::append(Cursor::new(&part, progress), &mut spool, progress)?;
    }
    let remarks = vec![undone(&[Transit::Split(parts)], true)];
    let is_proven = end_at_digest(&spool, access)?;
    Ok(is_proven.then(|| Contents { remarks, ..Contents::plain(spool, Checked::default()) }))
}

impl Search<'_> {
    fn visit(
        &mut self,
        place: &walk::Place,
        head: &[u8],
        rest: &mut dyn Read,
    ) -> Result<bool, Error> {
        if is_worth_keeping(&place.name, head) {
            self.notable.take_if(|names| names.len() >= MOST);
            self.notable.iter_mut().for_each(|names| names.push(place.name.clone()));
        }
        if let Some(file) = self.walk.series_file(&place.name) {
            return self.visit_series(&file, head.chain(rest));
        }
        let (name, file) = match MemberFile::of(&place.name) {
            Some(MemberFile { member, file }) => (member, file),
            None if is_database(head) => (&*place.name, String::new()),
            None => {
                self.pass_over(&place.name, head);
                return Ok(false);
            }
        };
        let key = (name.to_owned(), false);
        let is_kept = self.keeps(&key)? || place.name.is_empty();
        let directory = self.directory.filter(|_| file.is_empty());
        let spool = is_kept.then(|| self.plaintext.spool(directory)).transpose()?;
        let kept = spool.map(|spool| keep(head, rest, spool, self.walk.bounds)).transpose()?;
        let candidate = self.candidates.entry(key).or_default();
        candidate.transit.clone_from(&place.transit);
        candidate.files.insert(file, kept);
        Ok(is_kept)
    }

    fn visit_series(&mut self, file: &SeriesFile<'_>, content: impl Read) -> Result<bool, Error> {
        let key = (file.series.to_owned(), true);
        let is_kept = self.keeps(&key)?;
        let (count, kept) = &mut self.candidates.entry(key).or_default().series;
        self.name_bytes += file.file.len().max(128);
        if self.name_bytes > NAME_BYTES {
            return Err(Error::TooMany(*count));
        }
        *count += 1;
        if is_kept {
            let files =
                kept.take().map_or_else(|| self.plaintext.spool(None).map(SeriesFiles::new), Ok)?;
            kept.insert(files).add(file.file, content)?;
        }
        Ok(is_kept)
    }

    /// Whether to keep the next file of a candidate.
    fn keeps(&self, key: &(String, bool)) -> Result<bool, Error> {
        Ok(match (self.candidates.get(key), self.wanted) {
            (Some(known), _) if known.files.len() >= MOST => return Err(Error::TooMany(MOST)),
            (Some(known), _) => known.is_kept(),
            (None, _) if self.candidates.len() >= MOST => return Err(Error::TooMany(MOST)),
            (None, Some(wanted)) => names::is_meant(&key.0, wanted),
            (None, None) => self.candidates.values().filter(|one| one.has_db()).count() < KEPT,
        })
    }

    fn pass_over(&mut self, name: &str, head: &[u8]) {
        const NAMED: usize = 5;
        // The tar of macOS stores the attributes of a file under its name, with `._` in front.
        let file =
            name.rsplit('/').next().filter(|file| !file.starts_with("._")).unwrap_or_default();
        let is_undecodable =
            head.is_empty() && self.walk.damage.borrow().iter().any(|it| it.0 == name);
        let is_ruined =
            is_undecodable || (!head.is_empty() && (is_blank(head) || foreign(head).is_none()));
        let may_be_anything =
            is_undecodable && file.contains('.') && names::inner_extension(file).is_none();
        let unknown = |why: &str| Some(UnappliedSource::with_unknown_revisions(name, why));
        let part = if is_delta(head) {
            unknown(
                "a delta snapshot whose position in the chain cannot be determined from its file name",
            )
        } else if foreign(head).is_some_and(|it| it.is_segment()) {
            let member = name.rsplit_once("/wal/").map(|(member, _)| member.to_owned());
            self.renamed_log = self.renamed_log.take().or(member);
            unknown("a WAL segment that was renamed")
        } else if file.ends_with(".piece") {
            unknown("a WAL chunk that cannot be read outside its archiver run directory")
        } else if is_ruined && (names::has_backup_extension(file) || may_be_anything) {
            Some(UnappliedSource::ruined(name))
        } else {
            None
        };
        if self.unapplied.len() < MOST {
            self.unapplied.extend(part);
        }
        self.others.0 += 1;
        if self.others.1.len() < NAMED {
            let what = foreign(head).filter(|_| name.is_empty() || head.is_empty());
            self.others.1.push(match (name, what) {
                ("", Some(what)) => what.in_words(),
                ("", None) => "data of an unknown format".to_owned(),
                (name, Some(_)) => format!("{name} (0 bytes)"),
                (name, None) => name.to_owned(),
            });
        }
    }

    fn choose(&mut self, access: Access) -> Result<(String, Candidate), Error> {
        let mut all = Vec::from_iter(
            std::mem::take(&mut self.candidates).into_iter().map(|((name, _), one)| (name, one)),
        );
        let found = all.iter().filter(|(_, one)| one.has_db() || one.has_log());
        let mut found = Vec::from_iter(found.map(|(name, _)| name.clone()));
        // A member whose only data is a renamed segment is still a member.
        if let Some(member) = self.renamed_log.take().filter(|_| found.is_empty()) {
            all.retain(|(name, _)| *name == member);
            all.extend(all.is_empty().then(|| (member.clone(), Candidate::default())));
            found.push(member);
        }
        all.retain(|(name, _)| found.iter().any(|other| names::is_within(other, name)));
        if self.wanted.is_none() {
            drop_nested(&mut all, |member| member);
        }
        if all.len() > 1 && self.wanted.is_none() {
            all.retain(|(_, one)| !one.is_of_other_program(access));
        }
        // A server with a separate WAL dir leaves two directories.
        if let [one, other] = all.as_mut_slice() {
            let ((member, db), (dir, log)) =
                if one.1.has_db() { (one, other) } else { (other, one) };
            if db.files.contains_key(MemberFile::DB)
                && !db.has_log()
                && !log.has_db()
                && names::may_be_wal_dir(dir, member)
            {
                db.wal_dir = Some(dir.clone());
                db.files.append(&mut log.files);
                all.retain(|(_, one)| one.has_db());
            }
        }
        if self.wanted.is_none() {
            drop_nested(&mut all, names::top);
        }
        let names: Vec<String> =
            all.iter().map(|(name, _)| names::data_dir(name).0.to_owned()).collect();
        if names.is_empty() {
            return Err(self.none());
        }
        if let Some(wanted) = self.wanted.filter(|_| self.walk.has_entries.get()) {
            // A whole name wins over the end of a longer one.
            let whole = names::joined("", wanted.as_bytes());
            let is_whole = |name: &str| name == whole || names::data_dir(name).0 == whole;
            let has_whole = all.iter().any(|(name, _)| is_whole(name));
            let is_meant =
                |name: &str| if has_whole { is_whole(name) } else { names::is_meant(name, wanted) };
            for (name, _) in all.extract_if(.., |(name, _)| !is_meant(name)) {
                self.unapplied.push(UnappliedSource::declined(names::data_dir(&name).0));
            }
        }
        match (all.pop(), all.is_empty()) {
            (Some(only), true) if only.1.is_kept() || only.1.has_member_files() => Ok(only),
            (None, _) => Err(Error::NoSuchEntry {
                wanted: self.wanted.unwrap_or_default().to_owned(),
                names,
            }),
            (Some(_), _) => Err(Error::SeveralEntries { names }),
        }
    }

    /// Unpacks what else the data dir of the member `name` holds. That takes a second pass, which most archives do not need.
    fn rest_of_data_dir(
        &mut self,
        (name, member): (&str, &Candidate),
        file: &dyn ReadAt,
        unpacking: &Unpacking,
        progress: &dyn Progress,
    ) -> Result<BTreeMap<String, Spool>, Error> {
        let top = names::top(name);
        let keep_as = |entry: &str| {
            let (folder, file) = entry.rsplit_once('/').unwrap_or(("", entry));
            let is_wal_dir = |dir: &str| folder == dir || folder == names::joined(dir, b"wal");
            let is_own = MemberFile::of(entry).filter(|it| it.member == name);
            let within = match member.wal_dir.as_deref().is_some_and(is_wal_dir) {
                true if file.contains(".wal") => Some(format!("wal/{file}")),
                _ => is_own.map(|it| it.file),
            };
            match within {
                Some(file) if member.files.get(&file).is_some_and(Option::is_some) => None,
                Some(file) => Some(names::joined(name, file.as_bytes())),
                None => names::is_within(entry, top).then(|| entry.to_owned()),
            }
        };
        let has_more = |names: &Vec<String>| names.iter().any(|entry| keep_as(entry).is_some());
        if !member.has_member_files() || !self.notable.as_ref().is_none_or(has_more) {
            return Ok(BTreeMap::new());
        }
        // The inventory lists these.
        self.unapplied.retain(|part| !part.path.starts_with(top));
        let extracted = extract(file, (top, &keep_as), unpacking, progress)?;
        match extracted.incomplete {
            Some(error) if !member.is_kept() => return Err(error),
            Some(error) => {
                self.unapplied.push(UnappliedSource::with_unknown_revisions(top, error.to_string()))
            }
            None => {}
        }
        Ok(extracted.files)
    }

    /// Why there is no backup.
    fn none(&self) -> Error {
        let (count, named) = &self.others;
        let more = if *count > named.len() as u64 { ", …" } else { "" };
        let damage = self.walk.damage.borrow();
        let what = match (damage.first(), self.walk.closed.take()) {
            (Some((_, why)), _) => return Error::Undecodable(why.clone()),
            (None, Some(closed)) => return closed,
            _ if !self.walk.has_entries.get() => format!("it unpacks to {}", named.concat()),
            _ if *count == 0 => "the tar or zip file contains no files".to_owned(),
            _ => format!(
                "the tar or zip file contains {}: {}{more}",
                counted(*count, "other file", "other files"),
                named.join(", ")
            ),
        };
        Error::NoBackup(what)
    }

    fn contents(
        mut self,
        name: String,
        (candidate, mut rest): (Candidate, BTreeMap<String, Spool>),
        access: Access,
    ) -> Result<Contents, Error> {
        let what = candidate.what();
        let Candidate { files, transit, series, .. } = candidate;
        let mut files: BTreeMap<_, _> =
            files.into_iter().filter_map(|(file, kept)| Some((file, kept?))).collect_map();
        let (entry, kept) = match (files.remove(""), series.1) {
            (Some(file), _) => (name.as_str(), Kept::File(file)),
            (None, Some(series)) => (names::data_dir(&name).0, Kept::Series(series)),
            (None, None) => {
                let entry =
                    |(file, spool): (String, _)| (names::joined(&name, file.as_bytes()), spool);
                rest.extend(files.into_iter().map(entry));
                (names::data_dir(&name).0, Kept::Member(name.clone(), rest))
            }
        };
        let mut checked = self.damage(&name, &kept, access)?;
        let mut remarks = Vec::new();
        if self.walk.has_entries.get() {
            remarks.push(Finding::note(
                Code::ArchiveEntry,
                Place::File,
                format!("read the {what} {entry} in the tar or zip file"),
            ));
        }
        if !checked.has_loss && !checked.findings.is_empty() {
            self.unapplied.push(UnappliedSource::with_unknown_revisions(
                "",
                "the damaged part of the file, which may contain more data",
            ));
        }
        if let Some(error) = self.walk.closed.take() {
            self.unapplied.push(UnappliedSource::with_unknown_revisions(
                "",
                format!("an entry that cannot be opened ({error})"),
            ));
        }
        if !transit.is_empty() {
            let is_proven = matches!(&kept, Kept::File(file) if end_at_digest(file, access)?);
            if is_proven || !transit.contains(&Transit::LineEnds) {
                remarks.push(undone(&transit, is_proven));
            } else {
                let message = format!(
                    "{}. etcdsnap reconstructed the original data but could not verify the result with a SHA-256 checksum",
                    causes(&transit)
                );
                checked = Checked {
                    findings: vec![Finding::damage(Code::Transit, Place::File, message)],
                    has_loss: true,
                };
            }
        }
        Ok(Contents { kept, checked, remarks, unapplied: self.unapplied })
    }

    /// The first damage in a layer around the backup, or in one of its files.
    fn damage(&self, name: &str, kept: &Kept, access: Access) -> Result<Checked, Error> {
        let is_member = matches!(kept, Kept::Member(..));
        let is_series = matches!(kept, Kept::Series(_));
        let damage = self.walk.damage.borrow();
        let matters = |layer: &str| {
            let is_own =
                |file: MemberFile<'_>| file.member == name || file.file.starts_with("wal/");
            names::is_within(name, layer)
                || (is_member && MemberFile::of(layer).is_some_and(is_own))
                || (is_series && names::is_within(layer, name))
        };
        let open_end = ((is_member || is_series) && self.walk.is_open_ended.get())
            .then_some("the tar file has no end marker");
        let why = damage.iter().find(|(layer, _)| matters(layer)).map(|(_, why)| why.as_str());
        let Some(why) = why.or(open_end) else { return Ok(Checked::default()) };
        // In an archive, the damage may belong to another entry.
        let is_complete = self.walk.has_entries.get()
            && matches!(kept, Kept::File(file) if end_at_digest(file, access)?);
        let message = match kept {
            Kept::File(_) if is_complete => {
                format!("the tar or zip file is damaged outside the snapshot: {why}")
            }
            Kept::File(file) => {
                let done =
                    counted(file.file.metadata().map_or(0, |file| file.len()), "byte", "bytes");
                format!("decompression failed after {done} of the snapshot: {why}")
            }
            Kept::Series(_) => format!(
                "files in the backup directory are truncated, changed or missing, so newer data may be lost: {why}"
            ),
            Kept::Member(..) => {
                format!("files in the data dir are truncated, changed or missing: {why}")
            }
        };
        Ok(Checked {
            findings: vec![Finding::damage(Code::ArchiveCut, Place::File, message)],
            has_loss: !is_complete && !is_series,
        })
    }
}

/// Removes the candidates that lie in the `folder` of a member. As in a directory, they are its stray files.
fn drop_nested(all: &mut Vec<(String, Candidate)>, folder: fn(&str) -> &str) {
    let is_owner = |(name, one): &&(String, Candidate)| {
        let dir = Path::new(name);
        let tree = set_of(one.files.keys().map(|file| dir.join(file)));
        tree.is_member(dir) || tree.is_data_dir(Path::new(names::top(name)))
    };
    let owners = Vec::from_iter(all.iter().filter(is_owner).map(|(name, _)| name.clone()));
    all.retain(|(name, _)| {
        !owners.iter().any(|owner| owner != name && names::is_within(name, folder(owner)))
    });
}

/// Returns whether `file` begins with a snapshot whose digest is right. If so, removes what follows it.
fn end_at_digest(file: &Spool, access: Access) -> Result<bool, Error> {
    let source = file.source(Path::new("the unpacked file"), access)?;
    let end = db_bytes(source.bytes()).and_then(|bytes| {
        let (database, rest) = source.bytes().split_at_checked(usize::try_from(bytes).ok()?)?;
        (Digest(*rest.first_chunk()?) == Digest::of(database)).then_some(bytes + TRAILER as u64)
    });
    source.check()?;
    drop(source);
    Ok(end.map(|end| file.set_len(end)).transpose()?.is_some())
}

fn causes(transit: &[Transit]) -> String {
    let mut causes: Vec<String> = transit.iter().map(ToString::to_string).collect();
    causes.dedup();
    causes.join("; ")
}

fn undone(transit: &[Transit], is_proven: bool) -> Finding {
    let proof = if is_proven {
        "etcdsnap reconstructed the original data, and the result matches its SHA-256 checksum"
    } else {
        "the text was skipped"
    };
    Finding::warning(Code::Transit, Place::File, format!("{}; {proof}", causes(transit)))
}
