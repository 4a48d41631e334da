//! Quoting for POSIX shells.

use std::{borrow::Cow, ffi::OsStr, path::Path};

/// Quotes `word` so that it can be pasted into a command line, whatever bytes it contains.
///
/// A word with control or invisible characters is written as octal escapes for `printf`, so that the text on the
/// terminal is what will be pasted.
pub fn quote(word: impl AsRef<OsStr>) -> String {
    let bytes = word.as_ref().as_encoded_bytes();
    let plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_./:=,@%+".contains(byte);
    if !bytes.is_empty() && bytes.iter().all(plain) && !bytes.starts_with(b"=") {
        return String::from_utf8_lossy(bytes).into_owned();
    }
    match std::str::from_utf8(bytes) {
        // A command substitution strips trailing newlines, so such a text is quoted literally.
        Ok(text) if text.chars().all(is_shown) || bytes.ends_with(b"\n") => single(text),
        _ => {
            let inner: String = bytes.iter().map(|byte| printed(*byte)).collect();
            format!("\"$(printf {})\"", single(&inner))
        }
    }
}

/// Returns `path` as a word that no program takes for a flag: with `./` before it if it begins with a dash.
pub fn operand(path: &(impl AsRef<Path> + ?Sized)) -> Cow<'_, OsStr> {
    let path = path.as_ref();
    if path.as_os_str().as_encoded_bytes().starts_with(b"-") {
        Cow::Owned(Path::new(".").join(path).into_os_string())
    } else {
        Cow::Borrowed(path.as_os_str())
    }
}

/// Quotes words and joins them to a command line.
pub fn line<W: AsRef<OsStr>>(words: impl IntoIterator<Item = W>) -> String {
    words.into_iter().map(quote).collect::<Vec<_>>().join(" ")
}

fn single(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Letters, digits and printable ASCII. Excludes control characters and marks that change how the text looks.
fn is_shown(c: char) -> bool {
    matches!(c, ' '..='~') || c.is_alphanumeric()
}

/// Escapes a byte for the format string of `printf`.
fn printed(byte: u8) -> String {
    match byte {
        b'%' => "%%".to_owned(),
        b'\\' => r"\\".to_owned(),
        b' '..=b'~' => char::from(byte).to_string(),
        _ => format!("\\{byte:03o}"),
    }
}

#[cfg(test)]
mod tests {
    use std::{ffi::OsString, os::unix::ffi::OsStringExt as _, process::Command};

    use super::*;

    #[test]
    fn a_shell_reads_every_word_back() {
        let words: [&[u8]; 16] = [
            b"plain-1.db",
            b"",
            b"two words",
            b"it's",
            b"\"$HOME\" `id` \\ !",
            b"a\nb",
            b"a\n",
            b"\n",
            b"tab\there",
            b"100%\x01 'of' \\n",
            b"\xff\xfe not text",
            "日本 naïve".as_bytes(),
            "gpj.\u{202e}exe".as_bytes(),
            b"-n",
            b"=ls",
            b"~root *?[a]{b,c};&|<>()#",
        ];
        for word in words {
            let quoted = quote(OsString::from_vec(word.to_vec()));
            let ran = Command::new("sh").arg("-c").arg(format!("printf %s {quoted}")).output();
            // A leading dash needs no quotes.
            assert_eq!(ran.unwrap().stdout, word, "{quoted}");
            let shown = quoted.chars().all(is_shown) || word.ends_with(b"\n");
            assert!(shown, "{quoted:?}");
        }
        assert_eq!(line(["etcd", "--name", "n 1"]), "etcd --name 'n 1'");
    }

    #[test]
    fn a_path_is_never_taken_for_a_flag() {
        for (path, word) in [("-a/b/", "./-a/b/"), ("-", "./-"), ("a-b", "a-b"), ("/-a", "/-a")] {
            assert_eq!(&*operand(path), word);
        }
    }
}
