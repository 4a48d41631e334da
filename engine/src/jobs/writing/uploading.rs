//! Sends the output of a job that can only write a file to an object store.

use std::{
    fs::File,
    io::{self, Read as _},
    path::Path,
};

use super::{Output, Planned, report_remains, require_plain_name};
use crate::{
    base::progress::Progress,
    base::staging::{IoError, Stage},
    error::{Cause, Error, Hint},
    input::archive::{Stores, Unpacking, is_encrypted},
    jobs::reading::input::archive_error_at,
};

/// How many bytes are sent between two checks for an interruption.
const CHUNK_BYTES: u64 = 4 << 20;

/// If `out` is a URL, checks that it can name a new object, and returns the object stores. Returns
/// `None` for a local path.
///
/// # Errors
/// If the object exists, or its store cannot be reached.
pub(crate) fn check_new_object<'u>(
    out: &Path,
    unpacking: &'u Unpacking,
) -> Result<Option<&'u dyn Stores>, Error> {
    let Some(stores) = unpacking.stores_for(out).map_err(archive_error_at(out))? else {
        return Ok(None);
    };
    if out.as_os_str().as_encoded_bytes().ends_with(b"/") {
        return Err(Error::new(Cause::Option(
            "this URL is only a prefix: append an object name".into(),
        ))
        .at(out));
    }
    if unless_denied(stores.find(out)).map_err(archive_error_at(out))?.is_some() {
        let message =
            "the object already exists, and objects are never replaced: choose another name";
        return Err(Error::new(Cause::Option(message.into())).at(out));
    }
    Ok(Some(stores))
}

/// Treats a lookup that the store denied as one that found nothing. The credentials may only allow
/// writing, and the upload checks again.
pub(crate) fn unless_denied<T: Default>(found: io::Result<T>) -> io::Result<T> {
    found.or_else(|error| match error.kind() {
        io::ErrorKind::PermissionDenied => Ok(T::default()),
        _ => Err(error),
    })
}

/// Fails unless the decrypted data of an input may pass through a temporary file on its way to the
/// object `out`.
pub(crate) fn require_plaintext_staging(out: &Path, unpacking: &Unpacking) -> Result<(), Error> {
    // The job may not have opened the input yet.
    unpacking.temp_file_policy.note_decryption();
    unpacking.temp_file_policy.require_disk().map_err(|_| {
        let message = "output for an object store always passes through an unencrypted temporary file. Write the output to a file in a trusted location instead, then upload that file with the convert command";
        Error::new(Cause::Option(message.into())).at(out).hint(Hint::AllowPlaintext)
    })
}

/// Calls `write` with `out`. If that is a URL, `write` gets a temporary file instead, which is then
/// uploaded. `write` reads `input`. `output_fields` returns the parts of the answer that name the
/// output, so that the URL can replace the temporary path.
pub(crate) fn write_file_or_object<T>(
    (input, out): (&Path, &Path),
    unpacking: &Unpacking,
    progress: &dyn Progress,
    write: impl FnOnce(&Path) -> Result<T, Error>,
    output_fields: impl FnOnce(&mut T) -> (&mut Output, Option<&mut Planned>),
) -> Result<T, Error> {
    require_plain_name(out)?;
    let Some(stores) = check_new_object(out, unpacking)? else { return write(out) };
    let is_input_encrypted =
        || unpacking.read_first_bytes(input, 64, progress).is_some_and(|head| is_encrypted(&head));
    if unpacking.has_plaintext() || is_input_encrypted() {
        require_plaintext_staging(out, unpacking)?;
    }

    let name = std::env::temp_dir().join("etcdsnap-upload");
    report_remains(&name, progress);
    let directory = Stage::directory(&name)?;
    let path = directory.path().join("output");
    let mut answer = write(&path)?;
    let (output, planned) = output_fields(&mut answer);
    if !output.dry_run {
        let file = File::open(&path).map_err(IoError::at("open", &path))?;
        upload(&file, stores, out, progress).map_err(archive_error_at(out))?;
    }

    (output.path, output.file) = (out.to_path_buf(), None);
    for (path, _) in planned.into_iter().flat_map(|planned| &mut planned.files) {
        out.clone_into(path);
    }
    Ok(answer)
}

fn upload(file: &File, stores: &dyn Stores, out: &Path, progress: &dyn Progress) -> io::Result<()> {
    progress.begin("write", file.metadata()?.len());
    let mut upload = stores.create(out)?;
    loop {
        progress.go_on().map_err(io::Error::other)?;
        match io::copy(&mut file.take(CHUNK_BYTES), &mut upload)? {
            0 => return upload.finish(),
            bytes => progress.advance(bytes),
        }
    }
}
