//! Decides which offset from UTC a written time has. Zones come from the system's database and from
//! `TZ`.

use std::{collections::BTreeMap, env};

use jiff::{
    ToSpan as _,
    civil::DateTime,
    tz::{self, AmbiguousOffset, Offset, TimeZone},
};

use super::written::Written;

/// Abbreviations that people use, but that the database has only for another zone.
const UNLISTED: [(&str, i8, &str); 3] =
    [("AST", 3, "Arabia"), ("BST", 6, "Bangladesh"), ("SST", 8, "Singapore")];

/// Returns the UTC offset of `written`. Unless the text has the offset itself, also returns a
/// description of its zone. Fails for a local time that a change of the clocks skipped or repeated.
pub(super) fn offset(written: &Written) -> Result<(Offset, Option<String>), String> {
    let (zone, source) = match (written.offset, written.zone.as_deref()) {
        (Some(offset), None) => return Ok((offset, None)),
        // Go prints an abbreviation after the offset, which settles what it means.
        (Some(offset), Some(name)) if is_abbreviation(name) || name.contains('/') => {
            return Ok((offset, None));
        }
        (_, None) => {
            let zone = local_zone()?;
            let name = zone.iana_name().map(|name| format!(" ({name})")).unwrap_or_default();
            (zone, format!("local time{name}"))
        }
        (None, Some(name)) if name.contains('/') => {
            (TimeZone::get(name).map_err(|_| unknown_zone(name))?, format!("time in {name}"))
        }
        (None, Some(name)) => {
            let name = name.to_ascii_uppercase();
            return Ok((offset_of_abbreviation(&name, written.civil)?, Some(name)));
        }
        (Some(_), Some(name)) => return Err(format!("{name:?} is not a time zone: remove it")),
    };

    let civil = written.civil;
    let (change, first, second) = match zone.to_ambiguous_timestamp(civil).offset() {
        AmbiguousOffset::Unambiguous { offset } => return Ok((offset, Some(source))),
        AmbiguousOffset::Gap { before, after } => ("skipped", before, after),
        AmbiguousOffset::Fold { before, after } => ("repeated", before, after),
    };
    let (date, clock, first, second) =
        (civil.date(), civil.time(), format_offset(first), format_offset(second));
    Err(format!(
        "{source} {change} {date} {clock} when the clocks changed: specify the UTC offset ({first} or {second})"
    ))
}

/// Formats an offset as `+09:00`.
pub(super) fn format_offset(offset: Offset) -> String {
    let minutes = offset.seconds().abs() / 60;
    format!(
        "{}{:02}:{:02}",
        if offset.is_negative() { '-' } else { '+' },
        minutes / 60,
        minutes % 60
    )
}

fn is_abbreviation(name: &str) -> bool {
    name.len() <= 5 && name.bytes().filter(u8::is_ascii_uppercase).count() >= 3
}

/// Returns the system's time zone. Fails if `TZ` names an unknown one.
fn local_zone() -> Result<TimeZone, String> {
    TimeZone::try_system().or_else(|_| match env::var_os("TZ") {
        // As in the C library: a system without a zone, such as a container, has UTC.
        None => Ok(TimeZone::UTC),
        Some(name) => Err(format!("the variable TZ: {}", unknown_zone(&name.to_string_lossy()))),
    })
}

fn unknown_zone(name: &str) -> String {
    format!("time zone {name:?} is not recognised on this system: use a UTC offset, such as +09:00")
}

/// Returns the offset of an abbreviation such as `JST`, if it has only one.
fn offset_of_abbreviation(name: &str, civil: DateTime) -> Result<Offset, String> {
    let timestamp = Offset::UTC.to_timestamp(civil).map_err(|error| error.to_string())?;
    // All seasons count: in July only the Philippines have PST, but the user may mean California.
    let seasons = [0, -90, -180, -270]
        .map(|days| timestamp.checked_add((days * 24).hours()).unwrap_or(timestamp));
    let mut meanings: BTreeMap<Offset, String> = BTreeMap::new();
    let mut places = Vec::from_iter(tz::db().available().map(|place| place.to_string()));
    places.sort();
    for place in places {
        let Ok(zone) = TimeZone::get(&place) else { continue };
        let infos = seasons.iter().map(|season| zone.to_offset_info(*season));
        for info in infos.filter(|info| info.abbreviation().eq_ignore_ascii_case(name)) {
            meanings.entry(info.offset()).or_insert_with(|| place.clone());
        }
    }

    let unlisted = UNLISTED.iter().filter(|(known, ..)| *known == name && !meanings.is_empty());
    let unlisted =
        Vec::from_iter(unlisted.map(|(_, hours, place)| (tz::offset(*hours), (*place).to_owned())));
    meanings.extend(unlisted);

    match Vec::from_iter(meanings).as_slice() {
        [] => Err(unknown_zone(name)),
        [(offset, _)] => Ok(*offset),
        several => {
            let listed = several
                .iter()
                .map(|(offset, place)| format!("{} in {place}", format_offset(*offset)));
            let listed = Vec::from_iter(listed).join(", ");
            Err(format!(
                "the time zone {name} is ambiguous: it means {listed}. Specify a UTC offset instead"
            ))
        }
    }
}
