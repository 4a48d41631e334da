//! Determines which texts need quotes, because YAML 1.1 would interpret them as another type.

/// Returns whether YAML reads a text without quotes as a string, and not as a number, time, boolean
/// or null.
pub(super) fn reads_as_string(text: &str) -> bool {
    let has_other_type = match text.as_bytes().first() {
        None => true,
        Some(b'+' | b'-' | b'0'..=b'9') => {
            is_keyword(text) || is_timestamp(text) || is_number(text) || is_sexagesimal(text)
        }
        Some(b'.') => is_keyword(text) || is_float(text),
        Some(_) => is_keyword(text),
    };
    !has_other_type
}

/// Returns whether a text is a keyword of YAML 1.1, in lower case, upper case or capitalised.
fn is_keyword(text: &str) -> bool {
    if text.len() > "false".len() {
        return false;
    }
    let lower = text.to_ascii_lowercase();
    let is_known = match lower.as_str() {
        "~" => true,
        "y" | "yes" | "true" | "on" | "n" | "no" | "false" | "off" | "null" => true,
        ".nan" => return matches!(text, ".nan" | ".NaN" | ".NAN"),
        ".inf" | "+.inf" | "-.inf" => {
            return matches!(text.trim_start_matches(['+', '-']), ".inf" | ".Inf" | ".INF");
        }
        _ => false,
    };
    let rest = text.get(1..).unwrap_or_default();
    is_known
        && (text == lower || text == text.to_ascii_uppercase() || rest == rest.to_ascii_lowercase())
}

/// Returns whether a text is a decimal number, or a 64-bit integer with the prefix `0x`, `0o` or
/// `0b`. Underscores are ignored.
fn is_number(text: &str) -> bool {
    let cleaned = text.replace('_', "");
    let (sign, digits) = match cleaned.strip_prefix(['+', '-']) {
        Some(digits) => (&cleaned[..1], digits),
        None => ("", cleaned.as_str()),
    };
    let is_integer = |digits: &str, radix| {
        // A negative 64-bit number may be larger by one.
        !digits.starts_with(['+', '-'])
            && match (u64::from_str_radix(digits, radix), sign) {
                (Ok(_), "") => true,
                (Ok(value), "+") => i64::try_from(value).is_ok(),
                (Ok(value), _) => value <= 1 << 63,
                (Err(_), _) => false,
            }
    };

    let radix_prefix = digits.get(..2).map(str::to_ascii_lowercase);
    match radix_prefix.as_deref() {
        Some("0x") => is_integer(&digits[2..], 16),
        Some("0o") => is_integer(&digits[2..], 8),
        Some("0b") => is_integer(&digits[2..], 2),
        _ => is_float(&cleaned),
    }
}

/// Returns whether a text is a decimal number, with optional fraction and exponent, that fits into
/// 64 bits.
fn is_float(text: &str) -> bool {
    let has_digits_only =
        text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'.' | b'e' | b'E' | b'+' | b'-'));
    has_digits_only && text.parse::<f64>().is_ok_and(f64::is_finite)
}

/// Returns whether YAML 1.1 interprets the text as a number with base 60, such as `12:30`.
fn is_sexagesimal(text: &str) -> bool {
    let text = text.trim_prefix(['+', '-']);
    let (text, fraction) = text.split_once('.').unwrap_or((text, ""));
    let mut parts = text.split(':');
    let is_digit = |b: u8| b.is_ascii_digit() || b == b'_';
    let first = parts.next().unwrap_or_default();
    let mut rest = parts.peekable();
    rest.peek().is_some()
        && first.starts_with(|c: char| c.is_ascii_digit())
        && first.bytes().chain(fraction.bytes()).all(is_digit)
        && rest.all(|part| matches!(part.as_bytes(), [b'0'..=b'9'] | [b'0'..=b'5', b'0'..=b'9']))
}

