//! Computes how much space Kubernetes resources, namespaces and objects use.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use serde::Serialize;

use super::{
    kube::Options as Objects,
    kube_changes::walk,
    kube_read::{Stored, configuration},
    kube_store::{Store, no_objects_error, with_store},
    kube_writers::{counter, writer},
};
use crate::{
    base::progress::Progress,
    error::Error,
    input::clock::Clock,
    jobs::{
        Answered, KeyName, ask,
        at::Reach,
        inspect::top::{Prediction, Records, Sums, measure},
        require_non_negative_revision,
    },
    keyspace::mvcc::stats::{self, Account, Grouping, KeyUse, Tally, Usage},
    kubernetes::kube::{
        ObjectKey, Prefixes, default_prefix, encryption::Configuration, managed_bytes, with_group,
    },
};

/// Depth to which keys are grouped. No object's key has this many parts, so that each group has the
/// objects of one resource and namespace.
const DEPTH: usize = 16;
/// Maximum number of parts between the prefix and the name of an object: the group, resource and
/// namespace of a custom resource.
const MAX_PARTS_BEFORE_NAME: usize = 3;
/// The part after the prefix in keys of namespaces.
const NAMESPACES: &[u8] = b"/namespaces/";

/// Selects the objects to count.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// How the input is read.
    pub objects: Objects,
    /// Maximum length of the lists of resources, namespaces, objects and writers.
    pub limit: usize,
    /// Whether to find [`Top::writers`]. That decodes each write since the last compaction.
    pub writers: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self { objects: Objects::default(), limit: 20, writers: false }
    }
}

/// The resources, namespaces and objects that use the most space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Top {
    /// Revision at which the input is read.
    pub revision: i64,
    /// Revision of the last compaction; −1 if the history was never compacted.
    pub compact_revision: i64,
    /// All records of the database.
    pub records: Records,
    /// How the bytes of the database are used.
    pub bytes: Account,
    /// The resources with the most bytes, the largest first.
    pub resources: Vec<Resource>,
    /// All other resources.
    pub other_resources: Others,
    /// The namespaces with the most bytes, the largest first.
    pub namespaces: Vec<Namespace>,
    /// All other namespaces.
    pub other_namespaces: Others,
    /// Whether some objects are counted without their namespace, because there are too many groups.
    pub lacks_namespaces: bool,
    /// Records of keys that are not objects, or not in the chosen namespace.
    pub other_keys: Sums,
    /// The objects with the most bytes, the largest first.
    pub objects: Vec<Object>,
    /// Space that compaction and defragmentation would free.
    pub prediction: Prediction,
    /// The clients with the most writes since the last compaction, the busiest first; `None`
    /// without [`Options::writers`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub writers: Option<Vec<Writer>>,
}

/// The writes of a client. Deletions name no client, and are not counted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Writer {
    /// Its name in `managedFields`, or else `(encrypted objects)`, `(unknown)` or `(others)`.
    pub manager: String,
    /// Number of values that it wrote.
    pub writes: u64,
    /// Bytes of these values.
    pub bytes: u64,
    /// The resource that it wrote most often.
    pub resource: String,
}

/// The objects of a resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Resource {
    /// The resource, such as `deployments.apps`.
    pub resource: String,
    /// Their records.
    #[serde(flatten)]
    pub sums: Sums,
}

/// The objects of a namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Namespace {
    /// The namespace; empty for cluster-scoped objects.
    pub namespace: String,
    /// Their records.
    #[serde(flatten)]
    pub sums: Sums,
}

/// The entries that a list leaves out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Others {
    /// Number of resources or namespaces.
    pub count: u64,
    /// Their records.
    #[serde(flatten)]
    pub sums: Sums,
}

/// An object, or another key, with all its records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Object {
    /// The resource; empty for a key that is not an object.
    pub resource: String,
    /// The namespace; empty for a cluster-scoped object.
    pub namespace: String,
    /// The name.
    pub name: String,
    /// The key in etcd.
    #[serde(flatten)]
    pub key: KeyName,
    /// Bytes of all its records.
    pub bytes: u64,
    /// Number of its records in the database, including its history.
    pub records: u64,
    /// Bytes of the newest value.
    pub value_bytes: u64,
    /// Bytes of `managedFields` in the newest value; `None` if the value cannot be read.
    pub managed_fields_bytes: Option<u64>,
    /// Number of writes since the object was created.
    pub version: i64,
}

