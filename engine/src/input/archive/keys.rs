//! Encrypts and decrypts files with age.

use std::{
    collections::{BTreeSet, HashSet},
    fmt,
    io::{self, Read, Write},
    path::{Path, PathBuf},
    sync::Arc,
};

use age::{
    DecryptError, Decryptor, Encryptor, IdentityFile,
    armor::ArmoredReader,
    scrypt,
    secrecy::{ExposeSecret as _, SecretString},
};
use age_core::format::{FileKey, Stanza};

use super::{
    Error,
    age_header::{MAX_RECIPIENTS, WholeHeader},
    decrypted::{Decrypted, Keys, header, in_order},
    stream::LABEL_STANZA,
    unpacking::BadBlock,
    work_factor,
};
use crate::{
    base::{edited, finding::joined_with_and},
    input::container::ReadAt,
    keyspace::snapshot::Digest,
};

type Identity = Arc<dyn age::Identity + Send + Sync>;
type Recipient = Arc<dyn age::Recipient + Send + Sync>;

/// The keys that decrypt files.
#[derive(Clone, Default)]
pub struct Identities {
    keys: Vec<Identity>,
    /// The files that hold the keys. No output may replace them.
    pub(crate) files: Vec<PathBuf>,
    passphrase: Option<Arc<dyn Fn() -> io::Result<String> + Send + Sync>>,
}

impl fmt::Debug for Identities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identities").finish_non_exhaustive()
    }
}

impl Identities {
    /// Returns the files from which keys were read.
    pub fn files(&self) -> &[PathBuf] {
        &self.files
    }

    /// Adds the keys in a file that `age-keygen` wrote. With the feature `ssh`, the file may be a
    /// private SSH key without a passphrase. Blank lines, blanks around a line, any line end and a
    /// byte order mark do no harm.
    ///
    /// # Errors
    /// If the file cannot be read or has no such key.
    pub fn add_file(&mut self, path: &Path) -> Result<(), Error> {
        // This matches only capital letters, as `age-keygen` writes them, because
        // `age-secret-key-1.txt` is a likely name for a file.
        if path.to_string_lossy().contains("AGE-SECRET-KEY-") {
            return Err(Error::Key(
                "pass the name of an identity file, not the secret key itself".to_owned(),
            ));
        }

        self.files.push(path.to_path_buf());
        let text = read_key_file(path)?;
        #[cfg(feature = "ssh")]
        {
            let normalised =
                String::from_iter(edited::lines(&text).flat_map(|(_, line)| [line, "\n"]));
            if let Ok(key @ age::ssh::Identity::Unencrypted(_)) =
                age::ssh::Identity::from_buffer(normalised.as_bytes(), None)
            {
                self.keys.push(Arc::new(key));
                return Ok(());
            }
        }

        let parse_identities =
            |line: &str| IdentityFile::from_buffer(line.as_bytes()).ok()?.into_identities().ok();
        let keys = parse_key_lines(&text, parse_identities).map_err(|problem| {
            let or_ssh = if cfg!(feature = "ssh") { ", or a private SSH key without a passphrase" } else { "" };
            Error::Key(format!(
                "{}: {problem}; expected the file that `age-keygen` writes, with keys starting with AGE-SECRET-KEY-{or_ssh}",
                path.display()
            ))
        })?;
        self.keys.extend(keys.into_iter().flatten().map(Arc::from));
        Ok(())
    }

    /// Calls `ask` whenever a file needs a passphrase.
    pub fn ask_passphrase(&mut self, ask: impl Fn() -> io::Result<String> + Send + Sync + 'static) {
        self.passphrase = Some(Arc::new(ask));
    }

    /// Returns the same keys, but never asks the user for a passphrase. It uses that of
    /// `recipients`, if they have one.
    pub(crate) fn without_prompt(&self, recipients: Option<&Recipients>) -> Self {
        let mut identities = Self { passphrase: None, ..self.clone() };
        if let Some(passphrase) = recipients.and_then(|it| it.0.passphrase.clone()) {
            identities.ask_passphrase(move || Ok(passphrase.expose_secret().to_owned()));
        }
        identities
    }

    /// Opens the plaintext of `file`.
    pub(super) fn decrypt(
        &self,
        file: Arc<dyn ReadAt>,
        bad_block: BadBlock,
    ) -> Result<Arc<dyn ReadAt>, Error> {
        let header = header(&file);
        let keys = self.keys_for(&header)?;
        Ok(Arc::new(Decrypted::open(file, header, keys, bad_block)?))
    }

    /// Reads the plaintext of `stream`, which may have armour.
    pub(super) fn decrypt_stream(&self, stream: impl Read) -> Result<impl Read, Error> {
        let header = Decryptor::new_buffered(WholeHeader(ArmoredReader::new(stream)));
        let keys = self.keys_for(&header)?;
        in_order(header, keys)
    }

