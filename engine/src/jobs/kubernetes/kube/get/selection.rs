//! Selects and formats the objects of one resource, in parallel.

use rayon::prelude::*;

use super::{KeyPair, Layout, Query, Run, ahead, view_error};
use crate::{
    error::Error,
    input::in_place::ValueReader,
    jobs::{
        kubernetes::kube::{Caveats, Explicitness, Flawed, Flaws, Omission, decode},
        kubernetes::kube_read::{self, BATCH},
    },
    keyspace::mvcc::View,
    kubernetes::kube::{
        self, Fields, ObjectKey,
        encryption::Refused,
        view::{self, Form, Order, Piece, Resource, ResourceRequest, SortKey, events},
    },
};

/// Maximum number of Pods that are checked in full for a table. Their rows need only a small part
/// of their bytes.
const MAX_CHECKED_PODS: usize = 10_000;

/// Numbers of objects in a batch, and in each parallel task of a batch. The rows of Pods are short
/// and quickly made, so the threads take more of them at a time.
const POD_BATCH_AND_TASK: (usize, usize) = (16 * BATCH, 256);
const BATCH_AND_TASK: (usize, usize) = (BATCH, 8);

/// Where the objects of one resource come from.
#[derive(Clone, Copy)]
pub(super) enum Objects<'o> {
    /// They are read from the db.
    Stored { view: &'o View<'o>, values: ValueReader<'o>, runs: &'o [Run<'o>] },
    /// They were read from the WAL.
    Past(&'o [kube_read::Stored<'o>]),
}

/// Selects and formats the objects of one resource.
pub(super) struct Selection<'a> {
    query: &'a Query<'a>,
    request: &'a ResourceRequest,
    form: Form<'a>,
    order: Option<Order<'a>>,
    /// Fields that the selectors and the order look at.
    compared_fields: Fields,
    /// The compared fields, and those that the format needs; `None` for all fields.
    needed_fields: Option<Fields>,
    /// Whether the options can name any field. An object with a flaw is then decoded whole, so that
    /// it does not depend on these fields whether the object counts as damaged.
    may_use_any_field: bool,
    /// Whether all objects are shown, in key order and unchanged.
    is_plain: bool,
    /// The resource against which objects are checked for flaws; `None` if its definition may be
    /// that of another cluster.
    definition: Option<&'a Resource>,
    /// Whether an object is only checked for flaws if it cannot be shown.
    pub(super) skims: bool,
    /// Whether the objects that must not be applied are left out already.
    is_filtered: bool,
}