/// Computes how much space each resource, namespace and object uses. Memory use does not grow with
/// the number of versions.
///
/// # Errors
/// If the input has no Kubernetes objects or cannot be read, a page or record is damaged, or the
/// revision is compacted or in the future.
pub fn top(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Answered<Top>, Error> {
    let objects = options.objects.at_moment(path, Reach::Db, progress)?;
    let options = &Options { objects, ..options.clone() };
    let encryption_config = options.objects.encryption_config.as_deref();
    let configuration = encryption_config.map(configuration).transpose()?;
    let stats_options = stats::Options {
        grouping: Grouping { depth: DEPTH, ..Grouping::default() },
        revision: Some(require_non_negative_revision(options.objects.revision)?),
        compaction: None,
        // The largest objects of one namespace need not be among the largest of the cluster.
        most: if options.objects.within.is_some() { usize::MAX } else { options.limit },
    };

    ask(path, &options.objects.reading.at_revision(options.objects.revision), progress, |input| {
        let (top, bytes, _) = measure(input, &stats_options, progress, |usage| {
            let mut prefixes = Prefixes::new(options.objects.prefix.as_deref());
            add_prefixes(usage, &mut prefixes);
            let keys = usage.prefixes.iter().map(|group| [group.prefix, b"name"].concat());
            let found = keys.filter_map(|key| Some(prefixes.find(&key)?.0.to_owned()));
            let (read_prefixes, others): (Vec<_>, Vec<_>) = found
                .collect::<BTreeSet<_>>()
                .into_iter()
                .partition(|prefix| prefixes.reads(prefix));
            if read_prefixes.is_empty() {
                let others: Vec<_> = others.iter().map(String::as_str).collect();
                return Err(no_objects_error(options.objects.prefix.as_deref(), &others).at(path));
            }
            let summarizer = UsageSummarizer {
                usage,
                prefixes: &prefixes,
                read_prefixes: &read_prefixes,
                options,
            };
            Ok(summarizer.top(configuration.as_ref()))
        })?;

        let mut top = Top { bytes, ..top? };
        if options.writers {
            let count = |store: &Store<'_>| {
                busiest_writers(store, options, configuration.as_ref(), progress)
            };
            top.writers = Some(with_store(input, &options.objects, progress, count)?.0);
        }
        Ok(top)
    })
}

/// Counts the writes of each field manager since the last compaction, and returns the busiest.
fn busiest_writers(
    store: &Store<'_>,
    options: &Options,
    encryption: Option<&Configuration>,
    progress: &dyn Progress,
) -> Result<Vec<Writer>, Error> {
    let clock = Clock::shared(store.input, progress)?;
    let mut writers = BTreeMap::<String, (Writer, BTreeMap<_, u64>)>::new();
    walk(
        (store.space, store.view),
        &store.layout.prefixes,
        store.space.compact_revision().saturating_add(1),
        progress,
        |key| options.objects.is_within(key),
        |change| {
            let not_before = change.written(&clock).not_before.map(|bound| bound.time);
            Some((
                writer(change, not_before, encryption)?,
                change.key,
                change.record.kv.value.len(),
            ))
        },
        |(manager, key, bytes)| {
            let (sums, resources) = counter(&mut writers, manager);
            sums.writes += 1;
            sums.bytes += bytes as u64;
            *resources.entry((key.resource, key.group)).or_default() += 1;
            Ok(())
        },
    )?;

    let mut writers =
        Vec::from_iter(writers.into_iter().filter_map(|(manager, (sums, resources))| {
            let ((resource, group), _) = resources.into_iter().max_by_key(|(_, writes)| *writes)?;
            Some(Writer { manager, resource: with_group(resource, group), ..sums })
        }));
    writers.sort_by_key(|client| Reverse(client.writes));
    writers.truncate(options.limit);
    Ok(writers)
}

/// Adds the prefixes below which there are namespaces. Objects below any other prefix count as
/// other keys, because no value is read to recognise them.
fn add_prefixes(usage: &Usage<'_>, prefixes: &mut Prefixes) {
    let live = usage.prefixes.iter().filter(|group| group.tally.live.records > 0);
    let namespaces = live.filter(|group| group.prefix.ends_with(NAMESPACES));
    let keys: Vec<_> = namespaces.map(|group| [group.prefix, b"default"].concat()).collect();
    if prefixes.add_clusters(keys.iter().map(Vec::as_slice)).is_empty() {
        let default = usage.prefixes.iter().find_map(|group| default_prefix(group.prefix));
        default.inspect(|prefix| prefixes.add(prefix));
    }
}

