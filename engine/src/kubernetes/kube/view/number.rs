//! Formats floating-point numbers like Go.

use std::fmt::Write as _;

/// Formats a number like `%v` and YAML: with the fewest digits, and with an exponent from a million
/// on.
pub(super) fn float(value: f64) -> String {
    let (digits, exponent) = shortest_digits(value);
    if value == 0.0 || (-4..6).contains(&exponent) {
        return format!("{value}");
    }
    scientific(&digits, exponent, 2)
}

/// Formats a number like `encoding/json`.
pub(super) fn json(value: f64) -> String {
    let (digits, exponent) = shortest_digits(value);
    if value == 0.0 || (-6..21).contains(&exponent) {
        return format!("{value}");
    }
    scientific(&digits, exponent, 1)
}

/// Formats a number like `%v` after a round trip through JSON, which turns whole numbers into
/// integers.
pub(super) fn after_round_trip(value: f64) -> String {
    let text = json(value);
    let is_whole = text.parse::<i64>().is_ok() || text.parse::<u64>().is_ok();
    if is_whole { text } else { float(value) }
}

/// Returns the mantissa with its sign, and the decimal exponent.
fn shortest_digits(value: f64) -> (String, i32) {
    let text = format!("{value:e}");
    let (digits, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    (digits.to_owned(), exponent.parse().unwrap_or(0))
}

/// Formats a number in scientific notation. The exponent has a sign and at least `exponent_width`
/// digits.
fn scientific(digits: &str, exponent: i32, exponent_width: usize) -> String {
    let sign = if exponent < 0 { '-' } else { '+' };
    let mut text = format!("{digits}e{sign}");
    let _ = write!(text, "{:0exponent_width$}", exponent.unsigned_abs());
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_printed_as_go_does() {
        for (value, printed, as_json) in [
            (0.0, "0", "0"),
            (1.0, "1", "1"),
            (100_000.0, "100000", "100000"),
            (1_234_567.0, "1.234567e+06", "1234567"),
            (1e20, "1e+20", "100000000000000000000"),
            (1e21, "1e+21", "1e+21"),
            (1.5e-5, "1.5e-05", "0.000015"),
            (0.0001, "0.0001", "0.0001"),
            (1e-7, "1e-07", "1e-7"),
            (123_456_789.5, "1.234567895e+08", "123456789.5"),
            (-2.5e30, "-2.5e+30", "-2.5e+30"),
        ] {
            assert_eq!((float(value).as_str(), json(value).as_str()), (printed, as_json));
        }
    }
}
