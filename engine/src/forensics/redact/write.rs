//! Writes the copy and compares its findings with those of the original.

use std::{
    io::{self, Read as _, Write as _},
    ops::Range,
    path::Path,
};

use super::{
    batch::render_batch,
    keys::Keys,
    names::Names,
    page::{Replacements, blank, is_zero},
    survey::{Survey, View},
};
use crate::{
    base::finding::{Code, Finding, Place, Severity},
    base::large_file::Bulk,
    base::limits::Limits,
    base::parallel,
    base::progress::{CancellationOnly, Interrupted, Progress, Step},
    base::sha256::Sha256Hasher,
    base::source::{self, Access, Source},
    base::staging::{self, Filesystem, IoError, Space, SpaceError, Stage, Staged, TargetError},
    formats::bolt::{self, ReadError},
    keyspace::schema::bucket::{AUTH_ROLES, AUTH_USERS},
    keyspace::snapshot::{self, Digest, Image, Trailer, Verification},
};

/// Maximum number of ranges of blanked pages to report.
const MAX_BLANKED_RANGES: usize = 1000;

/// The reason why no copy was written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The caller stopped the operation.
    #[error(transparent)]
    Interrupted(#[from] Interrupted),
    /// This is not a bbolt file, or the work was interrupted.
    #[error(transparent)]
    Bolt(#[from] bolt::Error),
    /// The filesystem has too little free space.
    #[error(transparent)]
    Space(#[from] SpaceError),
    /// The target cannot be written.
    #[error(transparent)]
    Target(#[from] TargetError),
    /// A system call failed.
    #[error(transparent)]
    Io(#[from] IoError),
    /// The written file cannot be read back.
    #[error(transparent)]
    Source(#[from] source::Error),
    /// The original is sound but its copy is not, which is a bug.
    #[error("the original is intact, but the copy was damaged and has been removed. This is a bug in etcdsnap: {}", finding.message)]
    NotSound {
        /// The first finding in the copy.
        finding: Box<Finding>,
    },
}

bolt::from_read_error!(Error);

/// Describes the copy, and how it compares with the original.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Redacted {
    /// Size of the copy in bytes, which equals that of the original.
    pub bytes: u64,
    /// SHA-256 of the copied database; `None` unless this is a snapshot whose digest was correct.
    pub digest: Option<Digest>,
    /// The first thousand ranges of pages that could not be recognised. The copy has at most their
    /// headers.
    pub blanked: Vec<Range<u64>>,
    /// Number of all such pages.
    pub blanked_pages: u64,
    /// Findings of the original, except those about its digest. If the original cannot be opened,
    /// the only finding says why.
    pub findings: Vec<Finding>,
    /// Findings that only the original has.
    pub lost: Vec<Finding>,
    /// Findings that only the copy has.
    pub gained: Vec<Finding>,
    /// Whether the original is damaged.
    pub damaged: bool,
}

/// Writes the redacted copy of `image` to the file `target`, syncs and verifies it, and compares
/// its findings with those of the original. `access` is how to read the copy back. The caller must
/// publish the copy after checking that the original did not change.
///
/// The copy of a snapshot has a correct digest if the original has one, and otherwise a wrong one.
///
/// # Errors
/// If this is not a bbolt file, there is too little free space, a system call fails, or the caller
/// stopped the operation.
pub fn redact_file(
    image: &Image<'_>,
    keys: &Keys,
    target: &Path,
    access: Access,
    progress: &dyn Progress,
) -> Result<Staged<Redacted>, Error> {
    let survey = Survey::new(image.database(), Limits::default(), progress)?;
    let replacements = match keys {
        Keys::Keep => None,
        Keys::Replace(map) => Some((map, &Names::of(&survey, progress)?)),
    };
    let size_bytes = file_len(image);
    let target = staging::Target::find(target)?;
    let path = target.require_file()?;
    Space::of([(&Filesystem::of(path), size_bytes)]).iter().try_for_each(Space::check)?;
    progress.step(Step::Create, path);
    let stage = Stage::of(&target)?;
    progress.step(Step::Write, stage.path());
    let mut file =
        Bulk::new(stage.handle(), size_bytes).map_err(IoError::at("open", stage.path()))?;

    // Writing and verifying each hash a whole file on one core. Only the trailer depends on the
    // verification.
    let (written, original) = parallel::join(
        || write_database(image, &survey, replacements, &mut file, progress),
        || examine_original(image, &survey, &CancellationOnly(progress)),
    );
    let (of_original, mut redacted) = original?;
    let hasher = written.map_err(|error| match error {
        WriteError::Io(source) => Error::Io(IoError::at("write", stage.path())(source)),
        WriteError::Interrupted(interrupted) => interrupted.into(),
    })?;
    redacted.digest = write_trailer(image, hasher.digest(), of_original.is_digest_valid, &mut file)
        .map_err(IoError::at("write", stage.path()))?;
    file.finish().map_err(IoError::at("write", stage.path()))?;
    progress.step(Step::Sync, stage.path());
    let stage = stage.finish()?;

    // A share may still change the times of a file after it was closed.
    let copy = Source::open_file(stage.handle(), stage.path(), access)?.private();
    // The checkpoints let all threads hash the copy, and cannot change the result.
    source::read_in_blocks(copy.bytes(), true);
    let of_copy = verify_image(
        &Image::split(copy.bytes()).with_sha256_checkpoints(hasher.states()),
        progress,
    )?;
    copy.check()?;
    if of_copy.damaged && !of_original.damaged {
        let first = of_copy.findings.into_iter().find(|found| found.severity == Severity::Damage);
        let unknown =
            || Finding::damage(Code::Digest, Place::File, "its SHA-256 checksum does not match");
        return Err(Error::NotSound { finding: Box::new(first.unwrap_or_else(unknown)) });
    }

    let original_place = |place: &Place| place_in_copy(place, replacements);
    let (original, copy) = (&of_original.findings, &of_copy.findings);
    redacted.lost = missing_findings((original, &original_place), (copy, &Place::clone), keys);
    redacted.gained = missing_findings((copy, &Place::clone), (original, &original_place), keys);
    Ok(Staged::new(stage, path.to_path_buf(), redacted))
}

/// Returns the place in the copy that corresponds to `place` in the original.
fn place_in_copy(place: &Place, replacements: Replacements<'_>) -> Place {
    if let Place::Record { bucket: bucket @ (AUTH_USERS | AUTH_ROLES), key } = place
        && let Some(name) = replacements.and_then(|(_, names)| names.replacement(key))
    {
        return Place::Record { bucket, key: name.to_vec() };
    }
    place.clone()
}

/// The findings of a file, and a function that returns their places in the copy.
type PlacedFindings<'f> = (&'f [Finding], &'f dyn Fn(&Place) -> Place);

/// Returns the findings in `from` that are not in `among`.
fn missing_findings(
    from: PlacedFindings<'_>,
    among: PlacedFindings<'_>,
    keys: &Keys,
) -> Vec<Finding> {
    let is_same = |a: &Finding, b: &Finding| match keys {
        Keys::Keep => a == b,
        // The messages contain keys and names, so they differ.
        Keys::Replace(_) => a.severity == b.severity,
    };
    let ((from, place_of_from), (among, place_of_among)) = (from, among);
    let mut sorted =
        Vec::from_iter(among.iter().map(|it| ((place_of_among(&it.place), it.code), it)));
    sorted.sort_by(|a, b| a.0.cmp(&b.0));
    let is_among = |finding: &Finding| {
        let wanted = (place_of_from(&finding.place), finding.code);
        let near = sorted.iter().skip(sorted.partition_point(|(at, _)| *at < wanted));
        near.take_while(|(at, _)| *at == wanted).any(|(_, other)| is_same(other, finding))
    };
    from.iter().filter(|finding| !is_among(finding)).cloned().collect()
}

/// Describes the copy that [`redact_file`] would write, without writing it or comparing findings.
///
/// # Errors
/// If this is not a bbolt file or the caller stopped the operation.
pub fn redact_nothing(image: &Image<'_>, progress: &dyn Progress) -> Result<Redacted, Error> {
    let survey = Survey::new(image.database(), Limits::default(), progress)?;
    Ok(examine_original(image, &survey, progress)?.1)
}

/// Collects the findings of the original, and what is known about the copy before it is written.
fn examine_original(
    image: &Image<'_>,
    survey: &Survey<'_>,
    progress: &dyn Progress,
) -> Result<(ImageFindings, Redacted), Interrupted> {
    let of_original = verify_image(image, progress)?;
    let mut redacted = Redacted {
        bytes: file_len(image),
        findings: of_original.findings.clone(),
        damaged: of_original.damaged,
        ..Redacted::default()
    };

    for segment in survey.segments() {
        if matches!(segment.view, View::Blank | View::Header) && !is_zero(survey.bytes(&segment)) {
            redacted.blanked_pages += segment.pages;
            let range = segment.first..segment.first + segment.pages;
            if let Some(last) = redacted.blanked.last_mut()
                && last.end == range.start
            {
                last.end = range.end;
            } else if redacted.blanked.len() < MAX_BLANKED_RANGES {
                redacted.blanked.push(range);
            }
        }
    }
    Ok((of_original, redacted))
}

/// Returns the size of the whole file in bytes.
fn file_len(image: &Image<'_>) -> u64 {
    image.database().len() as u64
        + match image.trailer() {
            Trailer::Present(digest) => digest.0.len() as u64 + image.behind(),
            Trailer::Absent | Trailer::Odd { .. } => 0,
        }
}

/// The findings of a file, except those about its digest.
struct ImageFindings {
    findings: Vec<Finding>,
    damaged: bool,
    is_digest_valid: bool,
}

/// Verifies `image`. If it cannot be opened, the error becomes its only finding.
fn verify_image(image: &Image<'_>, progress: &dyn Progress) -> Result<ImageFindings, Interrupted> {
    match snapshot::verify(image, Limits::default(), progress) {
        Ok(mut verification) => {
            let is_digest = |finding: &Finding| finding.code == Code::Digest;
            let is_digest_valid = !verification.findings.iter().any(is_digest);
            let damaged = !Verification::is_sound(&verification);
            verification.findings.retain(|finding| !is_digest(finding));
            Ok(ImageFindings { findings: verification.findings, damaged, is_digest_valid })
        }
        Err(ReadError::Interrupted(interrupted)) => Err(interrupted),
        Err(ReadError::Bolt(error)) => {
            let is_digest_valid = match image.trailer() {
                Trailer::Present(digest) => image.digest() == digest,
                Trailer::Absent | Trailer::Odd { .. } => false,
            };
            let finding = Finding::damage(error.code(), error.place(), error.bbolt_message());
            Ok(ImageFindings { findings: vec![finding], damaged: true, is_digest_valid })
        }
    }
}

/// The reason why [`write_database`] stopped.
enum WriteError {
    Io(io::Error),
    Interrupted(Interrupted),
}

impl From<Interrupted> for WriteError {
    fn from(interrupted: Interrupted) -> Self {
        WriteError::Interrupted(interrupted)
    }
}

impl From<io::Error> for WriteError {
    fn from(error: io::Error) -> Self {
        WriteError::Io(error)
    }
}

/// Writes everything before the trailer. Returns the hasher, which has only seen the bytes if the
/// original has a digest.
fn write_database(
    image: &Image<'_>,
    survey: &Survey<'_>,
    replacements: Replacements<'_>,
    file: &mut Bulk<'_>,
    progress: &dyn Progress,
) -> Result<Sha256Hasher, WriteError> {
    progress.begin("redact", image.database().len() as u64);
    let mut hasher = Sha256Hasher::default();
    let has_digest = matches!(image.trailer(), Trailer::Present(_));
    let mut append = |bytes: &[u8]| {
        if has_digest {
            hasher.add(bytes);
        }
        file.write_all(bytes)
    };

    // One batch is written while the next is rendered.
    let mut segments = survey.segments();
    let (mut current, mut next) = (Vec::new(), Vec::new());
    render_batch(survey, &mut segments, replacements, &mut current);
    while !current.is_empty() {
        progress.go_on()?;
        let render_next = || render_batch(survey, &mut segments, replacements, &mut next);
        parallel::join(|| append(&current), render_next).0?;
        progress.advance(current.len() as u64);
        std::mem::swap(&mut current, &mut next);
    }

    // The rest is less than a page, because the file was truncated.
    let rest = usize::try_from(survey.paged_bytes()).unwrap_or(usize::MAX);
    let rest = image.database().get(rest..).unwrap_or_default();
    let mut blanked = vec![0; rest.len()];
    blank(rest, &mut blanked);
    append(&blanked)?;
    Ok(hasher)
}

/// Writes what follows the database. Returns the copy's `digest` if the original has a correct one.
fn write_trailer(
    image: &Image<'_>,
    digest: Digest,
    is_digest_valid: bool,
    file: &mut Bulk<'_>,
) -> io::Result<Option<Digest>> {
    let digest = match image.trailer() {
        Trailer::Present(_) if is_digest_valid => {
            file.write_all(&digest.0)?;
            Some(digest)
        }
        // Any wrong digest shows the same finding.
        Trailer::Present(_) => {
            file.write_all(&digest.0.map(|byte| !byte))?;
            None
        }
        Trailer::Absent | Trailer::Odd { .. } => None,
    };
    // The content after the digest does not matter.
    io::copy(&mut io::repeat(0).take(image.behind()), file)?;
    Ok(digest)
}
