//! Describes the inputs that recovered data was built from: the checks that they passed, and the db
//! that it replaces.

use std::path::PathBuf;

use crate::{
    input::member::{Base, DbState, Opened, Rebuilt},
    jobs::recovery::restore::InputChecks,
    recovery::diagnose::cluster::{Examined, RecoveryOutcome},
    recovery::input_index::PerInput,
};

/// The checks that ran on the inputs of the recovered data.
pub(super) fn input_checks(examined: &[Examined], recovered: &RecoveryOutcome) -> InputChecks {
    let Some(recovery) = &recovered.answer.recovery else { return InputChecks::default() };
    let mut checks = match from_wal_alone(recovered).or_else(|| base(examined, recovered)) {
        Some(base) if !recovery.is_joined() => InputChecks::performed_on(base, false),
        _ => InputChecks::for_joined_files(),
    };
    if recovery.entries_applied > 0 {
        checks.note_applied_wal();
    }
    for input in examined.iter().filter_map(|input| input.opened.as_ref()) {
        checks.note_wal_damage(input);
    }
    if examined.len() > 1 {
        checks.note_other_inputs();
    }
    checks
}

/// Describes the unusable db and the files that replace it, if one of the members that the
/// recovered data comes from has such a db.
pub(super) fn describe_rebuild(
    examined: &[Examined],
    recovered: &RecoveryOutcome,
) -> Option<Rebuilt> {
    let recovery = recovered.answer.recovery.as_ref()?;
    let mut used = vec![&recovery.base];
    used.extend(&recovery.logs);
    used.extend(recovery.taken.iter().map(|taken| &taken.path));
    if used.len() == 1 && !recovery.is_joined() {
        let of_examined = base(examined, recovered)?.rebuilt();
        return of_examined.or_else(|| {
            // Only the comparison with the WAL has shown that the db is damaged.
            let built = from_wal_alone(recovered)?;
            let files = built.member_files()?;
            let (db, from) = (files.db.clone(), vec![files.wal_dir.clone()]);
            Some(Rebuilt {
                db,
                db_state: DbState::Damaged,
                from,
                entries: built.applied_index_range(),
            })
        });
    }

    let mut inputs: Vec<&Examined> = examined.iter().collect();
    inputs.retain(|input| used.contains(&&input.facts.path.display().to_string()));
    let supplies_wal =
        |input: &Examined| recovery.logs.contains(&input.facts.path.display().to_string());
    inputs.sort_by_key(|input| supplies_wal(input));
    let source = |input: &&Examined| match &input.facts.wal_dir {
        Some(wal_dir) if supplies_wal(input) => wal_dir.clone(),
        _ => input.facts.path.clone(),
    };
    let from: Vec<PathBuf> = inputs.iter().map(source).collect();
    let last_wal = recovered.built_state.as_ref().filter(|_| recovery.logs.len() == 1);
    let entries = last_wal.and_then(Opened::applied_index_range);
    inputs
        .iter()
        .find_map(|input| input.opened.as_ref()?.describe_rebuild_from(from.clone(), entries))
}

/// The recovered data, if a WAL has produced it without any db.
fn from_wal_alone(recovered: &RecoveryOutcome) -> Option<&Opened> {
    recovered
        .built_state
        .as_ref()
        .filter(|built| built.wal_replay().is_some_and(|it| it.base == Base::Empty))
}

/// The input whose db the recovered data begins with.
fn base<'e>(examined: &'e [Examined], recovered: &RecoveryOutcome) -> Option<&'e Opened> {
    examined.for_input(recovered.db_input)?.opened.as_ref()
}
