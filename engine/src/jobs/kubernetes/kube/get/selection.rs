//! Selects and formats the objects of one resource, in parallel.

use rayon::prelude::*;

use super::{Layout, Question, Run, Stored, ahead, refused};
use crate::{
    error::Error,
    input::in_place::ValueReader,
    jobs::{
        kubernetes::kube::{Caveats, Flawed, Flaws, Omission, Request, decode},
        kubernetes::kube_read::{self, BATCH},
    },
    keyspace::mvcc::View,
    kubernetes::kube::{
        self, Fields, ObjectKey,
        encryption::Refused,
        view::{self, Asked, Form, Order, Piece, Resource, SortKey, events},
    },
};

/// Maximum number of Pods that are checked in full for a table. Their rows need only a small part of their bytes.
const MOST_CHECKED: usize = 10_000;

/// Where the objects of one resource come from.
#[derive(Clone, Copy)]
pub(super) enum Objects<'o> {
    Stored {
        view: &'o View<'o>,
        values: ValueReader<'o>,
        runs: &'o [Run<'o>],
    },
    /// They were read from the WAL.
    Past(&'o [kube_read::Stored<'o>]),
}

/// The output for one resource.
pub(super) struct Selection<'a> {
    question: &'a Question<'a>,
    asked: &'a Asked,
    form: Form<'a>,
    order: Option<Order<'a>>,
    /// Fields that the selectors and the order look at.
    compared: Fields,
    /// These, and the fields that the format needs; `None` for all.
    needed: Option<Fields>,
    /// Whether the options can name any field. An object with a flaw is then decoded whole, so that
    /// it does not depend on these fields whether the object counts as damaged.
    is_any_field: bool,
    /// Whether all objects are shown, in key order and unchanged.
    is_plain: bool,
    /// The resource with which objects are compared; `None` if its definition may be that of another cluster.
    defined: Option<&'a Resource>,
    /// Whether an object is only checked if it cannot be shown.
    pub(super) skims: bool,
    /// Whether the objects that must not be applied are left out already.
    is_filtered: bool,
}

