//! Derives from a pattern what the stored bytes must have for it to match a decoded text.

use regex_syntax::hir::{Class, Hir, HirKind, Repetition};

/// The printable ASCII characters that encoders of JSON escape.
const ESCAPED: &str = "\"\\/<>&'=+`";
/// Any character in JSON's escapes, also within JSON in a text.
const ESCAPE: &str = r#"(?:\\+u[0-9a-fA-F]{4}){1,2}|\\+["\\/bfnrt]"#;
/// The characters of numbers and times.
const NUMERIC: &str = "0123456789-:TZ";

/// A pattern that matches wherever `pattern` does, whatever surrounds the text and however JSON escapes it.
pub(super) fn loosened(pattern: &Hir) -> Hir {
    loosen(pattern, &regex_syntax::parse(ESCAPE).expect("it is a valid pattern"))
}

fn loosen(hir: &Hir, escape: &Hir) -> Hir {
    let or_escape = |own: Hir| Hir::alternation(vec![own, escape.clone()]);
    let all = |parts: &[Hir]| parts.iter().map(|part| loosen(part, escape)).collect();
    match hir.kind() {
        HirKind::Empty | HirKind::Look(_) => Hir::empty(),
        HirKind::Literal(literal) => {
            let Ok(text) = str::from_utf8(&literal.0) else { return hir.clone() };
            let one = |letter: char| {
                let own = Hir::literal(letter.to_string().into_bytes());
                if is_plain(letter) { own } else { or_escape(own) }
            };
            Hir::concat(text.chars().map(one).collect())
        }
        HirKind::Class(class) if ranges(class).into_iter().flatten().all(is_plain) => hir.clone(),
        HirKind::Class(_) => or_escape(hir.clone()),
        HirKind::Repetition(own) => {
            Hir::repetition(Repetition { sub: Box::new(loosen(&own.sub, escape)), ..*own })
        }
        HirKind::Capture(group) => loosen(&group.sub, escape),
        HirKind::Concat(parts) => Hir::concat(all(parts)),
        HirKind::Alternation(parts) => Hir::alternation(all(parts)),
    }
}

fn is_plain(letter: char) -> bool {
    (' '..='~').contains(&letter) && !ESCAPED.contains(letter)
}

fn ranges(class: &Class) -> Vec<std::ops::RangeInclusive<char>> {
    match class {
        Class::Unicode(class) => class.iter().map(|it| it.start()..=it.end()).collect(),
        Class::Bytes(class) => class.iter().map(|it| it.start().into()..=it.end().into()).collect(),
    }
}

/// Whether `hir` spells out an integer or a time, or a part of one. A wildcard does not, or `10.0.0.5` would.
pub(super) fn spells_number(hir: &Hir) -> bool {
    match hir.kind() {
        HirKind::Empty | HirKind::Look(_) => true,
        HirKind::Literal(literal) => literal.0.iter().all(|it| NUMERIC.as_bytes().contains(it)),
        HirKind::Class(class) => {
            let ranges = ranges(class);
            let has = |letter: char| ranges.iter().any(|range| range.contains(&letter));
            NUMERIC.chars().any(has) && !has('~')
        }
        HirKind::Repetition(own) => own.min == 0 || spells_number(&own.sub),
        HirKind::Capture(group) => spells_number(&group.sub),
        HirKind::Concat(parts) => parts.iter().all(spells_number),
        HirKind::Alternation(parts) => parts.iter().any(spells_number),
    }
}
