//! Checks the SHA-256 checksum of a snapshot for the jobs that only read it.
//!
//! The result stays with the opened input, so the file is hashed once, and every
//! [`StateRead`](crate::jobs::StateRead) of it has the finding.

use super::Input;
use crate::{
    base::finding::{Code, Finding, Place},
    base::progress::{CancellationOnly, Interrupted, Progress},
    base::{limits::Limits, parallel},
    error::{Error, Hint},
    input::member::{DbOnDisk, Options},
    keyspace::snapshot::{Image, Trailer, Verification, has_right_digest, verify},
};

impl Input {
    /// Runs `job`, and checks the checksum on another thread meanwhile, unless `reading` skips it.
    ///
    /// # Errors
    /// Those of `job`, and if the check was interrupted. A wrong checksum is no error.
    pub(crate) fn check_checksum_during<T>(
        &self,
        reading: &Options,
        progress: &dyn Progress,
        mut job: impl FnMut() -> Result<T, Error>,
    ) -> Result<T, Error> {
        if reading.skip_hash_check || self.unchecked_snapshot().is_none() {
            return job();
        }

        let (mut checked, mut result) = (Ok(None), None);
        parallel::beside(
            &mut || checked = self.checksum_damage(&CancellationOnly(progress)),
            &mut || result = Some(job()),
        );
        checked?;
        result.expect("the job has run")
    }

    /// Returns the finding if this is a snapshot whose checksum is wrong or cut off.
    pub(crate) fn checksum_damage(
        &self,
        progress: &dyn Progress,
    ) -> Result<Option<&Finding>, Interrupted> {
        self.checksum_damage_given(None, progress)
    }

    /// Like [`Input::checksum_damage`], for a caller that may have compared the checksum already.
    pub(crate) fn checksum_damage_given(
        &self,
        is_checksum_right: Option<bool>,
        progress: &dyn Progress,
    ) -> Result<Option<&Finding>, Interrupted> {
        if let Some(snapshot) = self.unchecked_snapshot() {
            let damage = find_checksum_damage(&snapshot, is_checksum_right, progress)?;
            self.as_originally_opened().read_cache.checksum_damage.get_or_init(|| damage);
        }
        Ok(self.known_checksum_damage())
    }

    /// Verifies the db for a job that needs all findings, and keeps the one about the checksum, so
    /// that the file is not hashed again.
    pub(crate) fn verify_with_checksum(
        &self,
        reading: &Options,
        progress: &dyn Progress,
    ) -> Result<Verification, Error> {
        let mut image = self.image();
        if reading.skip_hash_check && matches!(image.trailer(), Trailer::Present(_)) {
            image = image.skipping_checksum();
        }
        let verification = verify(&image, Limits::default(), progress)
            .map_err(|error| self.add_context_to_bolt_error(error))?;

        if !reading.skip_hash_check && self.unchecked_snapshot().is_some() {
            let is_about_checksum =
                |finding: &&Finding| matches!(finding.code, Code::Digest | Code::DigestCut);
            let damage = verification.findings.iter().find(is_about_checksum).cloned();
            self.as_originally_opened().read_cache.checksum_damage.get_or_init(|| damage);
        }
        Ok(verification)
    }

    /// Like [`Input::checksum_damage`], but only reports an earlier check.
    pub(crate) fn known_checksum_damage(&self) -> Option<&Finding> {
        self.as_originally_opened().read_cache.checksum_damage.get()?.as_ref()
    }

    /// Refuses a snapshot in which an earlier check found damage. This is for a caller whose users
    /// never see a finding, such as the clients of a server.
    pub(crate) fn refuse_checksum_damage(&self) -> Result<(), Error> {
        match self.known_checksum_damage() {
            Some(damage) => Err(self.damage_error(vec![damage.clone()]).hint(Hint::SkipHashCheck)),
            None => Ok(()),
        }
    }

    /// Returns the snapshot if its checksum still has to be checked. A member's db has no checksum,
    /// and a snapshot is checked before a WAL or a delta is applied to it. Each chunk of our
    /// compressed format is checked when it is read.
    fn unchecked_snapshot(&self) -> Option<Image<'_>> {
        let opened = self.as_originally_opened();
        let unpacked = opened.unpacked();
        let is_checked_elsewhere = opened.read_cache.checksum_damage.get().is_some()
            || unpacked.is_some_and(|unpacked| unpacked.manifest.is_some())
            || !matches!(opened.db_on_disk(), DbOnDisk::Unchanged);
        // Any file can have the length of a snapshot.
        if is_checked_elsewhere || !opened.is_snapshot() || opened.database().is_err() {
            return None;
        }
        Some(opened.image().with_hashed_prefix(unpacked.map(|unpacked| &unpacked.hashed_prefix)))
    }
}

/// Reports a checksum that is cut off or wrong. Hashes the snapshot only if `is_checksum_right`
/// is `None`.
fn find_checksum_damage(
    snapshot: &Image<'_>,
    is_checksum_right: Option<bool>,
    progress: &dyn Progress,
) -> Result<Option<Finding>, Interrupted> {
    if snapshot.digest_part().is_some() {
        let message = "the snapshot ends in the middle of its SHA-256 checksum, so its keys and values cannot be verified; use another copy";
        return Ok(Some(Finding::damage(Code::DigestCut, Place::File, message)));
    }
    if is_checksum_right.map_or_else(|| has_right_digest(snapshot, progress), Ok)? {
        return Ok(None);
    }

    let checksum_offset = Place::Offset(snapshot.database().len() as u64);
    let message = "the SHA-256 checksum of the snapshot does not match, so any key or value may be wrong; use another copy";
    Ok(Some(Finding::damage(Code::Digest, checksum_offset, message)))
}
