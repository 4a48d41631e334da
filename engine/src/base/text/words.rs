//! Finds where to cut a text that is too long.

/// How far a cut may move back. Anything longer is not a word, but a path, a key or encoded data.
const LONGEST_WORD: usize = 40;

/// Returns how many bytes of `text` to keep, at most `max_len`, so that the cut is between two
/// words if possible.
pub(crate) fn cut_between_words(text: &[u8], max_len: usize) -> usize {
    if text.len() <= max_len {
        return text.len();
    }
    let earliest = max_len.saturating_sub(LONGEST_WORD).max(1);
    (earliest..=max_len).rev().find(|cut| text.get(*cut) == Some(&b' ')).unwrap_or(max_len)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_cut_between_words_unless_a_word_is_too_long() {
        let kept = [3, 5, 7, 12, 13].map(|most| cut_between_words(b"one two three", most));
        assert_eq!(kept, [3, 3, 7, 7, 13]);
        let long = format!("a {}", "b".repeat(100));
        assert_eq!(cut_between_words(long.as_bytes(), 80), 80);
    }
}
