//! The lines of what an input holds besides its own state: stray files, other runs of an archive, and deltas.

use std::path::Path;

use super::{
    account::{Known, Ledger},
    line::{LedgerLine, LedgerStatus},
    parts::{Error, Holder, Input},
    proof::Proof,
    remains::Remains,
    stored::Stored,
    trail::Trail,
};
use crate::{
    base::{finding::Code, limits::Limits},
    formats::wal::{Log, Segment, SegmentName},
    input::datadir,
    input::member::{self, Opened, Options, RunLog},
    keyspace::{mvcc, snapshot::verify},
};

impl Ledger {
    /// `is_whole` is whether the state has all that the member of `opened` ever applied.
    pub(super) fn inside(
        &mut self,
        proof: &Proof<'_, '_>,
        (opened, is_whole): (&Opened, bool),
        given: &[Input<'_>],
        options: &Options,
    ) -> Result<(), Error> {
        let is_new =
            |path: &Path| path != opened.located().db && given.iter().all(|one| one.path != path);
        if let Some(files) = opened.files().filter(|_| opened.located().member.is_some()) {
            let received = files.received.iter().map(|(_, path)| path);
            for path in files.leftovers.iter().chain(received).filter(|path| is_new(path)) {
                self.stray(proof, path, (opened, is_whole), options)?;
            }
        }
        if let Some(archived) = &opened.archived {
            self.saw(archived.highest);
            for run in opened.other_runs().filter(|run| is_new(&run.path)) {
                if archived.moment.is_some() {
                    let line = LedgerLine::new(
                        LedgerStatus::AsAsked,
                        "the wanted moment is in another run",
                    );
                    self.add(&run.path, "history", line);
                    continue;
                }
                let (end, log) = RunLog::with_end(run, options, proof.progress)?;
                let opened = end.as_ref().ok_or("");
                if !self.other(
                    proof,
                    &Input { path: &run.path, opened, is_sound: true },
                    Some(&log),
                )? && end.is_none()
                    && log.has_base
                {
                    self.add(
                        &run.path,
                        "history",
                        LedgerLine::unknown("none of its bases can be read"),
                    );
                }
            }
        }
        for part in opened
            .unapplied
            .iter()
            .filter(|part| given.iter().all(|one| !is_within(&part.path, one, opened)))
        {
            let next = proof.state.revision.saturating_add(1);
            let line = match part.last_revision.filter(|last| *last >= next) {
                Some(last) => {
                    LedgerLine { revisions: Some((next, last)), ..LedgerLine::left_out(&part.why) }
                }
                None if part.is_declined => {
                    LedgerLine::new(LedgerStatus::AsAsked, "another entry was chosen")
                }
                None => LedgerLine::unknown(&part.why),
            };
            self.saw(part.last_revision.unwrap_or_default());
            self.is_unbounded |= line.is_open() && part.last_revision.is_none();
            self.add(&part.path, if part.last_revision.is_some() { "delta" } else { "file" }, line);
        }
        Ok(())
    }

    /// A member goes on from the older of its meta pages if the other is lost. If its log has lost its end too, only the pages of
    /// that commit show its last writes.
    pub(super) fn lost_commit(
        &mut self,
        proof: &Proof<'_, '_>,
        holder: &Holder<'_>,
        opened: &Opened,
        options: &Options,
    ) -> Result<(), Error> {
        if holder.remains.is_some() || opened.report().is_none() || holder.is_from_log {
            return Ok(());
        }
        let is_torn = opened.file_findings().iter().any(|it| it.code == Code::TornMeta)
            || opened.database()?.metas().slots.iter().any(Result::is_err);
        let Some(file) = is_torn.then(|| opened.db_file(options.access)).transpose()? else {
            return Ok(());
        };
        let remains = Remains::read(proof, file.bytes())?;
        let is_ahead = |db: &Stored<'_>| {
            remains.highest > Some(db.revision) || remains.index() > Some(db.index)
        };
        if is_ahead(proof.state) && holder.db.as_ref().is_some_and(is_ahead) {
            let line = remains.line(proof, false)?;
            self.saw(remains.highest.unwrap_or_default());
            self.add(&holder.path, "db", line);
        }
        Ok(())
    }

