//! Quoting for POSIX shells.

use std::{borrow::Cow, ffi::OsStr, path::Path};

use crate::base::text::is_hidden;

/// Expands to a newline: by default, `IFS` holds a space, a tab and a newline. dash does not know
/// `$'\n'`.
const NEWLINE: &str = "${IFS#??}";
/// Makes the shell refuse the command. It would otherwise drop a NUL byte, and pass another word.
const NUL_ERROR: &str = "${NUL?cannot be part of an argument}";

/// Quotes `word` so that it can be pasted into a command line, whatever bytes it contains.
///
/// A word with control or invisible characters is written as octal escapes for `printf`, so that
/// the text on the terminal is what will be pasted. No argument can contain a NUL byte, so a shell
/// refuses a command with such a word.
pub fn quote(word: impl AsRef<OsStr>) -> String {
    let bytes = word.as_ref().as_encoded_bytes();
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_./:=,@%+".contains(byte);
    if !bytes.is_empty() && bytes.iter().all(is_plain) && !bytes.starts_with(b"=") {
        return String::from_utf8_lossy(bytes).into_owned();
    }
    match std::str::from_utf8(bytes) {
        Ok(text) if text.chars().all(is_printable) => format!("'{}'", text.replace('\'', r"'\''")),
        _ => printf_substitution(bytes),
    }
}

/// Writes `bytes` as a command substitution with `printf`.
fn printf_substitution(bytes: &[u8]) -> String {
    // A command substitution strips the newlines at its end, so those are added after it.
    let newlines = bytes.iter().rev().take_while(|byte| **byte == b'\n').count();
    let mut format: String =
        bytes.iter().take(bytes.len() - newlines).map(escape_for_printf).collect();
    if format.starts_with('-') {
        // `printf` would take the format for an option.
        format.replace_range(..1, r"\055");
    }
    let nul_error = if bytes.contains(&0) { NUL_ERROR } else { "" };
    format!("\"$(printf '{format}'){}{nul_error}\"", NEWLINE.repeat(newlines))
}

/// Returns `path` as a word that no program takes for a flag: with `./` before it if it begins with
/// a dash.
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

/// Whether `c` is a letter, a digit or printable ASCII. This excludes control characters, and marks
/// that change how the text looks.
fn is_printable(c: char) -> bool {
    matches!(c, ' '..='~') || (c.is_alphanumeric() && !is_hidden(c))
}

/// Escapes a byte for the format string of `printf`. The result has no quotes, and no `!` that bash
/// could expand.
fn escape_for_printf(byte: &u8) -> String {
    match byte {
        b'%' => "%%".to_owned(),
        b'\\' => r"\\".to_owned(),
        b' '..=b'~' if !b"'\"!".contains(byte) => char::from(*byte).to_string(),
        _ => format!("\\{byte:03o}"),
    }
}

#[cfg(test)]
mod tests {
    use std::{
        ffi::OsString,
        os::unix::ffi::OsStringExt as _,
        process::{Command, Output},
    };

    use super::*;
    use crate::base::text::visible;

    fn typed(shell: &str, quoted: &str) -> Output {
        Command::new(shell).arg("-c").arg(format!("printf %s {quoted}")).output().unwrap()
    }

    #[test]
    fn a_shell_refuses_a_word_with_a_nul_byte() {
        for shell in ["sh", "bash"] {
            let ran = typed(shell, &quote("a\0b"));
            assert!(!ran.status.success() && ran.stdout.is_empty(), "{ran:?}");
        }
    }

    #[test]
    fn a_shell_reads_every_word_back() {
        let words: [&[u8]; 23] = [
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
            b"-v\x1b",
            b"--\xff",
            b"clear\x1b[2J\n",
            b"\xff\n\n",
            b"\x7f'it' \"is\" !1 \\",
            "\u{9b}2J".as_bytes(),
            "a\u{3164}b".as_bytes(),
            b"=ls",
            b"~root *?[a]{b,c};&|<>()#",
        ];
        for word in words {
            let quoted = quote(OsString::from_vec(word.to_vec()));
            for shell in ["sh", "bash"] {
                // A leading dash needs no quotes.
                assert_eq!(typed(shell, &quoted).stdout, word, "{shell}: {quoted}");
            }
            assert_eq!(visible(quoted.as_bytes()), quoted);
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
