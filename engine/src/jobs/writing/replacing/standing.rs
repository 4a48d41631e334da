//! The facts by which two backups are compared. `docs/marks.md` describes how files store them.
//!
//! Here, a *mark* is a flaw that is recorded in the name or the extended attributes of a file. A
//! *label* is a [`Standing`] in the header of an encrypted file, which can be read without the key.

use std::{path::Path, time::SystemTime};

use serde::{Deserialize, Serialize};

use crate::{
    base::{ids::MemberId, progress::Progress, time::Time},
    error::Error,
    formats::{bolt::Db, pb::etcdserverpb::AlarmType},
    input::{
        archive::public_label,
        member,
        shelf::{self, Suspect},
    },
    jobs::{Input, ask_without_decompressing},
    keyspace::{
        mvcc::KeySpace,
        schema::{Store, members, redacted, salvaged::SalvageRecord, small::alarms},
    },
};

/// Why a backup may be worse than another one, whatever their revisions are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Flaw {
    /// It is a redacted copy.
    Redacted,
    /// Its member had a CORRUPT alarm.
    Corrupt,
    /// It contains a CORRUPT alarm that may be about its own member.
    CorruptAlarm,
    /// A quorum of members contradicted its member.
    Diverged,
    /// It was salvaged, and lacks data.
    PartialSalvage,
    /// Elements were removed from a page.
    Repaired,
}

/// The facts that decide whether one backup may replace another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Standing {
    pub revision: i64,
    pub created: Time,
    pub member: Option<MemberId>,
    pub flaws: Vec<Flaw>,
}

impl Standing {
    /// Describes a backup of `db` that is taken now. `member` is the one whose data it is, if that
    /// is known.
    pub fn of_db(db: Db<'_>, member: Option<MemberId>) -> Result<Self, Error> {
        let store = Store::new(db);
        let mut standing = Self {
            revision: KeySpace::open(&store)?.current_revision(),
            created: SystemTime::now().into(),
            member,
            flaws: Vec::new(),
        };

        let alarmed = members_with_corrupt_alarm(&store);
        let is_corrupt = is_alarm_about(member, &alarmed, &store);
        standing.add_if(redacted::is_redacted(&store), Flaw::Redacted);
        standing.add_if(is_corrupt, Flaw::Corrupt);
        standing
            .add_if(is_corrupt || (member.is_none() && !alarmed.is_empty()), Flaw::CorruptAlarm);
        standing.add_if(SalvageRecord::read(&store).is_some(), Flaw::PartialSalvage);
        Ok(standing)
    }

    /// Like [`Standing::of_db`], and includes the marks and the label of the input's file. It reads
    /// only a few pages, so it cannot find [`Flaw::Repaired`].
    pub fn of(input: &Input, member: Option<MemberId>) -> Result<Self, Error> {
        let member = input.manifest().and_then(|it| it.facts.member_id).or(member);
        let mut standing = Self::of_db(input.db()?, member)?;
        standing.add_if(input.salvage_record().is_some(), Flaw::PartialSalvage);
        standing.add_marks_of(&input.located().path);

        let stored = input.unpacked().and_then(|it| it.archive.stored().read(0..LABEL_BYTES).ok());
        for flaw in stored.and_then(|head| Self::from_label(&head)).iter().flat_map(|it| &it.flaws)
        {
            standing.add_if(true, *flaw);
        }
        Ok(standing)
    }

