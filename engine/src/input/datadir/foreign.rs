//! Recognises files that are not etcd databases: files given by mistake, or that must be unpacked
//! first.

use std::path::Path;

use base64::{Engine as _, engine::general_purpose::STANDARD};

use crate::{
    base::{
        raw::{Raw, is_zeroed},
        shell,
        text::cut_between_words,
    },
    formats::{magic::Magic, snapfile, wal},
};

/// The length of the header of a bbolt page.
const PAGE_HEADER_LEN: usize = 16;

/// Describes a file that is not a database.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Foreign {
    /// What it is, as a phrase that follows "is".
    pub name: &'static str,
    /// What the user should do with it.
    pub advice: Advice,
    /// The first words, if it is a text file.
    pub says: Option<String>,
    class: Class,
}

/// What a file that is not a database means to the engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Class {
    Empty,
    WalSegment,
    /// The engine unpacks or decrypts it, if it has all its features.
    Supported,
    /// It has or had the data of a cluster, but no command turns it into a snapshot.
    UnusableData,
    Other,
}

/// Says what the user should do with a file that is not a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Advice {
    /// Unpack it with this command. `FILE` is replaced by its path. Most programs only accept a
    /// file without their suffix if they read it from standard input.
    Unpack(&'static str),
    /// Decrypt it with this command.
    Decrypt(&'static str),
    /// It is part of a member, so name the data dir instead.
    NameDataDir,
    /// Follow this advice, in which `FILE` stands for the path.
    Other(&'static str),
}

impl Foreign {
    fn new(name: &'static str, advice: Advice) -> Self {
        Self { name, advice, says: None, class: Class::Other }
    }

    fn of_class(class: Class, name: &'static str, advice: Advice) -> Self {
        Self { class, ..Self::new(name, advice) }
    }

    /// Returns whether the file is a WAL segment.
    pub fn is_segment(&self) -> bool {
        self.class == Class::WalSegment
    }

    /// Whether the engine opens files of this kind, if it has all its features.
    pub(crate) fn is_supported_format(&self) -> bool {
        self.class == Class::Supported
    }

    /// Describes the file in a phrase, which quotes its first words if it is a text file.
    pub(crate) fn in_words(&self) -> String {
        let says = self.says.as_ref().map(|says| format!(", which says {says:?}"));
        let name = if self.class == Class::Empty { "nothing (0 bytes)" } else { self.name };
        format!("{name}{}", says.unwrap_or_default())
    }

    /// Whether the user may have meant this file. Other files may simply be next to a backup.
    pub(super) fn is_candidate(&self) -> bool {
        self.class == Class::UnusableData || !matches!(self.advice, Advice::Other(_))
    }

    /// Returns a sentence that describes the file at `path` and says what to do with it. `data_dir`
    /// is the data dir that contains it.
    pub fn sentence(&self, path: &Path, data_dir: Option<&Path>) -> String {
        let quoted_path = shell::quote(shell::operand(path));
        let command = |verb: &str, command: &str| {
            format!("{verb} it first with `{}`", command.replace("FILE", &quoted_path))
        };
        let advice = match (self.advice, data_dir) {
            (Advice::Unpack(unpack), _) => command("unpack", unpack),
            (Advice::Decrypt(decrypt), _) => command("decrypt", decrypt),
            (Advice::NameDataDir, Some(data_dir)) => {
                format!("pass the data dir instead: {}", data_dir.display())
            }
            (Advice::NameDataDir, None) => {
                "pass the data dir instead (the directory containing member/snap and member/wal)"
                    .to_owned()
            }
            (Advice::Other(words), _) => words.replace("FILE", &quoted_path),
        };
        let says = self.says.as_ref().map(|says| format!("; it says {says:?}")).unwrap_or_default();
        let path = path.display();
        format!("{path} is {}, not an etcd database: {advice}{says}", self.name)
    }
}

/// Recognises a file that is not a database by its content. `bytes` is the whole file or its
/// beginning. Returns `None` if the format is unknown.
pub fn foreign(bytes: &[u8]) -> Option<Foreign> {
    if bytes.is_empty() {
        return Some(Foreign::of_class(
            Class::Empty,
            "empty (0 bytes)",
            Advice::Other(EMPTY_ADVICE),
        ));
    }
    recognise_packed(bytes)
        .or_else(|| recognise_raft_file(bytes))
        .or_else(|| recognise_text(bytes))
        .or_else(|| recognise_transfer_damage(bytes))
        .or_else(|| {
            let blank = is_blank(bytes);
            blank.then_some(Foreign::new("nothing but zeros", Advice::Other(ZEROS_ADVICE)))
        })
}

const EMPTY_ADVICE: &str = "the copy or download stopped before writing any data, so look for another copy (`etcdctl snapshot save` writes to NAME.part and renames the file only on completion)";
const ZEROS_ADVICE: &str =
    "disk space was allocated, but the data was lost or never written; look for another copy";
const SQLITE_ADVICE: &str = "k3s keeps its data in SQLite (kine) unless it runs etcd. Copy the database with `sqlite3 FILE '.backup OUT'`, or with `.recover` if it is damaged";
const ERROR_PAGE_ADVICE: &str =
    "a server returned this response instead of the requested file; retry the download";
const RECODED_ADVICE: &str = "PowerShell's `>` or `|` re-encoded the file as text, which cannot be undone; copy the original again with `kubectl cp`, `scp` or `cmd /c`";
const SPLIT_PART_ADVICE: &str = "put all parts in one directory with their original `split` names, or concatenate them in order with `cat`";
const UNPACK_ZLIB_COMMAND: &str = "python3 -c 'import sys,zlib; sys.stdout.buffer.write(zlib.decompress(sys.stdin.buffer.read()))' < FILE > OUT";

/// Recognises compressed and encrypted files, archives, and SQLite databases.
fn recognise_packed(bytes: &[u8]) -> Option<Foreign> {
    use Advice::{Decrypt, Other, Unpack};
    if let Some(magic) = Magic::of(bytes) {
        let (class, name, advice) = match magic {
            Magic::Gzip => (Class::Supported, "gzip-compressed", Unpack("gunzip < FILE > OUT")),
            Magic::Zip => (Class::Supported, "a zip file", Unpack("unzip FILE")),
            Magic::Zstd => (Class::Supported, "zstd-compressed", Unpack("zstd -d < FILE > OUT")),
            Magic::Xz => (Class::Supported, "xz-compressed", Unpack("xz -d < FILE > OUT")),
            Magic::Bzip2 => (Class::Supported, "bzip2-compressed", Unpack("bzip2 -d < FILE > OUT")),
            Magic::Lz4 => (Class::Other, "lz4-compressed", Unpack("lz4 -d < FILE > OUT")),
            Magic::SevenZip => (Class::Other, "a 7z file", Unpack("7z x FILE")),
            Magic::Age => {
                (Class::Supported, "age-encrypted", Decrypt("age --decrypt -i KEY -o OUT FILE"))
            }
            Magic::OpenSsl => (
                Class::Other,
                "OpenSSL-encrypted",
                Decrypt("openssl enc -d -CIPHER -pbkdf2 -in FILE -out OUT"),
            ),
            Magic::Sqlite => (Class::UnusableData, "an SQLite database", Other(SQLITE_ADVICE)),
            Magic::Luks => (
                Class::Other,
                "a LUKS-encrypted volume",
                Other("unlock the volume with `cryptsetup open` and mount it"),
            ),
        };
        return Some(Foreign::of_class(class, name, advice));
    }
    if is_tar(bytes) {
        return Some(Foreign::of_class(Class::Supported, "a tar file", Unpack("tar -xf FILE")));
    }
    if let Some(name) = recognise_open_pgp(bytes) {
        return Some(Foreign::new(name, Decrypt("gpg --output OUT --decrypt FILE")));
    }

    // A zlib header names a window of 32 KiB and one of four levels, and its check bits make the
    // two bytes a multiple of 31. The first deflate block must not have the reserved type 3.
    let is_zlib = matches!(bytes, [0x78, 0x01 | 0x5e | 0x9c | 0xda, block, ..] if block & 6 != 6);
    is_zlib.then_some(Foreign::of_class(
        Class::Supported,
        "zlib-compressed",
        Unpack(UNPACK_ZLIB_COMMAND),
    ))
}

/// Returns whether `bytes` begins with a tar header. A tar file that contains a database can be
/// mistaken for a damaged database, because the first page in it can lie where a second meta page
/// is expected.
pub(crate) fn is_tar(bytes: &[u8]) -> bool {
    const HEADER_LEN: usize = 512;
    const CHECKSUM_FIELD: std::ops::Range<usize> = 148..156;
    let Some(header) = bytes.get(..HEADER_LEN) else { return false };
    let stored_sum = header.get(CHECKSUM_FIELD).and_then(|field| {
        let digits = str::from_utf8(field).ok()?.trim_matches(['\0', ' ']);
        u32::from_str_radix(digits, 8).ok()
    });

    // The checksum is the sum of all bytes, with spaces in its own place.
    let blank_checksum =
        |(offset, byte): (usize, &u8)| if CHECKSUM_FIELD.contains(&offset) { b' ' } else { *byte };
    let sum = header.iter().enumerate().map(blank_checksum).map(u32::from).sum::<u32>();
    stored_sum == Some(sum)
}

/// Recognises a binary OpenPGP message by its first packet (RFC 9580).
fn recognise_open_pgp(bytes: &[u8]) -> Option<&'static str> {
    const PUBLIC_KEY_SESSION_KEY: u8 = 1;
    const SYMMETRIC_SESSION_KEY: u8 = 3;
    const ONE_PASS_SIGNATURE: u8 = 4;
    const COMPRESSED_DATA: u8 = 8;

    let first_byte = *bytes.first()?;
    let (tag, length_bytes) = match first_byte {
        // In the current format, the second byte says how long the length field is.
        0xc0.. => {
            let length_bytes = match *bytes.get(1)? {
                192..=223 => 2,
                255 => 5,
                _ => 1,
            };
            (first_byte & 0x3f, length_bytes)
        }
        // In the legacy format, the lowest two bits say that.
        0x80.. => {
            let length_bytes = match first_byte & 3 {
                0 => 1,
                1 => 2,
                2 => 4,
                _ => 0,
            };
            (first_byte >> 2 & 0xf, length_bytes)
        }
        _ => return None,
    };

    let body = bytes.get(1 + length_bytes..)?;
    match (tag, body) {
        // A session key, for a recipient or a passphrase, must have a known version and algorithm.
        (PUBLIC_KEY_SESSION_KEY, [3, _, _, _, _, _, _, _, _, 1..=3 | 16 | 18 | 25 | 26, ..])
        | (SYMMETRIC_SESSION_KEY, [4..=6, 1..=13, ..]) => Some("GPG-encrypted"),
        // Compressed data begins with its algorithm, and a signed message with a version and a
        // type.
        (COMPRESSED_DATA, [0..=3, ..]) | (ONE_PASS_SIGNATURE, [3, 0 | 1, ..]) => {
            Some("a GPG message")
        }
        _ => None,
    }
}

/// Recognises a backup that a transfer has converted to text, and a later part of a split file.
fn recognise_transfer_damage(bytes: &[u8]) -> Option<Foreign> {
    // A conversion to text turns the first two bytes of bbolt's magic number, which follows the
    // page header, into replacement characters, letters or question marks.
    let magic = bytes.trim_prefix("\u{feff}".as_bytes()).get(PAGE_HEADER_LEN..).unwrap_or_default();
    let is_recoded = ["\u{fffd}\u{fffd}\u{c}", "\u{ed}\u{da}\u{c}", "??\u{c}"]
        .iter()
        .any(|recoded| magic.starts_with(recoded.as_bytes()));

    let (class, name, advice) = match bytes {
        [0xff, 0xfe, ..] => (Class::UnusableData, "UTF-16 text", RECODED_ADVICE),
        _ if is_recoded => {
            (Class::UnusableData, "a snapshot that was converted to text", RECODED_ADVICE)
        }
        _ if is_later_part(bytes) => {
            (Class::Other, "a later part of a split file", SPLIT_PART_ADVICE)
        }
        _ => return None,
    };
    Some(Foreign::of_class(class, name, Advice::Other(advice)))
}

/// Returns whether `bytes` lacks the beginning of a db. That shows in the first leaf page with
/// etcd's records, whose page id then belongs to a larger offset than the one it has.
fn is_later_part(bytes: &[u8]) -> bool {
    const HEAD_BYTES: usize = 1 << 20;
    const USUAL_PAGE_SIZE: u64 = 4096;
    const LEAF_FLAGS: [u8; 2] = [2, 0];
    const FLAGS_OFFSET: usize = 8;
    const COUNT_OFFSET: usize = 10;
    const ELEMENT_LEN: u32 = 16;

    let head = bytes.get(..HEAD_BYTES).unwrap_or(bytes);
    let is_displaced_leaf = |flags_offset: usize| {
        let start = flags_offset.checked_sub(FLAGS_OFFSET)?;
        let page = Raw::new(head.get(start..)?);
        let (id, count) = (page.u64_le(0)?, u32::from(page.u16_le(COUNT_OFFSET)?));
        // The flags, key offset and key length of the first element must show that it is no bucket,
        // that its key follows the element table, and that this key is a revision.
        let element = (page.u32_le(16)?, page.u32_le(20)?, page.u32_le(24)?);
        let is_leaf = count > 0
            && matches!(element, (0, key_offset, 17 | 18) if key_offset == ELEMENT_LEN * count);
        (is_leaf && id < 1 << 32).then(|| id * USUAL_PAGE_SIZE > start as u64)
    };
    memchr::memmem::find_iter(head, &LEAF_FLAGS).find_map(is_displaced_leaf) == Some(true)
}

/// Recognises a WAL segment or a snapfile.
fn recognise_raft_file(bytes: &[u8]) -> Option<Foreign> {
    /// Snapfiles are smaller than this. A file must be read completely to recognise one.
    const MAX_SNAPFILE_BYTES: usize = 64 << 20;

    let first_record = wal::records(bytes).next();
    if first_record.is_some_and(|record| record.is_ok_and(|record| record.kind == wal::Kind::CRC)) {
        return Some(Foreign::of_class(Class::WalSegment, "a WAL segment", Advice::NameDataDir));
    }
    if bytes.len() <= MAX_SNAPFILE_BYTES && snapfile::decode(bytes).is_ok() {
        return Some(Foreign::new(
            "a raft snapshot (a .snap file without v3 keys)",
            Advice::NameDataDir,
        ));
    }
    None
}

/// Recognises text files, such as ASCII-armoured or encoded files, and the error pages that a
/// server sends instead of a file.
fn recognise_text(bytes: &[u8]) -> Option<Foreign> {
    use Advice::{Decrypt, Other, Unpack};
    const HEAD_BYTES: usize = 4096;
    let head = bytes.get(..HEAD_BYTES).unwrap_or(bytes);
    let head = match std::str::from_utf8(head) {
        Ok(text) => text,
        // The last character may be cut off.
        Err(error) if error.error_len().is_none() => {
            std::str::from_utf8(head.get(..error.valid_up_to())?).ok()?
        }
        Err(_) => return None,
    };
    let head = head.trim_start_matches('\u{feff}').trim_start();
    if head.is_empty() || head.contains(|c: char| c.is_control() && !c.is_whitespace()) {
        return None;
    }

    let has_prefix = |prefix: &str| {
        head.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
    };
    let (name, advice) = match () {
        () if has_prefix("-----BEGIN AGE ENCRYPTED FILE-----") => {
            let advice = Decrypt("age --decrypt -i KEY -o OUT FILE");
            return Some(Foreign::of_class(Class::Supported, "age-encrypted", advice));
        }
        () if has_prefix("-----BEGIN PGP MESSAGE-----") => {
            ("GPG-encrypted", Decrypt("gpg --output OUT --decrypt FILE"))
        }
        () if has_prefix("-----BEGIN ") => (
            "a PEM file",
            Other("the file contains a key, a certificate or other cryptographic data"),
        ),
        () if has_prefix("<!doctype html") || has_prefix("<html") => {
            ("an HTML page", Other(ERROR_PAGE_ADVICE))
        }
        () if has_prefix("<?xml") || has_prefix("<error") => {
            ("an XML document", Other(ERROR_PAGE_ADVICE))
        }
        () if has_prefix("version https://git-lfs") => {
            ("a Git LFS pointer", Other("`git lfs pull` fetches the file"))
        }
        () if is_encoded(head, |byte| byte.is_ascii_hexdigit()) => {
            ("hexadecimal text", Unpack("xxd -r -p FILE OUT"))
        }
        () if is_encoded(head, |byte| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte))
            && starts_with_base64(head) =>
        {
            ("base64 text", Unpack("base64 -d FILE > OUT"))
        }
        () if has_prefix("{") || has_prefix("[") => {
            ("JSON text", Other("the file was not created by `etcdctl snapshot save`"))
        }
        () => ("a text file", Other("the file was not created by `etcdctl snapshot save`")),
    };

    let is_encoded_data = matches!(advice, Unpack(_) | Decrypt(_));
    let says = (!is_encoded_data).then(|| first_words(head));
    Some(Foreign { says, ..Foreign::new(name, advice) })
}

