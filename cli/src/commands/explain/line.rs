//! One line of a log, prepared to be searched for hundreds of wordings.

/// A line without the differences that quoting and pasting make.
pub struct Line {
    /// The line in lower case, with single spaces, plain quotes and no backslashes.
    pub text: String,
    /// A filter of the byte pairs in `text`: for each byte, a bit for each byte (modulo 64) that
    /// directly follows it somewhere. This rules out most wordings without a search.
    followers: [u64; 256],
}

impl Line {
    pub fn new(bytes: &[u8]) -> Self {
        // JSON escapes quotes, once for each layer.
        let text = String::from_utf8_lossy(bytes).replace("\\u0027", "'").replace('\\', "");
        let text = text.replace(['‘', '’'], "'").replace(['“', '”'], "\"");
        let text = Vec::from_iter(text.split_whitespace()).join(" ").to_ascii_lowercase();
        let mut followers = [0; 256];
        byte_pairs(&text).for_each(|(byte, bit)| followers[byte] |= bit);
        Self { text, followers }
    }

    /// Returns whether the line contains all `parts` in this order. They must be in lower case.
    pub fn has(&self, parts: &[impl AsRef<str>]) -> bool {
        let mut parts = parts.iter().map(AsRef::as_ref);
        parts.clone().flat_map(byte_pairs).all(|(byte, bit)| self.followers[byte] & bit != 0)
            && parts.try_fold(&*self.text, |rest, part| Some(rest.split_once(part)?.1)).is_some()
    }
}

/// Returns the index and the bit in `Line::followers` for each pair of adjacent bytes.
fn byte_pairs(text: &str) -> impl Iterator<Item = (usize, u64)> {
    text.as_bytes().windows(2).map(|pair| (usize::from(pair[0]), 1 << (pair[1] % 64)))
}
