//! Finds the one backup among the files that a walk visits, and keeps it in temporary files.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::Read,
    path::{Path, PathBuf},
};

use super::{
    Error, Spool, TempFilePolicy, UnappliedSource, Unpacking,
    bounds::db_bytes,
    extract::{copy_sparse, extract, is_worth_keeping},
    names::{self, SeriesFile},
    series::SeriesFiles,
    stream::{Cursor, is_database, is_delta},
    transit::Transit,
    walk::{self, Walk},
};
use crate::{
    base::finding::{Code, Exemption, Finding, Place, counted},
    base::limits::Limits,
    base::progress::Progress,
    base::source::{Access, Pieces},
    input::container::{Checked, ReadAt},
    input::datadir::{MemberFile, Tree as _, foreign, is_blank},
    keyspace::schema::{Program, program},
    keyspace::snapshot::{Digest, Image, TRAILER},
};

/// Maximum number of databases to unpack. An archive may hold databases of other programs beside
/// its one backup.
const MAX_UNPACKED_DBS: usize = 3;
/// Maximum number of backups, and of files in one member, to remember.
const MAX_REMEMBERED: usize = 10_000;
/// Maximum length of the names of all files in series, in bytes. That is enough for some 400,000
/// pieces.
const MAX_NAME_BYTES: usize = 64 << 20;
/// Each file of a series counts as at least this many bytes towards [`MAX_NAME_BYTES`].
const MIN_NAME_BYTES: usize = 128;

/// A backup in temporary files.
pub(super) enum Kept {
    File(Spool),
    /// The name of a member dir, and the files of its data dir by the names of their entries.
    Member(String, BTreeMap<String, Spool>),
    Series(SeriesFiles),
}

/// The backup that a file holds, and what was noticed while unpacking it.
pub(super) struct Contents {
    pub kept: Kept,
    pub checked: Checked,
    pub remarks: Vec<Finding>,
    /// The other entries that may hold data. Their paths are the names of the entries.
    pub unapplied: Vec<UnappliedSource>,
}

impl Contents {
    /// Describes a backup that is a single file, with no other entries beside it.
    pub fn plain(file: Spool, checked: Checked) -> Self {
        Self { kept: Kept::File(file), checked, remarks: Vec::new(), unapplied: Vec::new() }
    }
}

/// A file, a member or a series that may be the backup.
#[derive(Default)]
struct Candidate {
    /// The files by their paths in the member dir. A single db file has the empty path. The content
    /// is `None` if it was not unpacked.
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

    /// Whether all its files were unpacked, and not merely listed.
    fn is_kept(&self) -> bool {
        self.files.values().all(Option::is_some) && matches!(self.series, (0, _) | (_, Some(_)))
    }

    /// What a message calls this candidate.
    fn noun(&self) -> &'static str {
        match self.series {
            (0, _) if self.files.contains_key("") => "entry",
            (0, _) => "data dir",
            _ => "folder",
        }
    }

    /// Whether this is a member dir, and neither a series nor a single db file.
    fn has_member_files(&self) -> bool {
        self.series.0 == 0 && !self.files.contains_key("")
    }

    fn has_wal(&self) -> bool {
        self.files.keys().any(|file| file.starts_with("wal/"))
    }

    /// Whether this is a single bbolt file that a program other than etcd wrote.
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
    /// The entry that the caller asked for.
    wanted: Option<&'s str>,
    /// Where to unpack a single db file, if that will become the caller's output.
    directory: Option<&'s Path>,
    temp_file_policy: &'s TempFilePolicy,
    /// The key is the name of the file or the folder, and whether it is a series.
    candidates: BTreeMap<(String, bool), Candidate>,
    /// The number of other files, and what the first of them are.
    others: (u64, Vec<String>),
    unapplied: Vec<UnappliedSource>,
    /// The length of the names of all files in series so far.
    name_bytes: usize,
    /// A member dir with a segment under another name.
    renamed_wal_member: Option<String>,
    /// The entries that would matter if they lay in a data dir. `None` if there are too many to
    /// remember.
    notable_entries: Option<Vec<String>>,
}

