//! Decides whether an input needs a salvage.

use crate::{
    base::finding::{Code, Finding, Severity},
    base::{limits::Limits, progress::Progress},
    error::Error,
    formats::bolt::{self, ReadError},
    input::member::{DbState, Options},
    input::replay::{Base, BootError},
    jobs::Input,
    keyspace::snapshot::verify,
    recovery::diagnose::against_log,
};

/// The reason why an input needs a salvage.
pub(super) struct InputDamage {
    /// The first fault that was found, as a clause.
    pub cause: String,
    /// Whether that fault is a missing part of the file, which explains all lost pages.
    pub is_file_incomplete: bool,
    /// Set if records that look intact may be wrong.
    pub distrust_reason: Option<String>,
}

impl InputDamage {
    fn new(cause: impl Into<String>) -> Self {
        Self { cause: cause.into(), is_file_incomplete: false, distrust_reason: None }
    }

    /// Checks all of `input`, which was opened with `reading`. Returns `None` if a salvage would
    /// add nothing: the db is intact, or a WAL has already replaced it.
    pub fn find(
        input: &Input,
        reading: &Options,
        progress: &dyn Progress,
    ) -> Result<Option<Self>, Error> {
        // A series of backups reports its own losses, and ends before them.
        let reports_own_losses = input.is_backup_series();
        let ignores_db = reading.from_wal;
        if reports_own_losses || ignores_db {
            return Ok(None);
        }

        let wal_replay = input.wal_replay();
        let is_rebuilt_from_wal = wal_replay.is_some_and(|replay| replay.base == Base::Empty);
        if is_rebuilt_from_wal {
            return Ok(
                may_db_be_newer(input, reading).then(|| Self::new("the db cannot be opened"))
            );
        }

        let lacks_db = matches!(input.db_state(), Some(DbState::Missing | DbState::Blank));
        if lacks_db && wal_replay.is_none() {
            return Ok(Some(Self::new("the db is missing or empty")));
        }
        if input.is_partly_unpacked() {
            let damage = Self::new("part of the file cannot be unpacked");
            return Ok(Some(Self { is_file_incomplete: true, ..damage }));
        }

        match Self::find_in_db(input, progress)? {
            Some(damage) => Ok(Some(damage)),
            None => Self::find_mismatch_with_wal(input, reading, progress),
        }
    }

    /// Verifies the db, and returns its damage, if any.
    fn find_in_db(input: &Input, progress: &dyn Progress) -> Result<Option<Self>, Error> {
        let mut findings = match verify(&input.image(), Limits::default(), progress) {
            Ok(verification) => verification.findings,
            Err(ReadError::Interrupted(interrupted)) => return Err(interrupted.into()),
            Err(ReadError::Bolt(bolt::Error::NotBolt { .. })) => {
                return Ok(Some(Self::new("both meta pages of the db are damaged")));
            }
            Err(ReadError::Bolt(error)) => return Ok(Some(Self::new(error.to_string()))),
        };

        // Applying the WAL hides damage such as that of a meta page. A db from the leader makes the
        // member's own irrelevant.
        let uses_own_db_file = input.rebuilt().is_none();
        if uses_own_db_file {
            findings.extend_from_slice(input.file_findings());
        }

        findings.retain(|finding| finding.severity == Severity::Damage);
        Ok(Self::from_findings(&findings))
    }

    /// Chooses the finding that explains the damage best: a truncated file before anything else,
    /// and a wrong checksum last.
    fn from_findings(findings: &[Finding]) -> Option<Self> {
        const ROOT_CAUSE: u8 = 0;
        const SPECIFIC_SYMPTOM: u8 = 1;
        const GENERAL_SYMPTOM: u8 = 2;
        let most_informative = findings.iter().min_by_key(|finding| match finding.code {
            Code::MissingTail => ROOT_CAUSE,
            Code::Digest => GENERAL_SYMPTOM,
            _ => SPECIFIC_SYMPTOM,
        })?;

        let mut damage = Self::new(most_informative.message_for_people());
        damage.is_file_incomplete = most_informative.code == Code::MissingTail;
        if findings.iter().any(|finding| finding.code == Code::Digest) {
            let reason = "the SHA-256 checksum does not match, so any key or value may be wrong";
            damage.distrust_reason = Some(reason.to_owned());
        }
        Some(damage)
    }

    /// Checks that the WAL of an intact db exists, continues from the db, and agrees with it.
    fn find_mismatch_with_wal(
        input: &Input,
        reading: &Options,
        progress: &dyn Progress,
    ) -> Result<Option<Self>, Error> {
        let failure = input.wal_replay_failure();
        if matches!(failure.and_then(|reason| reason.boot()), Some(BootError::NoLog { .. })) {
            return Ok(Some(Self::new("the WAL is missing")));
        }
        let did_damage_prevent_replay = failure.is_some_and(|reason| reason.damage);
        if did_damage_prevent_replay {
            return Ok(Some(Self::new("the WAL does not continue from where the db ends")));
        }

        let Some(comparison) = against_log(input, reading, progress)? else { return Ok(None) };
        let mismatch =
            comparison.findings.into_iter().find(|finding| finding.severity == Severity::Damage);
        Ok(mismatch.map(|finding| Self {
            distrust_reason: Some(finding.message),
            ..Self::new("the db differs from its WAL")
        }))
    }
}

/// Whether the db that the WAL has replaced may be newer than that WAL. Without the db's
/// consistent index, nothing has shown yet that the WAL reaches as far.
fn may_db_be_newer(input: &Input, reading: &Options) -> bool {
    let may_have_records = matches!(input.db_state(), Some(DbState::Damaged | DbState::Unreadable));
    let wants_latest_state = reading.to.is_none();
    may_have_records && !input.has_db_index() && wants_latest_state
}
