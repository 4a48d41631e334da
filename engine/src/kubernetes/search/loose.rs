//! Derives a wider pattern that the stored bytes must match if the original matches a decoded text.

use regex_syntax::hir::{Class, Hir, HirKind, Repetition};

/// The printable ASCII characters that encoders of JSON escape.
const ESCAPED: &str = "\"\\/<>&'=+`";
/// Matches any escaped character of JSON, also in JSON that is nested in a JSON string.
const ESCAPE: &str = r#"(?:\\+u[0-9a-fA-F]{4}){1,2}|\\+["\\/bfnrt]"#;
/// The characters of numbers and times.
const NUMERIC: &str = "0123456789-:TZ";

/// Returns a pattern that matches wherever `pattern` does, whatever surrounds the text and however
/// JSON escapes it.
pub(super) fn loosened(pattern: &Hir) -> Hir {
    loosen(pattern, &regex_syntax::parse(ESCAPE).expect("it is a valid pattern"))
}

/// Removes the assertions from `hir`, and lets `escape` stand for each character that JSON may
/// escape.
fn loosen(hir: &Hir, escape: &Hir) -> Hir {
    let or_escape = |plain: Hir| Hir::alternation(vec![plain, escape.clone()]);
    let loosen_all = |parts: &[Hir]| parts.iter().map(|part| loosen(part, escape)).collect();
    match hir.kind() {
        HirKind::Empty | HirKind::Look(_) => Hir::empty(),
        HirKind::Literal(literal) => {
            let Ok(text) = str::from_utf8(&literal.0) else { return hir.clone() };
            let loosen_char = |ch: char| {
                let plain = Hir::literal(ch.to_string().into_bytes());
                if is_never_escaped(ch) { plain } else { or_escape(plain) }
            };
            Hir::concat(text.chars().map(loosen_char).collect())
        }
        HirKind::Class(class) if ranges(class).into_iter().flatten().all(is_never_escaped) => {
            hir.clone()
        }
        HirKind::Class(_) => or_escape(hir.clone()),
        HirKind::Repetition(repetition) => Hir::repetition(Repetition {
            sub: Box::new(loosen(&repetition.sub, escape)),
            ..*repetition
        }),
        HirKind::Capture(group) => loosen(&group.sub, escape),
        HirKind::Concat(parts) => Hir::concat(loosen_all(parts)),
        HirKind::Alternation(parts) => Hir::alternation(loosen_all(parts)),
    }
}

fn is_never_escaped(ch: char) -> bool {
    (' '..='~').contains(&ch) && !ESCAPED.contains(ch)
}

fn ranges(class: &Class) -> Vec<std::ops::RangeInclusive<char>> {
    match class {
        Class::Unicode(class) => class.iter().map(|it| it.start()..=it.end()).collect(),
        Class::Bytes(class) => class.iter().map(|it| it.start().into()..=it.end().into()).collect(),
    }
}

/// Whether `hir` spells out an integer or a time, or a part of one. A wildcard does not, or
/// `10.0.0.5` would.
pub(super) fn spells_number(hir: &Hir) -> bool {
    match hir.kind() {
        HirKind::Empty | HirKind::Look(_) => true,
        HirKind::Literal(literal) => literal.0.iter().all(|it| NUMERIC.as_bytes().contains(it)),
        HirKind::Class(class) => {
            let ranges = ranges(class);
            let has = |ch: char| ranges.iter().any(|range| range.contains(&ch));
            // A class that also contains `~` counts as a wildcard.
            NUMERIC.chars().any(has) && !has('~')
        }
        HirKind::Repetition(repetition) => repetition.min == 0 || spells_number(&repetition.sub),
        HirKind::Capture(group) => spells_number(&group.sub),
        HirKind::Concat(parts) => parts.iter().all(spells_number),
        HirKind::Alternation(parts) => parts.iter().any(spells_number),
    }
}