/// Unpacks the backup in `file`, if possible in `directory`. Unless it `keeps_series`, the files of
/// a series count as unrelated files.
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
        temp_file_policy: &unpacking.temp_file_policy,
        candidates,
        others: (0, Vec::new()),
        unapplied: Vec::new(),
        name_bytes: 0,
        renamed_wal_member: None,
        notable_entries: Some(Vec::new()),
    };

    walk.run(file, &mut |place, head, rest| search.visit(place, head, rest))?;
    let (name, candidate) = search.choose(access)?;

    // A full snapshot without deltas is a file like any other, which can be converted.
    if candidate.series.0 == 1
        && wanted.is_none()
        && walk.damage.borrow().is_empty()
        && !walk.lacks_end_marker.get()
        && candidate.series.1.as_ref().is_some_and(SeriesFiles::has_full_snapshot)
    {
        return unpack(file, (unpacking, false), (directory, access), progress);
    }

    let rest = search.rest_of_data_dir((&name, &candidate), file, unpacking, progress)?;
    search.into_contents(name, (candidate, rest), access)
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
    let remarks = vec![transit_warning(&[Transit::Split(parts)], true)];
    let is_verified = truncate_after_digest(&spool, access)?;
    Ok(is_verified.then(|| Contents { remarks, ..Contents::plain(spool, Checked::default()) }))
}