impl<'a> Selection<'a> {
    /// Prepares the output for one resource.
    pub(super) fn new(
        query: &'a Query<'a>,
        request: &'a ResourceRequest,
        form: Form<'a>,
        layout: &Layout<'_>,
        runs: &[Run<'_>],
        is_filtered: bool,
    ) -> Self {
        let may_use_any_field = !query.options.field_selector.is_empty()
            || query.options.sort_by.is_some()
            || form.has_paths();
        let order = query.options.sort_by.as_deref().or(form.order()).map(Order::new);
        let with_compared = |mut fields: Fields| {
            query.labels.add_needs(&mut fields);
            query.fields.add_needs(&mut fields);
            order.iter().for_each(|order| order.add_needs(&mut fields));
            fields
        };
        let (compared_fields, needed_fields) =
            (with_compared(Fields::default()), form.fields().map(with_compared));

        let is_plain = !may_use_any_field
            && order.is_none()
            && !request.is_second_view
            && request.version.is_none()
            && query.options.selector.is_empty()
            && !query.options.clean;
        let definition = (layout.coverage.clusters.len() < 2).then_some(&*request.resource);
        let objects = runs.iter().copied().flat_map(Run::objects);
        let mut objects = objects.filter(|(_, key)| query.is_in_namespace(request, key));
        let skims = is_plain && form.wants_scout() && objects.nth(MAX_CHECKED_PODS).is_some();
        Self {
            query,
            request,
            form,
            order,
            compared_fields,
            needed_fields,
            may_use_any_field,
            is_plain,
            definition,
            skims,
            is_filtered,
        }
    }

    /// Prints the objects that match the selectors, and adds their flaws to `flaws`. Objects that
    /// must be sorted are collected first.
    pub(super) fn print(
        &self,
        objects: Objects<'_>,
        flaws: &mut Flaws,
        print: &mut dyn FnMut(ObjectOutput) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut to_sort = Vec::new();
        let mut consume = |Checked { chosen, flawed }| {
            flawed.into_iter().for_each(|flawed| flaws.add(*flawed));
            match chosen {
                Some(Chosen::Ready(shown)) => print(shown)?,
                Some(Chosen::Unsorted(unsorted)) => to_sort.push(*unsorted),
                None => {}
            }
            Ok(())
        };
        match objects {
            Objects::Stored { view, values, runs } if values.are_compressed() => {
                self.each_compressed(view, values, runs, &mut consume)?
            }
            Objects::Stored { view, runs, .. } => self.each_stored(view, runs, &mut consume)?,
            Objects::Past(objects) => {
                objects.iter().try_for_each(|object| consume(self.check(object)?))?
            }
        }

        if let Some(order) = &self.order {
            for piece in order.sort(to_sort).map_err(view_error)? {
                self.query.progress.go_on()?;
                print(ObjectOutput::Piece(piece.map_err(view_error)?))?;
            }
        }
        Ok(())
    }

    /// Like [`Selection::each_stored`], but in batches that are as large as possible, because each
    /// can cost a pass over the file.
    fn each_compressed(
        &self,
        view: &View<'_>,
        values: ValueReader<'_>,
        runs: &[Run<'_>],
        consume: &mut impl FnMut(Checked) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let objects = runs
            .iter()
            .copied()
            .flat_map(Run::objects)
            .filter(|(_, key)| self.query.is_in_namespace(self.request, key));
        let objects = objects
            .filter_map(|(etcd_key, key)| kube_read::stored(view, etcd_key, key).transpose());
        for batch in
            values.batches(objects, |object| self.form.piece_bytes(values.len_bytes(object.value)))
        {
            let choose = |object: &kube_read::Stored<'_>, value: &[u8]| {
                self.check(&kube_read::Stored { value, ..*object })
            };
            let chosen = values.map(&batch?, |object| object.value, self.query.progress, choose)?;
            chosen.into_iter().try_for_each(|checked| consume(checked?))?;
        }
        Ok(())
    }

    /// Passes the objects of `runs` that match the selectors to `consume`, in order.
    fn each_stored(
        &self,
        view: &View<'_>,
        runs: &[Run<'_>],
        consume: &mut impl FnMut(Checked) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let (batch_size, task_size) =
            if self.scouts() { POD_BATCH_AND_TASK } else { BATCH_AND_TASK };
        let batches = runs
            .iter()
            .flat_map(|run| run.keys.chunks(batch_size).map(move |keys| (run.prefix, keys)));
        for (prefix, keys) in batches {
            self.query.progress.go_on()?;
            let records = view.encoded(keys);
            let choose = |(keys, records)| self.choose_all(view, Run { prefix, keys }, records);
            // Hostile files have a resource for each key, and waking another thread takes longer
            // than one object.
            let chosen: Vec<_> = if keys.len() <= task_size {
                vec![choose((keys, records))]
            } else {
                keys.par_chunks(task_size)
                    .zip(records.par_chunks(task_size))
                    .with_max_len(4)
                    .map(choose)
                    .collect()
            };
            for task_result in chosen {
                task_result?.into_iter().try_for_each(&mut *consume)?;
            }
        }
        Ok(())
    }

    /// Returns whether rows are made from only some parts of each record, as in a plain table of
    /// Pods.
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
        let mut results = Vec::new();
        let mut last: Option<KeyPair<'_>> = None;
        let scouts = self.scouts() && self.query.options.namespace.is_none();
        for (&etcd_key, record) in run.keys.iter().zip(ahead::decode_records(records, scouts)) {
            let key =
                last.and_then(|(last_etcd_key, last)| last.neighbour(last_etcd_key, etcd_key));
            let Some(key) = key.or_else(|| ObjectKey::parse(run.prefix, etcd_key)) else {
                continue;
            };
            last = Some((etcd_key, key));
            if !self.query.is_in_namespace(self.request, &key) {
                continue;
            }
            let stored = match record {
                Some(kv) => Some(kube_read::Stored {
                    key,
                    etcd_key,
                    value: kv.value,
                    revision: kv.mod_revision,
                }),
                // The file has changed. Looking the key up again gives an error that locates the
                // record.
                None => kube_read::stored(view, etcd_key, key)?,
            };
            let Some(stored) = stored else { continue };

            let checked = self.check(&stored)?;
            // Consecutive rows are joined into one piece.
            if let Some(Checked { chosen: Some(Chosen::Ready(ObjectOutput::Piece(rows))), .. }) =
                results.last_mut()
                && let Checked {
                    chosen: Some(Chosen::Ready(ObjectOutput::Piece(row))),
                    flawed: None,
                } = &checked
                && rows.append(row)
            {
                continue;
            }
            results.push(checked);
        }
        Ok(results)
    }

    /// Selects and formats an object, and looks for a flaw in it. In a table, the row of an object
    /// with a fatal flaw says that it is damaged.
    fn check(&self, stored: &kube_read::Stored<'_>) -> Result<Checked, Error> {
        let ObjectKey { namespace, name, .. } = stored.key;
        let find_flaw = || {
            // An API server fails before it looks at labels.
            if self.hides(&stored.key) || !self.query.fields.may_match(namespace, name) {
                return None;
            }
            // `choose` reports an object that stays encrypted.
            let flawed = Flawed::find(stored, self.definition, self.query.configuration.as_ref());
            flawed.ok().flatten().map(Box::new)
        };

        let mut flawed = if self.skims { None } else { find_flaw() };
        let mut chosen = self.choose(stored, flawed.as_deref())?;
        let is_shown = !matches!(
            chosen,
            None | Some(Chosen::Ready(ObjectOutput::Unreadable { .. } | ObjectOutput::Omitted(_)))
        );
        if self.skims && !is_shown {
            flawed = find_flaw();
        }
        if is_shown
            && flawed.as_ref().is_some_and(|flaw| flaw.is_fatal && flaw.missing_version.is_none())
            && let Some(row) = self.form.unreadable(namespace, name, "<damaged>")
        {
            chosen = Some(Chosen::Ready(ObjectOutput::Piece(row)));
        }
        Ok(Checked { chosen, flawed })
    }

    /// Returns whether an object is a Secret or similar that was not requested explicitly.
    fn hides(&self, key: &ObjectKey<'_>) -> bool {
        let options = self.query.options;
        Explicitness::of(self.request).hides(key, &options.objects, options.clean)
    }

    /// Decodes as much of an object as necessary, and returns what to print for it; `None` if it
    /// does not match the selectors.
    fn choose(
        &self,
        stored: &kube_read::Stored<'_>,
        flawed: Option<&Flawed>,
    ) -> Result<Option<Chosen>, Error> {
        let Query { fields, options, configuration, .. } = self.query;
        let ObjectKey { namespace, name, .. } = stored.key;
        if self.hides(&stored.key) {
            let object = decode(stored, configuration.as_ref(), None);
            let may_match =
                object.map_or(fields.may_match(namespace, name), |it| self.query.matches(&it));
            return Ok(may_match.then_some(Chosen::Ready(ObjectOutput::Hidden)));
        }
        if self.is_plain
            && let Some(piece) = self.form.stored_piece(stored.value, stored.revision)
        {
            return Ok(Some(Chosen::Ready(ObjectOutput::Piece(piece))));
        }

        // In the group `events.k8s.io`, some fields of an Event have other names.
        let needs_whole = options.clean
            || (self.may_use_any_field && (flawed.is_some() || self.request.is_second_view));
        let formatted = if needs_whole { None } else { self.piece_to_sort(stored) };
        let fields_to_decode = if formatted.is_some() {
            Some(&self.compared_fields)
        } else {
            self.needed_fields.as_ref()
        };
        let mut object =
            match decode(stored, configuration.as_ref(), fields_to_decode.filter(|_| !needs_whole))
            {
                Ok(object) => object,
                Err(_) if !fields.may_match(namespace, name) => return Ok(None),
                Err(error) => {
                    let is_encrypted = match error {
                        kube::Error::Refused(Refused::Changed { .. }) => false,
                        kube::Error::Encrypted { .. } | kube::Error::Refused(_) => true,
                        _ => false,
                    };
                    let placeholder = if is_encrypted { "<encrypted>" } else { "<damaged>" };
                    let piece = self.form.unreadable(namespace, name, placeholder);
                    let reason = error.to_string();
                    return Ok(Some(Chosen::Ready(ObjectOutput::Unreadable {
                        reason,
                        is_encrypted,
                        piece,
                    })));
                }
            };

        let version = object.api_version().rsplit('/').next();
        let is_other_version =
            self.request.version.as_deref().is_some_and(|wanted| Some(wanted) != version);
        let other_version = is_other_version.then(|| object.api_version().to_owned());
        if self.request.is_second_view {
            events::convert(object.json_mut());
        }
        if !self.query.matches(&object) {
            return Ok(None);
        }
        if let Some(version) = other_version {
            let reason = format!(
                "stored as {version}; conversion to another version requires an API server"
            );
            return Ok(Some(Chosen::Ready(ObjectOutput::Unreadable {
                reason,
                is_encrypted: false,
                piece: None,
            })));
        }
        if options.clean {
            if !self.is_filtered
                && let Some(omission) = Omission::of(&object, Explicitness::of(self.request))
            {
                let caveats = Box::new(Caveats::of_omitted(&object, omission));
                return Ok(Some(Chosen::Ready(ObjectOutput::Omitted(caveats))));
            }
            object.clean();
        }

        let mut json = object.into_json();
        // For a template, the printer keeps all objects in memory, so drop the unneeded fields.
        if needs_whole && self.form.has_paths() {
            self.needed_fields.iter().for_each(|fields| fields.cut(&mut json));
        }
        let key = self.order.as_ref().map(|order| order.key(&json));
        let piece = formatted.map_or_else(|| self.form.piece(json), Ok);
        Ok(Some(match key {
            Some(key) => Chosen::Unsorted(Box::new((key, piece))),
            None => Chosen::Ready(ObjectOutput::Piece(piece.map_err(view_error)?)),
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
    /// An object that can be printed at once.
    Ready(ObjectOutput),
    /// An object that must be sorted before it is printed. Errors are reported in the sorted order.
    Unsorted(Box<(SortKey, Result<Piece, view::Error>)>),
}

/// What the output gets for an object that matches the selectors.
pub(super) enum ObjectOutput {
    /// The formatted object.
    Piece(Piece),
    /// A Secret that was not requested explicitly.
    Hidden,
    /// An object that must not be applied.
    Omitted(Box<Caveats>),
    /// The reason why the object cannot be read, and what to print instead, if anything.
    Unreadable { reason: String, is_encrypted: bool, piece: Option<Piece> },
}
