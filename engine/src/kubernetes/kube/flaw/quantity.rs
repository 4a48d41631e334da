//! The syntax of amounts such as `500m` and `1Gi`.

/// Returns whether an API server can parse `text`. It takes a missing number for 0.
pub(super) fn is_valid(text: &str) -> bool {
    fn after_digits(text: &str) -> &str {
        text.trim_start_matches(|digit: char| digit.is_ascii_digit())
    }
    let rest = after_digits(text.trim_prefix(['+', '-']));
    match rest.strip_prefix('.').map_or(rest, after_digits) {
        "" => !text.is_empty(),
        "n" | "u" | "m" | "k" | "M" | "G" | "T" | "P" | "E" => true,
        "Ki" | "Mi" | "Gi" | "Ti" | "Pi" | "Ei" => true,
        suffix => suffix.strip_prefix(['e', 'E']).is_some_and(|power| power.parse::<i64>().is_ok()),
    }
}
