//! One line of a log, prepared to be searched for hundreds of wordings.

/// A line without the differences that quoting and pasting make.
pub struct Line {
    /// The line in lower case, with single spaces, plain quotes and no backslashes.
    pub text: String,
}

impl Line {
    pub fn new(bytes: &[u8]) -> Self {
        let mut text = String::from_utf8(bytes.to_vec())
            .unwrap_or_else(|_| String::from_utf8_lossy(bytes).into_owned());
        if text.contains("\\u0027") {
            text = text.replace("\\u0027", "'");
        }
        if !text.is_ascii() {
            text = text.replace(['‘', '’'], "'").replace(['“', '”'], "\"");
            text = text.replace(char::is_whitespace, " ");
        }
        text.make_ascii_lowercase();

        let (mut bytes, mut len, mut previous) = (text.into_bytes(), 0, b' ');
        for index in 0..bytes.len() {
            let byte = if matches!(bytes[index], b'\t'..=b'\r') { b' ' } else { bytes[index] };
            // JSON escapes quotes, once for each layer.
            if byte != b'\\' && (byte != b' ' || previous != b' ') {
                (bytes[len], previous) = (byte, byte);
                len += 1;
            }
        }
        bytes.truncate(len);
        bytes.pop_if(|byte| *byte == b' ');
        Self { text: String::from_utf8(bytes).expect("only ASCII was changed") }
    }

    /// Returns whether the line contains all `parts` in this order. They must be in lower case.
    pub fn has(&self, parts: &[impl AsRef<str>]) -> bool {
        let mut parts = parts.iter().map(AsRef::as_ref);
        // `contains` is much faster than a search for the position.
        parts.clone().all(|part| self.text.contains(part))
            && parts.try_fold(&*self.text, |rest, part| Some(rest.split_once(part)?.1)).is_some()
    }
}