/// Returns whether all bytes of `head` except line breaks are in the alphabet of an encoding. A
/// short text does not count.
fn is_encoded(head: &str, is_in_alphabet: impl Fn(u8) -> bool) -> bool {
    const MIN_LEN: usize = 64;
    let mut bytes = head.bytes().filter(|byte| !matches!(byte, b'\r' | b'\n'));
    head.len() >= MIN_LEN && bytes.all(is_in_alphabet)
}

/// Whether the first characters are valid base64.
fn starts_with_base64(head: &str) -> bool {
    const SAMPLE_LEN: usize = 64;
    let sample: Vec<u8> =
        head.bytes().filter(|byte| !byte.is_ascii_whitespace()).take(SAMPLE_LEN).collect();
    STANDARD.decode(sample).is_ok()
}

/// Returns the first words of a text, to be quoted in a message. For an error page, these are its
/// title or its error code.
fn first_words(head: &str) -> String {
    const MAX_CHARS: usize = 80;
    let element_text = |tag: &str| {
        let lower = head.to_ascii_lowercase();
        let start = lower.find(&format!("<{tag}>"))? + tag.len() + 2;
        let len = lower.get(start..)?.find('<')?;
        head.get(start..start + len)
    };

    // For a key, show only the first line, which is not secret.
    let plain_text =
        if head.starts_with("-----") { head.lines().next().unwrap_or(head) } else { head };
    let excerpt = element_text("title").or_else(|| element_text("code")).unwrap_or(plain_text);
    let words: Vec<&str> = excerpt.split_whitespace().collect();
    let excerpt = words.join(" ");

    match excerpt.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => {
            format!(
                "{}…",
                excerpt.get(..cut_between_words(excerpt.as_bytes(), end)).unwrap_or_default()
            )
        }
        None => excerpt,
    }
}

