//! Redacts JSON that etcd stores.

/// Names of fields that etcd writes.
const FIELDS: [&[u8]; 12] = [
    b"id",
    b"peerURLs",
    b"isLearner",
    b"name",
    b"clientURLs",
    b"voters",
    b"learners",
    b"voters_outgoing",
    b"learners_next",
    b"auto_leave",
    b"target-version",
    b"enabled",
];
/// Prefixes of URLs.
const SCHEMES: [&[u8]; 4] = [b"http://", b"https://", b"unix://", b"unixs://"];

/// Replaces the contents of strings in place: letters become `x` and digits become `0`. Field names
/// and URL schemes stay, so that a program that reads the JSON still accepts it.
pub(super) fn scrub(text: &mut [u8]) {
    let mut offset = 0;
    while let Some(&byte) = text.get(offset) {
        offset += 1;
        if byte != b'"' {
            if let Some(byte) = text.get_mut(offset - 1)
                && !is_structure(*byte)
            {
                *byte = b'x';
            }
            continue;
        }

        let end = string_end(text, offset);
        let after = text.get(end..).unwrap_or_default().iter().skip(1);
        let is_field = after.copied().find(|byte| !byte.is_ascii_whitespace()) == Some(b':');
        let content = text.get_mut(offset..end).unwrap_or_default();
        if !(is_field && FIELDS.contains(&&*content)) {
            scrub_string(content);
        }
        offset = end + 1;
    }
}

/// Returns whether `byte` can be outside of strings: punctuation, numbers, `true`, `false` and
/// `null`.
fn is_structure(byte: u8) -> bool {
    byte.is_ascii_digit() || byte.is_ascii_whitespace() || b"{}[],:+-.eEtrufalsn".contains(&byte)
}

/// Returns the end of the string that begins at `start`: its closing quote, or the end of the text.
fn string_end(text: &[u8], start: usize) -> usize {
    let mut offset = start;
    while let Some(&byte) = text.get(offset) {
        match byte {
            b'"' => return offset,
            b'\\' => offset += 2,
            _ => offset += 1,
        }
    }
    text.len()
}

/// Replaces the letters and digits of a string after its URL scheme. Escapes stay valid: a `\u`
/// escape becomes that of `a`.
fn scrub_string(content: &mut [u8]) {
    let scheme = SCHEMES.iter().find(|scheme| content.starts_with(scheme));
    let mut offset = scheme.map_or(0, |scheme| scheme.len());
    while let Some(byte) = content.get_mut(offset) {
        offset += 1;
        match *byte {
            b'\\' => {
                if content.get(offset) == Some(&b'u') {
                    for (digit, replacement) in content.iter_mut().skip(offset + 1).zip(*b"0061") {
                        *digit = replacement;
                    }
                    offset += 4;
                }
                offset += 1;
            }
            b'0'..=b'9' => *byte = b'0',
            b'a'..=b'z' | b'A'..=b'Z' | 0x80.. => *byte = b'x',
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_addresses_go_and_the_rest_stays() {
        let mut text = br#"{"id":9372538179322589801,"peerURLs":["https://cp1.acme.example:2380"],"name":"n\u00fc\"1","secret":"id"}"#.to_vec();
        scrub(&mut text);
        let expected = r#"{"id":9372538179322589801,"peerURLs":["https://xx0.xxxx.xxxxxxx:0000"],"name":"x\u0061\"0","xxxxxx":"xx"}"#;
        assert_eq!(String::from_utf8(text).unwrap(), expected);
        for damaged in [r#"{"name":"unended"#, r#"{"name":"un\"#, r#"{nothing quoted 12}"#, "{\"\\"]
        {
            let mut text = damaged.as_bytes().to_vec();
            scrub(&mut text);
            assert_eq!(text.len(), damaged.len());
            assert!(!String::from_utf8(text).unwrap().contains("uno"), "{damaged}");
        }
    }
}
