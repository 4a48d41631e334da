//! Overlaps the verification of an input with the writing of its data dirs, and publishes them after both.

use std::fs::File;

use super::Options;
use crate::{
    base::finding::{Code, Finding},
    base::progress::Progress,
    error::Error,
    jobs::{
        Input, Planned,
        writing::{restore_error, scratch, verified_with, write_while_verifying},
    },
    keyspace::mvcc::{Cut, KeySpace, ObsoleteRecords, rules::ScanStorage},
    keyspace::rewrite,
    keyspace::schema::Store,
    keyspace::snapshot::{Image, Trailer, Verification, has_right_digest},
    recovery::restore::{Draft, Outcome, Plan, Prepared},
};

/// Parameters of a running restore.
pub(super) struct Restoring<'r> {
    pub input: &'r Input,
    pub plan: &'r Plan,
    pub options: &'r Options,
    /// The verification of the input, if the caller has one.
    pub known: Option<&'r Verification>,
    pub progress: &'r dyn Progress,
}

/// A restore whose input has a sound structure. A dry run has no draft.
type Drafted<'r> = (Prepared<'r, 'r>, Option<Draft>, Verification);

impl<'r> Restoring<'r> {
    /// `warn` reads the input, so it runs before the last check of the input and before anything gets its name.
    pub fn run(
        &self,
        warn: impl Fn(&Outcome) -> Result<Vec<Finding>, Error>,
    ) -> Result<(Outcome, Verification, Vec<Finding>), Error> {
        let Self { input, plan, options, progress, .. } = *self;
        let copies = plan.is_copy() && !options.dry_run && self.unpacked().is_none();
        let (prepared, mut draft, verification) =
            if copies { self.draft_at_once()? } else { self.draft_after_structure()? };
        if let Some((outline, draft)) = input.outline().zip(draft.as_mut()) {
            self.write_outlined(outline, &prepared, draft)?;
        }
        let Some(draft) = draft else {
            let outcome = prepared.outcome(progress).map_err(restore_error)?;
            Planned::new(Vec::new(), outcome.space.clone()).check()?;
            let findings = warn(&outcome)?;
            input.settle()?;
            return Ok((outcome, verification, findings));
        };
        let written = prepared.finish(draft, progress)?;
        let findings = warn(written.outcome())?;
        input.settle()?;
        Ok((written.publish(progress)?, verification, findings))
    }

    /// A copy does not follow the pages, so it can begin before anything is verified.
    fn draft_at_once(&self) -> Result<Drafted<'r>, Error> {
        let verify = || self.verify(&self.image(), None);
        // The verification describes damage in more detail.
        let prepared = self.prepare(None).or_else(|error| verify().and(Err(error)))?;
        let (draft, verification) = write_while_verifying(
            self.progress,
            |progress| prepared.draft(progress),
            || verify().inspect(|verification| prepared.note_used(verification.used.clone())),
        )?;
        Ok((prepared, Some(draft?), verification))
    }

    /// Choosing records needs sound pages. All cores check them first, so that the disk can begin early; the digest, which
    /// cannot use a second core, runs beside the writing.
    fn draft_after_structure(&self) -> Result<Drafted<'r>, Error> {
        let image = self.image();
        let is_later = matches!(image.trailer(), Trailer::Present(_))
            && self.known.is_none()
            && !self.plan.is_copy();
        // Only the whole verification describes all damage.
        let explain =
            |error| if is_later { self.verify(&image, None).err().unwrap_or(error) } else { error };
        let first = if is_later { Image::without_trailer(image.database()) } else { self.image() };
        let obsolete = self.empty_obsolete_records();
        let verification = self.verify(&first, obsolete.as_ref()).map_err(explain)?;
        let cut = obsolete.and_then(|obsolete| self.verified_cut(obsolete, &verification));
        let prepared = self.prepare(cut).map_err(explain)?;
        prepared.note_used(verification.used.clone());
        let write =
            |progress: &dyn Progress| (!self.options.dry_run).then(|| prepared.draft(progress));
        let (draft, ()) = write_while_verifying(self.progress, write, || {
            if is_later && !has_right_digest(&image, self.progress)? {
                return Err(explain(rewrite::Error::Changed.into()));
            }
            Ok(())
        })?;
        Ok((prepared, draft.transpose()?, verification))
    }

    /// Returns a set for the verification to fill, if the restore drops nothing but the history.
    fn empty_obsolete_records(&self) -> Option<ObsoleteRecords> {
        if self.known.is_some() || self.plan.selects() || !self.plan.drops_history() {
            return None;
        }
        Some(ObsoleteRecords::new(&self.input.db().ok()?))
    }

    /// Returns `None` if a lease may be missing, because only another scan lists all of its keys.
    fn verified_cut(
        &self,
        obsolete: ObsoleteRecords,
        verification: &Verification,
    ) -> Option<Cut<'r>> {
        let mut codes = verification.findings.iter().map(|finding| finding.code);
        if codes.any(|code| matches!(code, Code::LeaseMissing | Code::MoreFindings)) {
            return None;
        }

        let space = KeySpace::open(&Store::new(self.input.db().ok()?)).ok()?;
        Cut::from_verification(&space, obsolete, verification.live_keys?)
    }

    fn verify(
        &self,
        image: &Image<'_>,
        obsolete: Option<&ObsoleteRecords>,
    ) -> Result<Verification, Error> {
        if let Some(known) = self.known.filter(|known| known.is_usable()) {
            return Ok(known.clone());
        }
        let data_dir = self.plan.targets().last().filter(|_| !self.options.dry_run);
        let scratch = data_dir.and_then(|data_dir| scratch(Some(data_dir)));
        let storage = ScanStorage { scratch: scratch.as_ref(), obsolete };
        verified_with(self.input, image, storage, self.progress)
    }

    fn prepare(&self, cut: Option<Cut<'r>>) -> Result<Prepared<'r, 'r>, Error> {
        match Prepared::with_cut(self.plan, &self.input.db()?, cut, self.progress) {
            Ok(prepared) => Ok(prepared.adopting(self.unpacked())),
            Err(error) => Err(restore_error(error).while_doing("nothing was written")),
        }
    }

    /// The file that reading the input has left, if it can become the first db.
    fn unpacked(&self) -> Option<&'r File> {
        match self.input.outline() {
            Some(outline) => outline.ahead.as_ref().map(|ahead| &ahead.file),
            None => self.input.unpacked()?.linkable.as_ref().filter(|_| self.plan.is_copy()),
        }
    }

    /// Returns the image to verify. The caller can waive the digest check, but not the structural checks.
    fn image(&self) -> Image<'_> {
        let image = self.input.image().with_hashed(self.input.unpacked().map(|one| &one.hashed));
        if self.options.skip_hash_check { Image::without_trailer(image.database()) } else { image }
    }
}