    /// Returns a passphrase if the `header` demands one, and otherwise the keys.
    fn keys_for<R: Read>(
        &self,
        header: &Result<Decryptor<R>, DecryptError>,
    ) -> Result<Keys, Error> {
        match (header, &self.passphrase) {
            (Err(DecryptError::Io(error)), _)
                if let Some(Error::LongHeader) =
                    error.get_ref().and_then(|it| it.downcast_ref()) =>
            {
                Err(Error::LongHeader)
            }
            (Ok(decryptor), Some(ask)) if decryptor.is_scrypt() => {
                let mut key = scrypt::Identity::new(ask()?.into());
                key.set_max_work_factor(work_factor::HIGHEST);
                Ok((vec![Arc::new(key) as Identity], Error::WrongPassphrase))
            }
            _ if self.keys.is_empty() => Err(Error::NoIdentity),
            _ => Ok((self.keys.clone(), Error::WrongIdentity)),
        }
    }
}

/// The public keys, or the passphrase, for which a file is encrypted.
#[derive(Clone)]
pub struct Recipients(RecipientKeys);

#[derive(Clone)]
struct RecipientKeys {
    /// Each recipient with the text of its public key, which is empty for a passphrase.
    keys: Vec<(String, Recipient)>,
    passphrase: Option<SecretString>,
}

impl fmt::Debug for Recipients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Recipients").finish_non_exhaustive()
    }
}

impl Recipients {
    /// Parses public keys such as `age1…` and `age1tag1…`; with the feature `ssh`, also `ssh-ed25519 …` and
    /// `ssh-rsa …`. Any other word is the path of a file with one public key on each line.
    ///
    /// # Errors
    /// If a word is neither. The error does not repeat it, because it may be a secret key. Also if
    /// only some of the keys are post-quantum, because age cannot encrypt a file for such a set.
    pub fn parse(words: &[String]) -> Result<Self, Error> {
        let recipient = |text: &str| Some((text.to_owned(), parse_public_key(text)?));
        let is_post_quantum =
            |(text, _): &(String, Recipient)| parse_post_quantum_key(text).is_some();
        let (mut keys, mut post_quantum_sources) = (Vec::new(), Vec::new());
        for (number, word) in (1..).zip(words) {
            let (source, new_keys) = match recipient(edited::trimmed(word)) {
                Some(key) => (format!("recipient {number}"), vec![key]),
                None => {
                    require_existing_recipient_file(Path::new(word), number)?;
                    let text = read_key_file(word.as_ref())?;
                    let keys_in_file = parse_key_lines(&text, recipient).map_err(|problem| {
                        Error::Key(format!(
                            "{word}: {problem}; expected one public key (age1…) on each line. \
                             `age-keygen -y FILE` prints the public key of an identity"
                        ))
                    })?;
                    (word.clone(), keys_in_file)
                }
            };
            post_quantum_sources.extend(new_keys.iter().any(is_post_quantum).then_some(source));
            keys.extend(new_keys);
        }

        if !post_quantum_sources.is_empty() && !keys.iter().all(is_post_quantum) {
            return Err(Error::Key(format!(
                "age cannot encrypt a file for both post-quantum keys (age1pq1… or age1tagpq1…) and \
                 other keys. The post-quantum keys come from {}. Pass keys of only one kind",
                joined_with_and(&post_quantum_sources)
            )));
        }
        if keys.len() > MAX_RECIPIENTS {
            return Err(Error::Key(format!(
                "a file can have up to {MAX_RECIPIENTS} recipients, but {} were given",
                keys.len()
            )));
        }
        Ok(Self(RecipientKeys { keys, passphrase: None }))
    }

    /// Encrypts for everyone who knows `passphrase`.
    pub fn passphrase(passphrase: String) -> Self {
        let passphrase = SecretString::from(passphrase);
        let mut recipient = scrypt::Recipient::new(passphrase.clone());
        recipient.set_work_factor(work_factor::USUAL);
        let keys: Vec<(String, Recipient)> = vec![(String::new(), Arc::new(recipient))];
        Self(RecipientKeys { keys, passphrase: Some(passphrase) })
    }

    /// A hash that identifies the set of public keys, in whatever order they were given. It says
    /// nothing about a passphrase.
    pub(crate) fn fingerprint(&self) -> String {
        let keys = BTreeSet::from_iter(self.0.keys.iter().map(|(text, _)| text.as_str()));
        Digest::of(Vec::from_iter(keys).join("\n").as_bytes()).to_string()
    }

    /// Encrypts what `write` writes, and passes it to `out`.
    pub(crate) fn encrypt<T>(
        &self,
        out: &mut (dyn Write + Send),
        write: impl FnOnce(&mut (dyn Write + Send)) -> io::Result<T>,
    ) -> io::Result<T> {
        self.encrypt_with_label(None, out, write)
    }

