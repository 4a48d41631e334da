//! Lists the backups of a folder in the order of their times.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use super::Options;
use crate::{
    base::{ids::MemberId, progress::Progress, time::Time},
    error::{Cause, Error},
    input::member::{self, InputKind},
    jobs::{
        backup::catalog::{self, Depth, Item, describe_items, oldest_first},
        list::Companion,
    },
};

/// A folder, or a prefix of an object store, with backups in it or in its subfolders.
#[derive(Debug)]
pub struct Shelf {
    /// The backups with their times, the oldest first.
    pub(super) items: Vec<(Time, Item)>,
    /// The members of each item, where they are known without unpacking it.
    pub(super) members: Vec<BTreeSet<MemberId>>,
    /// The paths that may hold backups but are not read, each with the reason.
    pub(super) unread: Vec<(PathBuf, &'static str)>,
    pub(super) companions: Vec<Companion>,
    pub(super) options: Options,
}

impl Shelf {
    /// Returns whether `path` is a folder that is not itself one input, as a data dir or a
    /// continuous archive is.
    pub fn is_possible(path: &Path, reading: &member::Options) -> bool {
        InputKind::is_plain_directory(path, reading)
    }

    /// Lists the backups below `path`. Returns `None` if there is none at all.
    ///
    /// # Errors
    /// If the folder cannot be listed, the period has no backup, or the options select a part of a
    /// log.
    pub fn at(
        path: &Path,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<Option<Self>, Error> {
        let reading = &options.reading;
        let found = catalog::Shelf::of(path, Depth::Everything, reading, progress)?;
        if found.items.is_empty() {
            return Ok(None);
        }
        let refuse = |why: &'static str| Err(Error::new(Cause::Option(why.into())).at(path));
        if reading.requires_wal() || reading.moment.is_some() {
            return refuse(
                "a revision or WAL range can only be selected for a single backup: specify the backup's path, or select backups by time",
            );
        }

        let facts = describe_items(found.items.iter(), reading, progress);
        progress.go_on()?;
        let (mut items, mut members) = (Vec::new(), Vec::new());
        for position in oldest_first(&facts) {
            let (item, facts) = (&found.items[position], &facts[position]);
            let time = facts.time.unwrap_or_else(|| item.time());
            if options.since.is_none_or(|since| since.whole() <= time)
                && options.until.is_none_or(|until| time.whole() <= until)
            {
                items.push((time, item.clone()));
                members.push(facts.members.clone());
            }
        }
        if items.is_empty() {
            return refuse(
                "no backups were found in the requested period: specify a longer period",
            );
        }

        let (unread, companions): (Vec<_>, _) = found
            .companions
            .into_iter()
            .filter(|it| !it.is_paired)
            .partition(|it| it.may_hold_data);
        let unread_archive = |path| {
            (path, "a continuous archive, which is only read if you specify its path directly")
        };
        let unread = unread.into_iter().map(|it| (it.path, it.reason));
        let unread = unread.chain(found.archives.into_iter().map(unread_archive)).collect();
        Ok(Some(Self { items, members, unread, companions, options: options.clone() }))
    }
}