/// Returns whether a text is a date, or a date with a time.
fn is_timestamp(text: &str) -> bool {
    let date_end = text.find(['T', 't', ' ']).unwrap_or(text.len());
    let (date, time) = text.split_at(date_end);
    let mut parts = date.split('-');
    let [Some(year), Some(month), Some(day), None] =
        [parts.next(), parts.next(), parts.next(), parts.next()]
    else {
        return false;
    };
    let year = (year.len() == 4).then(|| parse_digits(year, 4)).flatten();
    let (Some(year), Some(month), Some(day)) = (year, parse_digits(month, 2), parse_digits(day, 2))
    else {
        return false;
    };

    let is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    let days = match month {
        2 => 28 + u32::from(is_leap),
        4 | 6 | 9 | 11 => 30,
        1..=12 => 31,
        _ => 0,
    };
    (1..=days).contains(&day) && (time.is_empty() || is_time_of_day(time))
}

/// Returns whether a text is a time after a date: `T12:30:00Z`, or ` 12:30:00` without a zone.
fn is_time_of_day(text: &str) -> bool {
    let (separator, time) = text.split_at(1);
    let zone = time.find(['Z', '+', '-']).map(|at| time.split_at(at));
    let time = match zone {
        _ if separator == " " => time,
        Some((time, zone)) if zone == "Z" || is_offset(zone) => time,
        _ => return false,
    };

    let (clock, fraction) = time.split_once(['.', ',']).unwrap_or((time, "0"));
    let mut parts = clock.split(':').map(|part| parse_digits(part, 2));
    let maxima = [23, 59, 59];
    let is_in_range =
        maxima.iter().all(|max| parts.next().flatten().is_some_and(|part| part <= *max));
    is_in_range
        && parts.next().is_none()
        && !fraction.is_empty()
        && fraction.bytes().all(|b| b.is_ascii_digit())
}

/// Returns whether a text is a time zone offset, such as `+01:30`.
fn is_offset(text: &str) -> bool {
    let parts = text.strip_prefix(['+', '-']).and_then(|text| text.split_once(':'));
    parts.is_some_and(|(hours, minutes)| {
        let is_in_range =
            |text: &str, max| text.len() == 2 && parse_digits(text, 2).is_some_and(|n| n <= max);
        is_in_range(hours, 24) && is_in_range(minutes, 60)
    })
}

/// Parses a number with at most `max_digits` digits.
fn parse_digits(text: &str, max_digits: usize) -> Option<u32> {
    let is_digits = text.bytes().all(|b| b.is_ascii_digit());
    (is_digits && text.len() <= max_digits).then(|| text.parse().ok()).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_that_yaml_reads_as_something_else_need_quotes() {
        for text in [
            "",
            "~",
            "y",
            "Yes",
            "NO",
            "on",
            "True",
            "null",
            ".inf",
            "-.Inf",
            ".NaN",
            "1",
            "-7",
            "+1",
            "08",
            "0x1F",
            "0b1",
            "0o7",
            "1_000",
            "1.",
            ".5",
            "1e3",
            "123e4",
            "12:30",
            "1:2.5",
            "2026-11-28",
            "2026-1-2",
            "2026-11-28T06:15:02Z",
            "2026-11-28 06:15:02.5",
            "2026-11-28t06:15:02.123456+01:00",
            "18446744073709551615",
        ] {
            assert!(!reads_as_string(text), "{text}");
        }
        for text in [
            "yEs",
            "nO",
            "a",
            "v1",
            "1.2.3",
            "10Gi",
            "100m",
            "1e999",
            "0x",
            "0xfffffffffffffffff",
            "12:60",
            "12:30a",
            "2026-13-01",
            "2026-02-30",
            "2026-11-28T06:15Z",
            "-",
            "--",
            "-a",
            ".a",
            "<<",
            "=",
            "26-11-28",
            "1-2-3",
        ] {
            assert!(reads_as_string(text), "{text}");
        }
    }
}
