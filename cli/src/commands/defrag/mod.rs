//! `defrag`: replaces the db of a stopped member with a copy that has no free pages.
//!
//! The engine writes and checks the copy. `lock` keeps etcd from using the db meanwhile, and `swap`
//! replaces it. Start reading at [`run`].

mod attributes;
mod leftovers;
mod lock;
mod openers;
mod swap;

use std::{fs, io, path::Path};

use anyhow::{Result, bail, ensure};
use etcdsnap_engine::{
    Error, ErrorKind, datadir,
    jobs::defrag::{Defragmented, Options, write_copy},
};

use self::{lock::LockedDb, openers::Openers};
use super::{Context, written::DRY_RUN};
use crate::{
    args::{self, Format},
    exit::Answer,
    input,
    output::{self, Table, escape},
};

/// Defragments the db.
pub fn run(context: &Context, args: &args::Defrag) -> Result<Answer> {
    let located = datadir::locate(&args.data_dir).map_err(Error::from)?;
    let Some((_, member_dir)) = &located.member else {
        bail!(
            "{} is a file, but --data-dir requires a member's data dir. To write a smaller copy of a file, use `etcdsnap compact FILE OUT`",
            args.data_dir.display()
        );
    };
    let has_no_db = match located.db.metadata() {
        Ok(metadata) => metadata.len() == 0,
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    };
    ensure!(
        !has_no_db,
        "{} is missing or empty, so there is nothing to defragment; run `etcdsnap doctor` on the data dir to find out what to do next",
        located.db.display()
    );

    let db = LockedDb::acquire(&located.db, member_dir, args.timeout, &context.ui)?;
    let mut options = Options::default();
    options.access = input::access(context)?;
    options.dry_run = args.dry_run;
    let defragmented = if args.dry_run {
        leftovers::find(context, &db)?;
        write_copy(&args.data_dir, &db.copy_path(), &options, &context.ui)?
    } else {
        leftovers::remove(context, &db)?;
        replace_db(context, &db, &args.data_dir, &options)?
    };

    defragmented.findings.iter().for_each(|finding| context.warn(&output::finding(finding)));
    Ok(Answer::success(render(&defragmented, context.global.format)?))
}

/// Writes the defragmented copy and swaps it with the db. Removes the copy if either step fails.
fn replace_db(
    context: &Context,
    db: &LockedDb,
    data_dir: &Path,
    options: &Options,
) -> Result<Defragmented> {
    let replaced = write_copy(data_dir, &db.copy_path(), options, &context.ui)
        .map_err(explain_copy_error)
        .and_then(|defragmented| swap::swap(context, db).map(|()| defragmented));
    let Err(error) = replaced else { return replaced };

    // If this fails too, etcd or the next run removes the file.
    let _ = fs::remove_file(db.copy_path());
    // A starting etcd deletes the unfinished copy, which is then the cause of the error.
    if is_not_found(&error) && Openers::for_file(db.file()).exist(db.file())? {
        return Err(swap::in_use(db));
    }
    Err(error)
}

/// Adds to an error from writing the copy that the db was not changed.
fn explain_copy_error(error: Error) -> anyhow::Error {
    match error.kind() {
        // These errors are about the db, and already say what to do.
        ErrorKind::Damage | ErrorKind::NotEtcd => error.into(),
        _ => anyhow::Error::new(error).context(swap::UNCHANGED),
    }
}

fn is_not_found(error: &anyhow::Error) -> bool {
    let mut causes = error.chain().filter_map(|cause| cause.downcast_ref::<io::Error>());
    causes.any(|cause| cause.kind() == io::ErrorKind::NotFound)
}

fn render(defragmented: &Defragmented, format: Format) -> Result<String> {
    let Defragmented { dry_run, bytes, source_bytes, revision, consistent_index, .. } =
        defragmented;
    let path = escape(&defragmented.path.display().to_string());
    let fields = [
        ("Path", path.clone()),
        ("Size", bytes.to_string()),
        ("Size before", source_bytes.to_string()),
        ("Revision", revision.to_string()),
        ("Consistent index", consistent_index.map(|index| index.to_string()).unwrap_or_default()),
    ];
    let sizes = format!("from {} to {}", output::size(*source_bytes), output::size(*bytes));
    Ok(match format {
        Format::Simple if *dry_run => format!("would defragment {path} {sizes}\n{DRY_RUN}"),
        Format::Simple => format!("defragmented {path} {sizes}\n"),
        Format::Table => Table::of_fields(fields).render(),
        Format::Fields => output::fields(&fields),
        Format::Json => output::json(defragmented)?,
    })
}
