//! Takes the place of `keys.rs` without the feature `age`: there are no keys, so nothing is
//! encrypted or decrypted.

use std::{
    io::{self, Write},
    sync::Arc,
};

use super::{Error, unpacking::BadBlock};
use crate::input::container::ReadAt;

/// The keys that decrypt files. There are none without the feature `age`.
#[derive(Clone, Debug, Default)]
pub struct Identities {
    pub(crate) files: Vec<std::path::PathBuf>,
}

impl Identities {
    /// Returns the files from which keys were read.
    pub fn files(&self) -> &[std::path::PathBuf] {
        &self.files
    }

    pub(crate) fn without_prompt(&self, _: Option<&Recipients>) -> Self {
        self.clone()
    }

    pub(super) fn decrypt(
        &self,
        _: Arc<dyn ReadAt>,
        _: BadBlock,
    ) -> Result<Arc<dyn ReadAt>, Error> {
        Err(Error::MissingFeature { format: "age encryption", feature: "age" })
    }

    pub(super) fn decrypt_stream(&self, _: impl io::Read) -> Result<io::Empty, Error> {
        Err(Error::MissingFeature { format: "age encryption", feature: "age" })
    }
}

/// The public keys, or the passphrase, for which a file is encrypted. No such value exists without
/// the feature `age`.
#[derive(Clone, Debug)]
pub enum Recipients {}

impl Recipients {
    pub(crate) fn fingerprint(&self) -> String {
        match *self {}
    }

    pub(crate) fn encrypt_with_label<T>(
        &self,
        _: Option<String>,
        _: &mut (dyn Write + Send),
        _: impl FnOnce(&mut (dyn Write + Send)) -> io::Result<T>,
    ) -> io::Result<T> {
        match *self {}
    }

    pub(crate) fn encrypt<T>(
        &self,
        _: &mut (dyn Write + Send),
        _: impl FnOnce(&mut (dyn Write + Send)) -> io::Result<T>,
    ) -> io::Result<T> {
        match *self {}
    }
}
