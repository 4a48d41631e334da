//! Decides whether an input needs a salvage.

use crate::{
    base::finding::{Code, Severity},
    base::{limits::Limits, progress::Progress},
    error::Error,
    formats::bolt::{self, ReadError},
    input::member::{DbState, Options},
    input::replay::Base,
    jobs::Input,
    keyspace::snapshot::verify,
    recovery::diagnose::against_log,
};

/// What is wrong with an input.
pub(super) struct Damage {
    /// The first fault that was found, as a clause.
    pub cause: String,
    /// Whether that fault is a missing part of the file, which explains all lost pages.
    pub is_cut: bool,
    /// Set if records that look intact may be wrong, to the reason.
    pub distrust: Option<String>,
}

impl Damage {
    fn of(cause: impl Into<String>) -> Self {
        Self { cause: cause.into(), is_cut: false, distrust: None }
    }

    /// Checks all of `input`, which was opened with `reading`. Returns `None` if a salvage would add nothing: the db is
    /// intact, or a WAL has already replaced it.
    pub fn find(
        input: &Input,
        reading: &Options,
        progress: &dyn Progress,
    ) -> Result<Option<Self>, Error> {
        // A series of backups reports its own losses, and ends before them.
        if input.is_backup_series() || reading.from_wal {
            return Ok(None);
        }
        if input.report().is_some_and(|report| report.base == Base::Empty) {
            // Without the index of the db, nothing has shown yet that the WAL reaches as far.
            let has_records =
                matches!(input.db_state(), Some(DbState::Damaged | DbState::Unreadable));
            let may_be_newer = has_records && !input.has_db_index() && reading.to.is_none();
            return Ok(may_be_newer.then(|| Self::of("the db cannot be opened")));
        }
        if matches!(input.db_state(), Some(DbState::Missing | DbState::Blank))
            && input.report().is_none()
        {
            return Ok(Some(Self::of("the db is missing or empty")));
        }
        if input.unpacked().is_some_and(|unpacked| unpacked.checked.has_loss) {
            return Ok(Some(Self {
                is_cut: true,
                ..Self::of("part of the file cannot be unpacked")
            }));
        }
        if let Some(damage) = Self::in_db(input, progress)? {
            return Ok(Some(damage));
        }
        if input.not_replayed().is_some_and(|why| why.damage) {
            return Ok(Some(Self::of("the WAL does not continue from where the db ends")));
        }
        let findings = against_log(input, reading, progress)?.map(|against| against.findings);
        let differing = findings.into_iter().flatten().find(|it| it.severity == Severity::Damage);
        let damage = Self::of("the db differs from its WAL");
        Ok(differing.map(|finding| Self { distrust: Some(finding.message), ..damage }))
    }

    fn in_db(input: &Input, progress: &dyn Progress) -> Result<Option<Self>, Error> {
        let mut findings = match verify(&input.image(), Limits::default(), progress) {
            Ok(verification) => verification.findings,
            Err(ReadError::Interrupted(interrupted)) => return Err(interrupted.into()),
            Err(ReadError::Bolt(bolt::Error::NotBolt { .. })) => {
                return Ok(Some(Self::of("both meta pages of the db are damaged")));
            }
            Err(ReadError::Bolt(error)) => return Ok(Some(Self::of(error.to_string()))),
        };
        // Applying the WAL hides damage such as that of a meta page. A db from the leader makes the member's own irrelevant.
        if input.rebuilt().is_none() {
            findings.extend_from_slice(input.file_findings());
        }
        findings.retain(|finding| finding.severity == Severity::Damage);
        let rank = |code: Code| (code != Code::MissingTail, code == Code::Digest);
        let Some(first) = findings.iter().min_by_key(|finding| rank(finding.code)) else {
            return Ok(None);
        };
        let mut damage = Self {
            is_cut: first.code == Code::MissingTail,
            ..Self::of(first.message_for_people())
        };
        if findings.iter().any(|finding| finding.code == Code::Digest) {
            let why = "the SHA-256 checksum does not match, so any key or value may be wrong";
            damage.distrust = Some(why.to_owned());
        }
        Ok(Some(damage))
    }
}