    /// Adds the lines of a file or folder in a data dir that no server reads.
    fn stray(
        &mut self,
        proof: &Proof<'_, '_>,
        path: &Path,
        (owner, is_whole): (&Opened, bool),
        options: &Options,
    ) -> Result<(), Error> {
        let companion =
            LedgerLine::new(LedgerStatus::Companion, "it has no records and no entries");
        if path.is_dir() {
            return self.folder(proof, path, (owner, is_whole), options);
        }
        // A FIFO or a device may never end.
        if !path.is_file() && !owner.is_packed_member() {
            self.add(path, "file", companion);
            return Ok(());
        }
        let source = match owner.open_beside(path, options.access) {
            Ok(source) => source,
            Err(error) => {
                self.unread(path, &error.to_string());
                return Ok(());
            }
        };
        let bytes = source.bytes();
        if datadir::foreign(bytes).is_some_and(|file| file.is_segment()) {
            let log = Log::read(&[Segment { name: SegmentName { sequence: 0, index: 0 }, bytes }])
                .rejoined();
            let holder = Holder {
                path: path.to_owned(),
                log: Some(Trail::of(&log, false)),
                ..Holder::default()
            };
            self.alone(proof, &holder)?;
        } else {
            // A server copies its db to this name when it defragments it.
            let is_copy =
                path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"db.tmp"));
            let opened = (!is_copy).then(|| member::open(path, options, proof.progress));
            proof.progress.go_on().map_err(mvcc::Error::from)?;
            match opened {
                Some(Ok(opened)) if opened.unpacked().is_some() || is_sound(&opened, proof) => {
                    self.opened(proof, path, &opened)?
                }
                Some(Err(error @ member::Error::Archive { .. })) if !owner.is_packed_member() => {
                    self.unread(path, &error.to_string())
                }
                _ => {
                    let remains = Remains::read(proof, bytes)?;
                    let line = remains
                        .highest
                        .map(|_| remains.line(proof, is_whole && is_own(path)))
                        .transpose()?
                        .unwrap_or_else(|| match is_named_as_data(path) && !bytes.is_empty() {
                            true => LedgerLine::unknown(
                                "it has the name of a db or a log, but nothing in it can be read",
                            ),
                            false => companion,
                        });
                    self.saw(remains.highest.unwrap_or_default());
                    self.is_unbounded |= line.is_open();
                    self.add(path, "file", line);
                }
            }
        }
        Ok(source
            .check()
            .map_err(|source| member::Error::Moved { path: path.to_owned(), source })?)
    }

    /// A folder is another data dir, or holds stray files, as `wal.bak` does.
    fn folder(
        &mut self,
        proof: &Proof<'_, '_>,
        path: &Path,
        owner: (&Opened, bool),
        options: &Options,
    ) -> Result<(), Error> {
        let member = datadir::locate(path).ok().and_then(|located| located.member);
        if member.is_some_and(|(_, dir)| dir.starts_with(path)) {
            match member::open(path, options, proof.progress) {
                Ok(opened) => self.opened(proof, path, &opened)?,
                Err(error @ member::Error::Interrupted(_)) => return Err(error.into()),
                Err(error) => self.unread(path, &error.to_string()),
            }
            return Ok(());
        }
        let listed = path.read_dir().and_then(|entries| {
            entries.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>, _>>()
        });
        match listed {
            Ok(mut paths) => {
                paths.sort();
                // A link to a folder can lead in a circle.
                paths.retain(|path| !(path.is_symlink() && path.is_dir()));
                paths.iter().try_for_each(|path| self.stray(proof, path, owner, options))?;
            }
            Err(_) if path.ends_with("lost+found") => {}
            Err(error) => self.unread(path, &error.to_string()),
        }
        Ok(())
    }

    fn opened(&mut self, proof: &Proof<'_, '_>, path: &Path, opened: &Opened) -> Result<(), Error> {
        self.other(
            proof,
            &Input { path, opened: Ok(opened), is_sound: is_sound(opened, proof) },
            None,
        )
        .map(drop)
    }

    fn other(
        &mut self,
        proof: &Proof<'_, '_>,
        input: &Input<'_>,
        run: Option<&RunLog>,
    ) -> Result<bool, Error> {
        let is_whole = Holder::of(0, input, run).and_then(|holder| self.alone(proof, &holder));
        input.opened.map_or(Ok(()), Opened::check)?;
        is_whole
    }

    /// Adds the lines of a holder that is no evidence for others, so that only one of them is open at a time.
    fn alone(&mut self, proof: &Proof<'_, '_>, holder: &Holder<'_>) -> Result<bool, Error> {
        let reach = holder.log.as_ref().and_then(|log| proof.shared(log));
        let (db, by_db) =
            holder.db.as_ref().map(|db| proof.db(holder, db, reach)).transpose()?.unzip();
        self.holder(proof, holder, Known { db, log: None, reach: by_db.unwrap_or(reach) })
    }
}

/// Whether another input than `owner` has read the part at `path`, and so accounts for it.
fn is_within(path: &Path, input: &Input<'_>, owner: &Opened) -> bool {
    input.opened.is_ok_and(|other| {
        let mut runs = other.archived.iter().flat_map(|it| it.runs.iter());
        !std::ptr::eq(other, owner)
            && (input.path == path
                || other.deltas.iter().any(|it| it == path)
                || runs.any(|run| path.starts_with(&run.path)))
    })
}

/// Whether a server wrote this file: a copy of its db, or one that a leader sent.
fn is_own(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.starts_with("db.tmp") || name.starts_with("tmp") || name.ends_with(".snap.db")
}

/// Whether a person has put a db or a segment aside under this name.
fn is_named_as_data(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let has = |words: &[&str]| name.split(['.', '-', '_']).any(|word| words.contains(&word));
    let is_about_data =
        name.starts_with('.') || has(&["tmp", "lock", "log", "txt", "md5", "sha256"]);
    has(&["db", "wal"]) && !is_about_data && !is_own(path)
}

fn is_sound(opened: &Opened, proof: &Proof<'_, '_>) -> bool {
    opened.unpacked().is_none_or(|one| !one.checked.has_loss)
        && verify(&opened.image(), Limits::default(), proof.progress).is_ok_and(|it| it.is_usable())
}