/// The use of the key space, and the prefixes that distinguish objects from other keys.
struct UsageSummarizer<'u, 'a> {
    usage: &'u Usage<'a>,
    prefixes: &'u Prefixes,
    /// The prefixes that are read and have keys.
    read_prefixes: &'u [String],
    options: &'u Options,
}

impl UsageSummarizer<'_, '_> {
    /// Sums the groups of keys by resource and by namespace. The caller fills in [`Top::bytes`] and
    /// [`Top::writers`].
    fn top(&self, configuration: Option<&Configuration>) -> Top {
        let mut resources = BTreeMap::<String, Tally>::new();
        let mut namespaces = BTreeMap::<String, Tally>::new();
        let mut other_keys = Tally::default();
        for group in &self.usage.prefixes {
            // A key needs a name to be parsed, but only its resource and namespace are used.
            let key = [group.prefix, b"name"].concat();
            match self.object(&key) {
                Some(object) => {
                    let resource = with_group(object.resource, object.group);
                    resources.entry(resource).or_default().add(&group.tally);
                    let namespace = object.namespace.to_owned();
                    namespaces.entry(namespace).or_default().add(&group.tally);
                }
                None => other_keys.add(&group.tally),
            }
        }

        let (resources, other_resources) = largest(resources, self.options.limit);
        let (namespaces, other_namespaces) = largest(namespaces, self.options.limit);
        let resource = |(resource, sums)| Resource { resource, sums };
        let namespace = |(namespace, sums)| Namespace { namespace, sums };
        let depth = |prefix: &String| {
            prefix.trim_start_matches('/').split('/').count() + MAX_PARTS_BEFORE_NAME
        };
        let is_wanted = |key_use: &&KeyUse<'_>| {
            self.options.objects.within.is_none() || self.object(key_use.key).is_some()
        };
        let heaviest = self.usage.heaviest.iter().filter(is_wanted).take(self.options.limit);
        Top {
            revision: self.usage.revision,
            compact_revision: self.usage.compact_revision,
            records: (&self.usage.total).into(),
            bytes: Account::default(),
            resources: resources.into_iter().map(resource).collect(),
            other_resources,
            namespaces: namespaces.into_iter().map(namespace).collect(),
            other_namespaces,
            lacks_namespaces: self
                .read_prefixes
                .iter()
                .any(|prefix| self.usage.depth < depth(prefix)),
            other_keys: (&other_keys).into(),
            writers: None,
            objects: heaviest.map(|key| self.describe(key, configuration)).collect(),
            prediction: (&self.usage.prediction).into(),
        }
    }

    /// Parses a key, unless it is outside the chosen namespace.
    fn object<'k>(&self, key: &'k [u8]) -> Option<ObjectKey<'k>> {
        // The Namespace object itself is not included, because all Namespaces are in one group of
        // keys.
        let within = self.options.objects.within.as_ref();
        self.prefixes.parse(key).filter(|key| within.is_none_or(|name| name == key.namespace))
    }

    /// Describes one of the largest keys, and measures the `managedFields` of its object.
    fn describe(&self, key_use: &KeyUse<'_>, configuration: Option<&Configuration>) -> Object {
        let key = self.object(key_use.key);
        let managed = key.and_then(|key| {
            let stored = Stored {
                key,
                etcd_key: key_use.key,
                value: key_use.value,
                revision: key_use.mod_revision,
            };
            managed_bytes(&stored.plaintext(configuration).ok()?)
        });
        Object {
            resource: key.map_or_else(String::new, |key| with_group(key.resource, key.group)),
            namespace: key.map_or("", |key| key.namespace).to_owned(),
            name: key.map_or("", |key| key.name).to_owned(),
            key: key_use.key.into(),
            bytes: key_use.records.bytes,
            records: key_use.records.records,
            value_bytes: key_use.value_bytes,
            managed_fields_bytes: managed,
            version: key_use.version,
        }
    }
}

/// Returns the entries with the most bytes, and the sum of all others.
fn largest(entries: BTreeMap<String, Tally>, limit: usize) -> (Vec<(String, Sums)>, Others) {
    let mut entries: Vec<(String, Tally)> = entries.into_iter().collect();
    entries.sort_by_key(|(_, tally)| Reverse(tally.bytes()));
    let rest = entries.split_off(limit.min(entries.len()));
    let mut sum = Tally::default();
    rest.iter().for_each(|(_, tally)| sum.add(tally));
    let listed = entries.iter().map(|(name, tally)| (name.clone(), tally.into()));
    (listed.collect(), Others { count: rest.len() as u64, sums: (&sum).into() })
}