/// Whether `bytes` contains only zeros. For long files, only the first 64 MiB and the last MiB are
/// checked.
pub fn is_blank(bytes: &[u8]) -> bool {
    const HEAD_BYTES: usize = 64 << 20;
    const TAIL_BYTES: usize = 1 << 20;
    let head = bytes.get(..HEAD_BYTES).unwrap_or(bytes);
    let tail = bytes
        .len()
        .checked_sub(TAIL_BYTES)
        .and_then(|start| bytes.get(start..))
        .unwrap_or_default();
    is_zeroed(head) && is_zeroed(tail)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(bytes: &[u8]) -> Option<&'static str> {
        foreign(bytes).map(|found| found.name)
    }

    fn said(bytes: &[u8]) -> String {
        foreign(bytes).unwrap().sentence(Path::new("x.db"), None)
    }

    #[test]
    fn files_are_known_by_their_first_bytes() {
        // As written by gpg, openssl, zlib and sqlite3.
        let cases: [(&[u8], &str); 14] = [
            (b"\x8c\x0d\x04\x09\x03\x02\x9a\x1d", "GPG-encrypted"),
            (b"\x85\x01\x8c\x03\x21\x8e\x45\x53\x25\x0b\x66\xd9\x01\x0b", "GPG-encrypted"),
            (b"\xc1\xc0\x4c\x03\x21\x8e\x45\x53\x25\x0b\x66\xd9\x01\x0b", "GPG-encrypted"),
            (b"\xa3\x01\xed\x98\x7b\x4c", "a GPG message"),
            (b"-----BEGIN PGP MESSAGE-----\n\njA0E", "GPG-encrypted"),
            (b"-----BEGIN AGE ENCRYPTED FILE-----\nYWdl", "age-encrypted"),
            (b"age-encryption.org/v1\n", "age-encrypted"),
            (b"Salted__\x18m\x07\xb0\xae\xe8v\xf0", "OpenSSL-encrypted"),
            (b"\x78\x9c\xed\x9b\x4f\x68", "zlib-compressed"),
            (b"\x78\x01\xed\x9a\x4f\x68", "zlib-compressed"),
            (b"SQLite format 3\0\x10\0", "an SQLite database"),
            (b"\x1f\x8b\x08\0", "gzip-compressed"),
            (b"", "empty (0 bytes)"),
            (&[0; 4096], "nothing but zeros"),
        ];
        for (bytes, expected) in cases {
            assert_eq!(name(bytes), Some(expected), "{}", bytes.escape_ascii());
        }
        assert_eq!(name(b"\x78\x9d\xed\x9b"), None);
        assert_eq!(name(b"\x00\x01\x02\x03\x04\x05\x06\x07\xfe\xff"), None);
    }

    #[test]
    fn a_command_can_be_pasted_whatever_the_path_is() {
        let said = foreign(b"\x1f\x8b\x08\0").unwrap().sentence(Path::new("it's $(x).gz"), None);
        assert!(
            said.ends_with(r"unpack it first with `gunzip < 'it'\''s $(x).gz' > OUT`"),
            "{said}"
        );
    }

    #[test]
    fn a_text_is_quoted_as_far_as_it_helps() {
        let html = b"<!DOCTYPE html>\n<html><head><title>404 Not\n Found</title></head>";
        assert_eq!(name(html), Some("an HTML page"));
        assert!(
            said(html).ends_with("retry the download; it says \"404 Not Found\""),
            "{}",
            said(html)
        );
        let xml =
            b"\xef\xbb\xbf<?xml version=\"1.0\"?><Error><Code>NoSuchKey</Code><Message>m</Message>";
        assert!(said(xml).contains("an XML document"), "{}", said(xml));
        assert!(said(xml).ends_with("it says \"NoSuchKey\""), "{}", said(xml));
        assert_eq!(name(b"{\"error\":\"denied\"}"), Some("JSON text"));
        assert!(said("Fehler: Zugriff verweigert ä".as_bytes()).contains("Zugriff verweigert ä"));
        let key = b"-----BEGIN RSA PRIVATE KEY-----\nMIIEsecret";
        assert_eq!(name(key), Some("a PEM file"));
        assert!(!said(key).contains("secret"), "{}", said(key));
        let long = "word ".repeat(1000);
        assert!(said(long.as_bytes()).len() < 300);
        // The part that is read ends in the middle of a character.
        assert_eq!(name("ä".repeat(4000).as_bytes()), Some("a text file"));
        assert_eq!(name(&[&b"x"[..], "ä".repeat(4000).as_bytes()].concat()), Some("a text file"));
        assert_eq!(name(b"a bell \x07 is no text"), None);
    }

    #[test]
    fn encoded_text_is_told_from_words() {
        let database =
            [&[0_u8; 8][..], &[4, 0, 0, 0, 0, 0, 0, 0], b"\xed\xda\x0c\xed", &[2; 40]].concat();
        let base64 = STANDARD.encode(&database);
        assert_eq!(name(base64.as_bytes()), Some("base64 text"));
        let lines: Vec<&str> = [&base64[..40], &base64[40..]].to_vec();
        assert_eq!(name(lines.join("\r\n").as_bytes()), Some("base64 text"));
        assert!(said(base64.as_bytes()).contains("unpack it first with `base64 -d x.db > OUT`"));
        let hex: String = database.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(name(hex.as_bytes()), Some("hexadecimal text"));
        assert_eq!(name(b"short"), Some("a text file"));
        assert_eq!(
            name("a sentence of several words is no base64, however long it may be".as_bytes()),
            Some("a text file")
        );
    }

    #[test]
    fn a_members_other_files_name_its_data_dir() {
        let (segment, _) = wal::Encoder::new(7).finish();
        let padded = [&segment[..], &[0; 4096]].concat();
        for segment in [segment, padded] {
            assert_eq!(name(&segment), Some("a WAL segment"));
        }
        let snapfile = include_bytes!("../../../tests/it/golden/restored-three-3.6.snap");
        let found = foreign(snapfile).unwrap();
        assert_eq!(found.name, "a raft snapshot (a .snap file without v3 keys)");
        let said = found.sentence(Path::new("a.snap"), Some(Path::new("/var/lib/etcd")));
        assert!(said.ends_with("pass the data dir instead: /var/lib/etcd"), "{said}");
    }
}