    /// Like [`Recipients::encrypt`], and puts `label` into the header, where
    /// [`public_label`](super::public_label) reads it without a key. The label must be printable
    /// ASCII without spaces. age allows none beside a passphrase.
    pub(crate) fn encrypt_with_label<T>(
        &self,
        label: Option<String>,
        out: &mut (dyn Write + Send),
        write: impl FnOnce(&mut (dyn Write + Send)) -> io::Result<T>,
    ) -> io::Result<T> {
        let has_passphrase = self.0.keys.iter().any(|(public_key, _)| public_key.is_empty());
        if has_passphrase {
            work_factor::require_memory(work_factor::USUAL)?;
        }

        // Only the first recipient writes the label.
        let mut label = label.filter(|_| !has_passphrase);
        let keys = self.0.keys.iter().map(|(_, key)| Labelled { key, label: label.take() });
        let keys = Vec::from_iter(keys);

        let encryptor = Encryptor::with_recipients(keys.iter().map(|it| it as &dyn age::Recipient));
        let mut out = encryptor.map_err(|error| Error::Key(error.to_string()))?.wrap_output(out)?;
        let written = write(&mut out)?;
        out.finish()?;
        Ok(written)
    }
}

/// A recipient that also writes the label, as a stanza that age ignores. The label cannot be a
/// recipient of its own, because post-quantum keys do not mix with others.
struct Labelled<'k> {
    key: &'k Recipient,
    label: Option<String>,
}

impl age::Recipient for Labelled<'_> {
    fn wrap_file_key(
        &self,
        file_key: &FileKey,
    ) -> Result<(Vec<Stanza>, HashSet<String>), age::EncryptError> {
        let (mut stanzas, constraints) = self.key.wrap_file_key(file_key)?;
        stanzas.extend(self.label.clone().map(|label| Stanza {
            tag: LABEL_STANZA.to_owned(),
            args: vec![label],
            body: Vec::new(),
        }));
        Ok((stanzas, constraints))
    }
}

#[expect(deprecated, reason = "hardware keys and older releases of age are not post-quantum")]
fn parse_public_key(word: &str) -> Option<Recipient> {
    #[cfg(feature = "ssh")]
    if let Ok(key) = word.parse::<age::ssh::Recipient>() {
        return Some(Arc::new(key));
    }
    if let Ok(key) = word.parse::<age::tag::Recipient>() {
        return Some(Arc::new(key));
    }
    if let Ok(key) = word.parse::<age::x25519::Recipient>() {
        return Some(Arc::new(key));
    }
    parse_post_quantum_key(word)
}

fn parse_post_quantum_key(word: &str) -> Option<Recipient> {
    if let Ok(key) = word.parse::<age::tagpq::Recipient>() {
        return Some(Arc::new(key));
    }
    Some(Arc::new(word.parse::<age::pq::Recipient>().ok()?))
}

/// Parses a file with one key on each line. The error names a line by its number, because its text
/// may be a secret.
fn parse_key_lines<K>(text: &str, parse: impl Fn(&str) -> Option<K>) -> Result<Vec<K>, String> {
    let keys = edited::lines(text).map(|(number, line)| {
        parse(line).ok_or_else(|| format!("line {number} is not a valid key"))
    });
    let keys: Vec<K> = keys.collect::<Result<_, _>>()?;
    if keys.is_empty() { Err("the file contains no key".to_owned()) } else { Ok(keys) }
}

/// Fails unless `path` exists. The path may be a secret key that was passed by mistake, so an error
/// only repeats the part of it that is known to exist.
fn require_existing_recipient_file(path: &Path, recipient_number: usize) -> Result<(), Error> {
    let Err(error) = path.metadata() else { return Ok(()) };

    let may_file_exist = Error::fault_of(&error).is_some();
    if may_file_exist {
        let existing_dir = path.ancestors().skip(1).find(|dir| dir.exists());
        let placeholder = format!("<recipient {recipient_number}>");
        let path = existing_dir.unwrap_or(Path::new(".")).join(placeholder);
        return Err(Error::KeyFile { path, error });
    }

    Err(Error::Key(format!(
        "recipient {recipient_number} is neither a public key (age1…) nor a file of public keys; \
         `age-keygen -y FILE` prints the public key of an identity"
    )))
}

/// Reads a file of keys. A system fault gets its own error, because the file may be valid.
fn read_key_file(path: &Path) -> Result<String, Error> {
    match edited::read_text(path) {
        Ok(text) => Ok(text),
        Err(error) if Error::fault_of(&error).is_some() => {
            Err(Error::KeyFile { path: path.to_path_buf(), error })
        }
        Err(error) => Err(Error::Key(format!("{}: {error}", path.display()))),
    }
}