impl Search<'_> {
    /// Adds one file of the walk to its candidate. Returns whether the file was unpacked.
    fn visit(
        &mut self,
        place: &walk::Place,
        head: &[u8],
        rest: &mut dyn Read,
    ) -> Result<bool, Error> {
        if is_worth_keeping(&place.name, head) {
            self.notable_entries.take_if(|names| names.len() >= MAX_REMEMBERED);
            self.notable_entries.iter_mut().for_each(|names| names.push(place.name.clone()));
        }
        if let Some(file) = self.walk.series_file(&place.name) {
            return self.visit_series(&file, head.chain(rest));
        }
        let (name, file) = match MemberFile::of(&place.name) {
            Some(MemberFile { member, file }) => (member, file),
            None if is_database(head) => (&*place.name, String::new()),
            None => {
                self.record_other_file(&place.name, head);
                return Ok(false);
            }
        };

        let key = (name.to_owned(), false);
        let is_kept = self.should_keep(&key)? || place.name.is_empty();
        let directory = self.directory.filter(|_| file.is_empty());
        let spool = is_kept.then(|| self.temp_file_policy.spool(directory)).transpose()?;
        let kept =
            spool.map(|spool| copy_sparse(head, rest, spool, self.walk.bounds)).transpose()?;

        let candidate = self.candidates.entry(key).or_default();
        candidate.transit.clone_from(&place.transit);
        candidate.files.insert(file, kept);
        Ok(is_kept)
    }

    /// Counts a file of a series, and unpacks it if that series is kept. Returns whether it is.
    fn visit_series(&mut self, file: &SeriesFile<'_>, content: impl Read) -> Result<bool, Error> {
        let key = (file.series.to_owned(), true);
        let is_kept = self.should_keep(&key)?;
        let (count, kept) = &mut self.candidates.entry(key).or_default().series;
        self.name_bytes += file.file.len().max(MIN_NAME_BYTES);
        if self.name_bytes > MAX_NAME_BYTES {
            return Err(Error::TooMany(*count));
        }

        *count += 1;
        if is_kept {
            let files = kept
                .take()
                .map_or_else(|| self.temp_file_policy.spool(None).map(SeriesFiles::new), Ok)?;
            kept.insert(files).add(file.file, content)?;
        }
        Ok(is_kept)
    }

    /// Whether to unpack the next file of the candidate with this `key`. Fails if there are too
    /// many candidates, or too many files in this one.
    fn should_keep(&self, key: &(String, bool)) -> Result<bool, Error> {
        Ok(match (self.candidates.get(key), self.wanted) {
            (Some(known), _) if known.files.len() >= MAX_REMEMBERED => {
                return Err(Error::TooMany(MAX_REMEMBERED));
            }
            (Some(known), _) => known.is_kept(),
            (None, _) if self.candidates.len() >= MAX_REMEMBERED => {
                return Err(Error::TooMany(MAX_REMEMBERED));
            }
            (None, Some(wanted)) => names::matches_wanted(&key.0, wanted),
            (None, None) => {
                self.candidates.values().filter(|candidate| candidate.has_db()).count()
                    < MAX_UNPACKED_DBS
            }
        })
    }

    /// Records a file that belongs to no candidate. If it may hold data all the same, as a renamed
    /// WAL segment does, it becomes an unapplied source.
    fn record_other_file(&mut self, name: &str, head: &[u8]) {
        const MAX_LISTED: usize = 5;

        // The tar of macOS stores the attributes of a file under its name, with `._` in front.
        let file =
            name.rsplit('/').next().filter(|file| !file.starts_with("._")).unwrap_or_default();
        let is_undecodable =
            head.is_empty() && self.walk.damage.borrow().iter().any(|(layer, _)| layer == name);
        let is_ruined =
            is_undecodable || (!head.is_empty() && (is_blank(head) || foreign(head).is_none()));
        let may_be_anything =
            is_undecodable && file.contains('.') && names::inner_extension(file).is_none();

        let unapplied_because =
            |why: &str| Some(UnappliedSource::with_unknown_revisions(name, why));
        let source = if is_delta(head) {
            unapplied_because(
                "a delta snapshot whose position in the chain cannot be determined from its file name",
            )
        } else if foreign(head).is_some_and(|it| it.is_segment()) {
            let member = name.rsplit_once("/wal/").map(|(member, _)| member.to_owned());
            self.renamed_wal_member = self.renamed_wal_member.take().or(member);
            unapplied_because("a WAL segment that was renamed")
        } else if file.ends_with(".piece") {
            unapplied_because("a WAL chunk that cannot be read outside its archiver run directory")
        } else if is_ruined && (names::has_backup_extension(file) || may_be_anything) {
            Some(UnappliedSource::ruined(name))
        } else {
            None
        };
        if self.unapplied.len() < MAX_REMEMBERED {
            self.unapplied.extend(source);
        }

        self.others.0 += 1;
        if self.others.1.len() < MAX_LISTED {
            let format = foreign(head).filter(|_| name.is_empty() || head.is_empty());
            self.others.1.push(match (name, format) {
                ("", Some(format)) => format.in_words(),
                ("", None) => "data of an unknown format".to_owned(),
                (name, Some(_)) => format!("{name} (0 bytes)"),
                (name, None) => name.to_owned(),
            });
        }
    }

    /// Selects the one backup among the candidates, and returns it with its name. Fails if there is
    /// none, or if there are several and the caller has not named exactly one.
    fn choose(&mut self, access: Access) -> Result<(String, Candidate), Error> {
        // Only candidates with a db or a WAL count, and the member dirs that contain one of these.
        let mut candidates = Vec::from_iter(
            std::mem::take(&mut self.candidates)
                .into_iter()
                .map(|((name, _), candidate)| (name, candidate)),
        );
        let with_data =
            candidates.iter().filter(|(_, candidate)| candidate.has_db() || candidate.has_wal());
        let mut with_data = Vec::from_iter(with_data.map(|(name, _)| name.clone()));
        // A member whose only data is a renamed segment is still a member.
        if let Some(member) = self.renamed_wal_member.take().filter(|_| with_data.is_empty()) {
            candidates.retain(|(name, _)| *name == member);
            candidates
                .extend(candidates.is_empty().then(|| (member.clone(), Candidate::default())));
            with_data.push(member);
        }
        candidates.retain(|(name, _)| with_data.iter().any(|other| names::is_within(other, name)));

        if self.wanted.is_none() {
            drop_nested(&mut candidates, |member| member);
        }
        if candidates.len() > 1 && self.wanted.is_none() {
            candidates.retain(|(_, candidate)| !candidate.is_of_other_program(access));
        }

        // A server with a separate WAL dir leaves two directories.
        if let [first, second] = candidates.as_mut_slice() {
            let ((member, db), (dir, wal)) =
                if first.1.has_db() { (first, second) } else { (second, first) };
            if db.files.contains_key(MemberFile::DB)
                && !db.has_wal()
                && !wal.has_db()
                && names::may_be_wal_dir(dir, member)
            {
                db.wal_dir = Some(dir.clone());
                db.files.append(&mut wal.files);
                candidates.retain(|(_, candidate)| candidate.has_db());
            }
        }
        if self.wanted.is_none() {
            drop_nested(&mut candidates, names::root_dir);
        }

        let names: Vec<String> =
            candidates.iter().map(|(name, _)| names::data_dir(name).0.to_owned()).collect();
        if names.is_empty() {
            return Err(self.no_backup_error());
        }
        if let Some(wanted) = self.wanted.filter(|_| self.walk.has_entries.get()) {
            // A whole name wins over the end of a longer one.
            let full_name = names::join_entry("", wanted.as_bytes());
            let has_full_name =
                |name: &str| name == full_name || names::data_dir(name).0 == full_name;
            let has_exact_match = candidates.iter().any(|(name, _)| has_full_name(name));
            let matches_wanted = |name: &str| {
                if has_exact_match {
                    has_full_name(name)
                } else {
                    names::matches_wanted(name, wanted)
                }
            };
            for (name, _) in candidates.extract_if(.., |(name, _)| !matches_wanted(name)) {
                self.unapplied.push(UnappliedSource::declined(names::data_dir(&name).0));
            }
        }

        match (candidates.pop(), candidates.is_empty()) {
            (Some(only), true) if only.1.is_kept() || only.1.has_member_files() => Ok(only),
            (None, _) => Err(Error::NoSuchEntry {
                wanted: self.wanted.unwrap_or_default().to_owned(),
                names,
            }),
            (Some(_), _) => Err(Error::SeveralEntries { names }),
        }
    }

    /// Unpacks what else the data dir of the member `name` holds. That takes a second pass, which
    /// most archives do not need.
    fn rest_of_data_dir(
        &mut self,
        (name, member): (&str, &Candidate),
        file: &dyn ReadAt,
        unpacking: &Unpacking,
        progress: &dyn Progress,
    ) -> Result<BTreeMap<String, Spool>, Error> {
        let data_dir = names::root_dir(name);
        // Selects the entries of the data dir and of a separate WAL dir that are not unpacked yet.
        let keep_as = |entry: &str| {
            let (folder, file) = entry.rsplit_once('/').unwrap_or(("", entry));
            let is_wal_dir = |dir: &str| folder == dir || folder == names::join_entry(dir, b"wal");
            let own_file = MemberFile::of(entry).filter(|it| it.member == name);
            let path_in_member = match member.wal_dir.as_deref().is_some_and(is_wal_dir) {
                true if file.contains(".wal") => Some(format!("wal/{file}")),
                _ => own_file.map(|it| it.file),
            };
            match path_in_member {
                Some(file) if member.files.get(&file).is_some_and(Option::is_some) => None,
                Some(file) => Some(names::join_entry(name, file.as_bytes())),
                None => names::is_within(entry, data_dir).then(|| entry.to_owned()),
            }
        };
        let has_more = |names: &Vec<String>| names.iter().any(|entry| keep_as(entry).is_some());
        if !member.has_member_files() || !self.notable_entries.as_ref().is_none_or(has_more) {
            return Ok(BTreeMap::new());
        }

        // The inventory lists the files in the data dir.
        self.unapplied.retain(|source| !source.path.starts_with(data_dir));
        let extracted = extract(file, (data_dir, &keep_as), unpacking, progress)?;
        match extracted.incomplete {
            Some(error) if !member.is_kept() => return Err(error),
            Some(error) => self
                .unapplied
                .push(UnappliedSource::with_unknown_revisions(data_dir, error.to_string())),
            None => {}
        }
        Ok(extracted.files)
    }

    /// Explains why the walk has found no backup.
    fn no_backup_error(&self) -> Error {
        let (count, listed) = &self.others;
        let ellipsis = if *count > listed.len() as u64 { ", …" } else { "" };
        let damage = self.walk.damage.borrow();
        let reason = match (damage.first(), self.walk.open_error.take()) {
            (Some((_, why)), _) => return Error::Undecodable(why.clone()),
            (None, Some(error)) => return error,
            _ if !self.walk.has_entries.get() => format!("it unpacks to {}", listed.concat()),
            _ if *count == 0 => "the tar or zip file contains no files".to_owned(),
            _ => format!(
                "the tar or zip file contains {}: {}{ellipsis}",
                counted(*count, "other file", "other files"),
                listed.join(", ")
            ),
        };
        Error::NoBackup(reason)
    }

    /// Turns the chosen candidate and the `rest` of its data dir into the result. Adds findings
    /// about the entry that was read, damaged layers and damage in transit.
    fn into_contents(
        mut self,
        name: String,
        (candidate, mut rest): (Candidate, BTreeMap<String, Spool>),
        access: Access,
    ) -> Result<Contents, Error> {
        let noun = candidate.noun();
        let Candidate { files, transit, series, .. } = candidate;
        let mut files: BTreeMap<_, _> =
            files.into_iter().filter_map(|(file, kept)| Some((file, kept?))).collect();
        let (entry, kept) = match (files.remove(""), series.1) {
            (Some(file), _) => (name.as_str(), Kept::File(file)),
            (None, Some(series)) => (names::data_dir(&name).0, Kept::Series(series)),
            (None, None) => {
                let entry =
                    |(file, spool): (String, _)| (names::join_entry(&name, file.as_bytes()), spool);
                rest.extend(files.into_iter().map(entry));
                (names::data_dir(&name).0, Kept::Member(name.clone(), rest))
            }
        };

        let mut checked = self.check_layers(&name, &kept, access)?;
        let mut remarks = Vec::new();
        if self.walk.has_entries.get() {
            remarks.push(Finding::note(
                Code::ArchiveEntry,
                Place::File,
                format!("read the {noun} {entry} in the tar or zip file"),
            ));
        }
        if self.walk.has_entries.get() && !checked.has_loss && !checked.findings.is_empty() {
            self.unapplied.push(UnappliedSource::with_unknown_revisions(
                "",
                "the damaged part of the file, which may contain more data",
            ));
        }
        if let Some(error) = self.walk.open_error.take() {
            self.unapplied.push(UnappliedSource::with_unknown_revisions(
                "",
                format!("an entry that cannot be opened ({error})"),
            ));
        }

        // Undoing the conversion of line ends is a guess, unless the digest confirms it.
        if !transit.is_empty() {
            let is_verified =
                matches!(&kept, Kept::File(file) if truncate_after_digest(file, access)?);
            if is_verified || !transit.contains(&Transit::LineEnds) {
                remarks.push(transit_warning(&transit, is_verified));
            } else {
                let message = format!(
                    "{}. etcdsnap reconstructed the original data but could not verify the result with a SHA-256 checksum",
                    describe_transit(&transit)
                );
                checked = Checked {
                    findings: vec![Finding::damage(Code::Transit, Place::File, message)],
                    has_loss: true,
                };
            }
        }
        Ok(Contents { kept, checked, remarks, unapplied: self.unapplied })
    }

    /// Reports the first damage in a layer around the backup `name`, or in one of its files.
    fn check_layers(&self, name: &str, kept: &Kept, access: Access) -> Result<Checked, Error> {
        let is_member = matches!(kept, Kept::Member(..));
        let is_series = matches!(kept, Kept::Series(_));
        let damage = self.walk.damage.borrow();
        let affects_backup = |layer: &str| {
            let is_own =
                |file: MemberFile<'_>| file.member == name || file.file.starts_with("wal/");
            names::is_within(name, layer)
                || (is_member && MemberFile::of(layer).is_some_and(is_own))
                || (is_series && names::is_within(layer, name))
        };
        let missing_end = ((is_member || is_series) && self.walk.lacks_end_marker.get())
            .then_some("the tar file has no end marker");
        let why =
            damage.iter().find(|(layer, _)| affects_backup(layer)).map(|(_, why)| why.as_str());
        let Some(why) = why.or(missing_end) else { return Ok(Checked::default()) };

        // The damage may belong to another entry, or to the checksum of a compression format.
        let is_complete = matches!(kept, Kept::File(file) if truncate_after_digest(file, access)?);
        let message = match kept {
            Kept::File(_) if is_complete && !self.walk.has_entries.get() => {
                format!(
                    "the compressed file is damaged, but the snapshot in it matches its SHA-256 checksum: {why}"
                )
            }
            Kept::File(_) if is_complete => {
                format!("the tar or zip file is damaged outside the snapshot: {why}")
            }
            Kept::File(file) => {
                let unpacked =
                    counted(file.file.metadata().map_or(0, |file| file.len()), "byte", "bytes");
                format!("decompression failed after {unpacked} of the snapshot: {why}")
            }
            Kept::Series(_) => format!(
                "files in the backup directory are truncated, changed or missing, so newer data may be lost: {why}"
            ),
            Kept::Member(..) => {
                format!("files in the data dir are truncated, changed or missing: {why}")
            }
        };
        let finding = Finding::damage(Code::ArchiveCut, Place::File, message)
            .exempt_if(is_complete, Exemption::ContentVerified)
            .exempt_if(!self.walk.may_have_changed_bytes.get(), Exemption::OnlyCutOff)
            .exempt_if(matches!(kept, Kept::File(_)), Exemption::SingleSnapshot);
        Ok(Checked { findings: vec![finding], has_loss: !is_complete && !is_series })
    }
}