impl<'a> Selection<'a> {
    /// Prepares the output for one resource.
    pub(super) fn new(
        question: &'a Question<'a>,
        asked: &'a Asked,
        form: Form<'a>,
        layout: &Layout<'_>,
        runs: &[Run<'_>],
        is_filtered: bool,
    ) -> Self {
        let is_any_field = !question.options.field_selector.is_empty()
            || question.options.sort_by.is_some()
            || form.has_paths();
        let order = question.options.sort_by.as_deref().or(form.order()).map(Order::new);
        let with_compared = |mut fields: Fields| {
            question.labels.add_needs(&mut fields);
            question.fields.add_needs(&mut fields);
            order.iter().for_each(|order| order.add_needs(&mut fields));
            fields
        };
        let (compared, needed) =
            (with_compared(Fields::default()), form.fields().map(with_compared));
        let is_plain = !is_any_field
            && order.is_none()
            && !asked.is_second_view
            && asked.version.is_none()
            && question.options.selector.is_empty()
            && !question.options.clean;
        let defined = (layout.coverage.clusters.len() < 2).then_some(&*asked.resource);
        let objects = runs.iter().copied().flat_map(Run::objects);
        let mut objects = objects.filter(|(_, key)| question.is_in(asked, key));
        let skims = is_plain && form.wants_scout() && objects.nth(MOST_CHECKED).is_some();
        Self {
            question,
            asked,
            form,
            order,
            compared,
            needed,
            is_any_field,
            is_plain,
            defined,
            skims,
            is_filtered,
        }
    }

    /// Prints the objects that match the selectors.
    pub(super) fn show(
        &self,
        objects: Objects<'_>,
        flaws: &mut Flaws,
        print: &mut dyn FnMut(Shown) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut kept = Vec::new();
        let mut take = |Checked { chosen, flawed }| {
            flawed.into_iter().for_each(|one| flaws.add(*one));
            match chosen {
                Some(Chosen::Shown(shown)) => print(shown)?,
                Some(Chosen::Unsorted(unsorted)) => kept.push(*unsorted),
                None => {}
            }
            Ok(())
        };
        match objects {
            Objects::Stored { view, values, runs } if values.are_compressed() => {
                self.each_compressed(view, values, runs, &mut take)?
            }
            Objects::Stored { view, runs, .. } => self.each(view, runs, &mut take)?,
            Objects::Past(objects) => objects.iter().try_for_each(|one| take(self.check(one)?))?,
        }
        if let Some(order) = &self.order {
            for piece in order.sort(kept).map_err(refused)? {
                self.question.progress.go_on()?;
                print(Shown::Piece(piece.map_err(refused)?))?;
            }
        }
        Ok(())
    }

    /// Like [`Selection::each`], but in batches that are as large as possible, because each can cost a pass over the file.
    fn each_compressed(
        &self,
        view: &View<'_>,
        values: ValueReader<'_>,
        runs: &[Run<'_>],
        take: &mut impl FnMut(Checked) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let objects = runs
            .iter()
            .copied()
            .flat_map(Run::objects)
            .filter(|(_, key)| self.question.is_in(self.asked, key));
        let objects = objects
            .filter_map(|(etcd_key, key)| kube_read::stored(view, etcd_key, key).transpose());
        for batch in
            values.batches(objects, |one| self.form.piece_bytes(values.len_bytes(one.value)))
        {
            let choose = |one: &kube_read::Stored<'_>, value: &[u8]| {
                self.check(&kube_read::Stored { value, ..*one })
            };
            let chosen = values.map(&batch?, |one| one.value, self.question.progress, choose)?;
            chosen.into_iter().try_for_each(|one| take(one?))?;
        }
        Ok(())
    }

    /// Passes the objects of `runs` that match the selectors to `take`, in order.
    fn each(
        &self,
        view: &View<'_>,
        runs: &[Run<'_>],
        take: &mut impl FnMut(Checked) -> Result<(), Error>,
    ) -> Result<(), Error> {
        // The rows of pods are short and quickly made, so the threads take more of them at a time.
        let (batch, share) = if self.scouts() { (16 * BATCH, 256) } else { (BATCH, 8) };
        let batches =
            runs.iter().flat_map(|run| run.keys.chunks(batch).map(move |keys| (run.prefix, keys)));
        for (prefix, keys) in batches {
            self.question.progress.go_on()?;
            let records = view.encoded(keys);
            let choose = |(keys, records)| self.choose_all(view, Run { prefix, keys }, records);
            // Hostile files have a resource for each key, and waking another thread takes longer than one object.
            let chosen: Vec<_> = if keys.len() <= share {
                vec![choose((keys, records))]
            } else {
                keys.par_chunks(share)
                    .zip(records.par_chunks(share))
                    .with_max_len(4)
                    .map(choose)
                    .collect()
            };
            for share in chosen {
                share?.into_iter().try_for_each(&mut *take)?;
            }
        }
        Ok(())
    }

    /// Returns whether only some parts of each record are read.
    fn scouts(&self) -> bool {
        self.is_plain && self.form.wants_scout()
    }

    /// Returns the objects of a run that match the selectors. `records` has the record of each key.
    fn choose_all(
        &self,
        view: &View<'_>,
        run: Run<'_>,
        records: &[&[u8]],
    ) -> Result<Vec<Checked>, Error> {
        let mut all = Vec::new();
        let mut last: Option<Stored<'_>> = None;
        let scouts = self.scouts() && self.question.options.namespace.is_none();
        for (&etcd_key, record) in run.keys.iter().zip(ahead::decoded(records, scouts)) {
            let key = last.and_then(|(own, last)| last.neighbour(own, etcd_key));
            let Some(key) = key.or_else(|| ObjectKey::parse(run.prefix, etcd_key)) else {
                continue;
            };
            last = Some((etcd_key, key));
            if !self.question.is_in(self.asked, &key) {
                continue;
            }
            let stored = match record {
                Some(kv) => Some(kube_read::Stored {
                    key,
                    etcd_key,
                    value: kv.value,
                    revision: kv.mod_revision,
                }),
                // The file has changed. The lookup fails with the place of the record.
                None => kube_read::stored(view, etcd_key, key)?,
            };
            let Some(stored) = stored else { continue };
            let checked = self.check(&stored)?;
            if let Some(Checked { chosen: Some(Chosen::Shown(Shown::Piece(rows))), .. }) =
                all.last_mut()
                && let Checked { chosen: Some(Chosen::Shown(Shown::Piece(row))), flawed: None } =
                    &checked
                && rows.append(row)
            {
                continue;
            }
            all.push(checked);
        }
        Ok(all)
    }

    fn check(&self, stored: &kube_read::Stored<'_>) -> Result<Checked, Error> {
        let ObjectKey { namespace, name, .. } = stored.key;
        let find_flaw = || {
            // An API server fails before it looks at labels.
            if self.hides(&stored.key) || !self.question.fields.may_match(namespace, name) {
                return None;
            }
            // `choose` reports an object that stays encrypted.
            let flawed = Flawed::find(stored, self.defined, self.question.configuration.as_ref());
            flawed.ok().flatten().map(Box::new)
        };
        let mut flawed = if self.skims { None } else { find_flaw() };
        let mut chosen = self.choose(stored, flawed.as_deref())?;
        let is_shown =
            !matches!(chosen, None | Some(Chosen::Shown(Shown::Not { .. } | Shown::Omitted(_))));
        if self.skims && !is_shown {
            flawed = find_flaw();
        }
        if is_shown
            && flawed.as_ref().is_some_and(|one| one.is_fatal && one.missing_version.is_none())
            && let Some(row) = self.form.unreadable(namespace, name, "<damaged>")
        {
            chosen = Some(Chosen::Shown(Shown::Piece(row)));
        }
        Ok(Checked { chosen, flawed })
    }

    fn hides(&self, key: &ObjectKey<'_>) -> bool {
        let options = self.question.options;
        Request::of(self.asked).hides(key, &options.objects, options.clean)
    }

    fn choose(
        &self,
        stored: &kube_read::Stored<'_>,
        flawed: Option<&Flawed>,
    ) -> Result<Option<Chosen>, Error> {
        let Question { fields, options, configuration, .. } = self.question;
        let ObjectKey { namespace, name, .. } = stored.key;
        if self.hides(&stored.key) {
            let object = decode(stored, configuration.as_ref(), None);
            let may_match =
                object.map_or(fields.may_match(namespace, name), |it| self.question.matches(&it));
            return Ok(may_match.then_some(Chosen::Shown(Shown::Hidden)));
        }
        if self.is_plain
            && let Some(piece) = self.form.stored_piece(stored.value, stored.revision)
        {
            return Ok(Some(Chosen::Shown(Shown::Piece(piece))));
        }

        // The second view has other names for some fields.
        let needs_whole =
            options.clean || (self.is_any_field && (flawed.is_some() || self.asked.is_second_view));
        let formatted = if needs_whole { None } else { self.piece_to_sort(stored) };
        let decoded = if formatted.is_some() { Some(&self.compared) } else { self.needed.as_ref() };
        let mut object =
            match decode(stored, configuration.as_ref(), decoded.filter(|_| !needs_whole)) {
                Ok(object) => object,
                Err(_) if !fields.may_match(namespace, name) => return Ok(None),
                Err(error) => {
                    let is_encrypted = match error {
                        kube::Error::Refused(Refused::Changed { .. }) => false,
                        kube::Error::Encrypted { .. } | kube::Error::Refused(_) => true,
                        _ => false,
                    };
                    let word = if is_encrypted { "<encrypted>" } else { "<damaged>" };
                    let piece = self.form.unreadable(namespace, name, word);
                    let why = error.to_string();
                    return Ok(Some(Chosen::Shown(Shown::Not { why, is_encrypted, piece })));
                }
            };
        let version = object.api_version().rsplit('/').next();
        let is_other = self.asked.version.as_deref().is_some_and(|asked| Some(asked) != version);
        let other_version = is_other.then(|| object.api_version().to_owned());
        if self.asked.is_second_view {
            events::convert(object.json_mut());
        }
        if !self.question.matches(&object) {
            return Ok(None);
        }
        if let Some(version) = other_version {
            let why = format!(
                "stored as {version}; conversion to another version requires an API server"
            );
            return Ok(Some(Chosen::Shown(Shown::Not { why, is_encrypted: false, piece: None })));
        }
        if options.clean {
            if !self.is_filtered
                && let Some(omission) = Omission::of(&object, Request::of(self.asked))
            {
                let caveats = Box::new(Caveats::of_omitted(&object, omission));
                return Ok(Some(Chosen::Shown(Shown::Omitted(caveats))));
            }
            object.clean();
        }

        let mut json = object.into_json();
        // The printer keeps all objects for a template.
        if needs_whole && self.form.has_paths() {
            self.needed.iter().for_each(|needed| needed.cut(&mut json));
        }
        let key = self.order.as_ref().map(|order| order.key(&json));
        let piece = formatted.map_or_else(|| self.form.piece(json), Ok);
        Ok(Some(match key {
            Some(key) => Chosen::Unsorted(Box::new((key, piece))),
            None => Chosen::Shown(Shown::Piece(piece.map_err(refused)?)),
        }))
    }

    /// Formats an object that will be sorted as it is stored. This only pays for protobuf, whose
    /// sort key can be decoded without the rest.
    fn piece_to_sort(&self, stored: &kube_read::Stored<'_>) -> Option<Piece> {
        let is_protobuf = matches!(kube::Stored::of(stored.value), kube::Stored::Protobuf(_));
        let is_possible = self.order.is_some() && is_protobuf && stored.revision > 0;
        is_possible.then(|| self.form.stored_piece(stored.value, stored.revision))?
    }
}

/// What to print of an object, and what is wrong with it.
struct Checked {
    chosen: Option<Chosen>,
    flawed: Option<Box<Flawed>>,
}

/// An object that matches the selectors.
enum Chosen {
    Shown(Shown),
    /// An object that must be sorted before it is printed. Errors are reported in the sorted order.
    Unsorted(Box<(SortKey, Result<Piece, view::Error>)>),
}

pub(super) enum Shown {
    Piece(Piece),
    /// A Secret that was not requested explicitly.
    Hidden,
    /// An object that must not be applied.
    Omitted(Box<Caveats>),
    /// The reason why the object cannot be read, and what to print instead, if anything.
    Not {
        why: String,
        is_encrypted: bool,
        piece: Option<Piece>,
    },
}