    /// Describes the existing backup at `path`, which begins with `head`. Its label is used if it
    /// has one. Otherwise its manifest is enough, unless `with_all_flaws` is set, in which case the
    /// whole file may be read.
    pub fn read(
        (path, head): (&Path, &[u8]),
        with_all_flaws: bool,
        reading: &member::Options,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let from_metadata = match Self::from_label(head) {
            None if !with_all_flaws => Self::from_manifest(path, reading, progress)?,
            labelled => labelled,
        };
        if let Some(mut standing) = from_metadata {
            standing.add_marks_of(path);
            return Ok(standing);
        }

        let input = Input::open(path, reading, progress)?;
        let mut standing = Self::of(&input, None)?;
        standing.add_if(with_all_flaws && input.is_repaired(progress), Flaw::Repaired);
        let modified = || Some(Time::from(path.metadata().ok()?.modified().ok()?));
        let created = input.manifest().map(|it| it.facts.created).or_else(modified);
        Ok(Self { created: created.unwrap_or(standing.created), ..standing })
    }

    /// Describes a compressed snapshot by its manifest, which shows no flaws. Returns `None` for
    /// any other file.
    fn from_manifest(
        path: &Path,
        reading: &member::Options,
        progress: &dyn Progress,
    ) -> Result<Option<Self>, Error> {
        let answered = ask_without_decompressing(path, reading, progress, |_, facts, _| {
            let (revision, created, member) = (facts.revision, facts.created, facts.member_id);
            Ok(Some(Self { revision, created, member, flaws: Vec::new() }))
        })?;
        Ok(answered.map(|it| it.answer))
    }

    /// Returns the label for the header of an encrypted file, which can be read without the key.
    pub fn to_label(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    fn from_label(head: &[u8]) -> Option<Self> {
        serde_json::from_slice(public_label(head)?).ok()
    }

    /// Records the flaws as marks on the new file at `path`, because its content does not show all
    /// of them.
    pub(super) fn mark(&self, path: &Path) {
        if !self.flaws.is_empty() {
            shelf::set_marks(path, &self.flaws);
        }
    }

    fn add_marks_of(&mut self, path: &Path) {
        shelf::marks(path).into_iter().for_each(|flaw| self.add_if(true, flaw));
        self.add_suspect(Suspect::of(path));
    }

    pub fn add_suspect(&mut self, suspect: Option<Suspect>) {
        self.add_if(suspect == Some(Suspect::Corrupt), Flaw::Corrupt);
        self.add_if(suspect == Some(Suspect::Diverged), Flaw::Diverged);
    }

    pub fn add_if(&mut self, condition: bool, flaw: Flaw) {
        if condition && !self.has(flaw) {
            self.flaws.push(flaw);
        }
    }

    pub fn has(&self, flaw: Flaw) -> bool {
        self.flaws.contains(&flaw)
    }

    /// Why the data may be wrong, if its member was corrupt or had diverged.
    pub fn suspect(&self) -> Option<Suspect> {
        let corrupt = self.has(Flaw::Corrupt).then_some(Suspect::Corrupt);
        corrupt.or(self.has(Flaw::Diverged).then_some(Suspect::Diverged))
    }
}

/// How many bytes of a file are searched for the label. It follows the age stanza of the first
/// recipient, which takes less than half of this.
const LABEL_BYTES: u64 = 8 << 10;

fn members_with_corrupt_alarm(store: &Store<'_>) -> Vec<MemberId> {
    // An error is ignored, because the verification reports a damaged db.
    let listed = alarms(store).into_iter().flat_map(|it| it.records);
    let corrupt = listed.filter(|record| record.alarm == AlarmType::Corrupt as i32);
    corrupt.map(|record| MemberId(record.member_id)).collect()
}

/// Whether one of the alarms on the members `alarmed` concerns `member`. etcd names member 0 if it
/// cannot tell which one is wrong. An unknown `member` is concerned if all members that the db
/// lists are.
fn is_alarm_about(member: Option<MemberId>, alarmed: &[MemberId], store: &Store<'_>) -> bool {
    if alarmed.is_empty() {
        return false;
    }
    let are_all_alarmed = || {
        members::members(store)
            .is_ok_and(|listed| listed.records.iter().all(|it| alarmed.contains(&it.id)))
    };
    alarmed.contains(&MemberId(0))
        || member.map_or_else(are_all_alarmed, |id| alarmed.contains(&id))
}