/// Removes the candidates that lie in the `folder` of a member. As in a directory, they are its
/// stray files.
fn drop_nested(candidates: &mut Vec<(String, Candidate)>, folder: fn(&str) -> &str) {
    let is_owner = |(name, candidate): &&(String, Candidate)| {
        let dir = Path::new(name);
        let tree = BTreeSet::from_iter(candidate.files.keys().map(|file| dir.join(file)));
        tree.is_member(dir) || tree.is_data_dir(Path::new(names::root_dir(name)))
    };
    let owners = Vec::from_iter(candidates.iter().filter(is_owner).map(|(name, _)| name.clone()));
    candidates.retain(|(name, _)| {
        !owners.iter().any(|owner| owner != name && names::is_within(name, folder(owner)))
    });
}

/// Returns whether `file` begins with a snapshot whose digest is right. If so, removes what follows
/// the digest.
fn truncate_after_digest(file: &Spool, access: Access) -> Result<bool, Error> {
    let source = file.source(Path::new("the unpacked file"), access)?;
    let end = db_bytes(source.bytes()).and_then(|bytes| {
        let (database, rest) = source.bytes().split_at_checked(usize::try_from(bytes).ok()?)?;
        (Digest(*rest.first_chunk()?) == Digest::of(database)).then_some(bytes + TRAILER as u64)
    });
    source.check()?;
    drop(source);
    Ok(end.map(|end| file.set_len(end)).transpose()?.is_some())
}

/// Describes what happened to a file in transit, as one text.
fn describe_transit(transit: &[Transit]) -> String {
    let mut causes: Vec<String> = transit.iter().map(ToString::to_string).collect();
    causes.dedup();
    causes.join("; ")
}

/// The warning for damage in transit that was undone. Only skipped text may be unverified here.
fn transit_warning(transit: &[Transit], is_verified: bool) -> Finding {
    let proof = if is_verified {
        "etcdsnap reconstructed the original data, and the result matches its SHA-256 checksum"
    } else {
        "the text was skipped"
    };
    Finding::warning(Code::Transit, Place::File, format!("{}; {proof}", describe_transit(transit)))
}
