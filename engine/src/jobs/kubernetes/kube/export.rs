//! Writes every Kubernetes object to its own YAML file.

use std::{
    collections::{HashMap, HashSet},
    fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use serde::Serialize;
use sha2::{Digest as _, Sha256};

use super::{
    Options, Restoring, decode,
    namespace::{self, Scope},
};
use crate::{
    base::os::{self, FlattenedError, SystemFault},
    base::parallel,
    base::progress::{Progress, Step},
    base::staging::{IoError, Stage},
    error::Error,
    jobs::kubernetes::kube_wanted::WantedObjects,
    jobs::{
        Answered, Sink,
        at::Reach,
        kubernetes::kube_read::{Stored, configuration, render_to_sink},
        kubernetes::kube_store::ask_checked_store,
        reading::sink::sink_error,
        writing::{new_directory, sources},
    },
    kubernetes::kube::{
        Fields, ObjectKey,
        view::yaml::{Place, write, write_stored},
        with_group,
    },
};

/// Maximum length of an escaped name, in bytes. Filesystems usually allow 255, which leaves room
/// for a digest and the extension.
const MAX_NAME_BYTES: usize = 200;
/// Number of files that are written in parallel.
const FILES_PER_BATCH: usize = 1024;

/// The result of an export.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Exported {
    /// Whether this was a dry run, which writes nothing.
    pub dry_run: bool,
    /// Number of objects that were written, or would be written.
    pub objects: u64,
    /// Objects that could not be decoded.
    pub unreadable: Vec<Unreadable>,
    /// Number of stored objects that were not looked at. [`Coverage`](super::Coverage) tells why.
    pub skipped: u64,
    /// What is left out and what else is needed, if the files are for `kubectl apply`.
    #[serde(flatten)]
    pub restoring: Option<Restoring>,
}

/// An object that was not written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Unreadable {
    /// Path that its file would have in the directory.
    pub file: PathBuf,
    /// The reason why the object could not be decoded.
    pub reason: String,
}

/// Writes each object to `cluster/RESOURCE/NAME.yaml` or `namespaces/NAMESPACE/RESOURCE/NAME.yaml`
/// in a new directory. The directory appears only once all files are on disk. `dry_run` only checks
/// the target and reads the objects.
///
/// `clean` leaves out the fields that `kubectl apply` would reject, Events, finished Jobs and Pods,
/// and the objects that the cluster recreates. It writes webhook configurations, policy bindings
/// and APIServices to `webhooks/RESOURCE/NAME.yaml`, which kubectl reads last.
///
/// # Errors
/// If the directory exists or cannot be created, the input has no Kubernetes objects, or
/// [`objects`](super::objects) fails. With `clean`, also if the SHA-256 of a snapshot fails;
/// otherwise that is a finding of the state.
pub fn export(
    path: &Path,
    target: &Path,
    options: &Options,
    clean: bool,
    dry_run: bool,
    progress: &dyn Progress,
) -> Result<Answered<Exported>, Error> {
    write_tree(path, target, options, None, clean, dry_run, progress)
}

/// Like [`export`], but writes only one namespace and the objects in it.
///
/// # Errors
/// As [`export`], and if no cluster or several clusters in the input have the namespace.
pub fn export_namespace(
    path: &Path,
    target: &Path,
    options: &Options,
    namespace: &str,
    clean: bool,
    dry_run: bool,
    progress: &dyn Progress,
) -> Result<Answered<Exported>, Error> {
    write_tree(path, target, options, Some(namespace), clean, dry_run, progress)
}

/// Writes the objects of `namespace`, or all objects, to a temporary directory, and then renames
/// that to `target`.
fn write_tree(
    path: &Path,
    target: &Path,
    options: &Options,
    namespace: Option<&str>,
    clean: bool,
    dry_run: bool,
    progress: &dyn Progress,
) -> Result<Answered<Exported>, Error> {
    let options = &options.at_moment(path, Reach::Db, progress)?;
    let target = new_directory(&sources(path, &options.reading), target, progress)?;

    // `clean` removes the status anyway.
    let status = clean.then_some("status");
    let managed = (!options.managed_fields).then_some("metadata.managedFields");
    let fields = Fields::without(managed.into_iter().chain(status));
    let configuration = options.encryption_config.as_deref().map(configuration).transpose()?;
    let configuration = configuration.as_ref();
    let render = |stored: &Stored<'_>| {
        let text = if clean {
            decode(stored, configuration, Some(&fields)).map(|mut object| {
                object.clean();
                write(object.into_json(), Place::Document)
            })
        } else {
            let value = stored.plaintext(configuration);
            value.and_then(|value| write_stored(&value, &fields, stored.revision, Place::Document))
        };
        Some((object_path(&stored.key, clean), text.map_err(|error| error.to_string())))
    };

    let exported =
        ask_checked_store(path, (options, &options.reading), clean, progress, |store| {
            store.ask_one_cluster((clean || namespace.is_some(), namespace), |store| {
                store.require_objects()?;
                WantedObjects {
                    arguments: Vec::new(),
                    namespace: namespace.map(str::to_owned),
                    by_default: |_| true,
                }
                .limit_answer(store, options);
                let (keys, restoring) = match namespace {
                    _ if clean => {
                        let scope = Scope { namespace, requests: &[], matches: &|_| true };
                        let (keys, restoring) =
                            namespace::restorable(store, &scope, configuration, progress)?;
                        (keys, Some(restoring))
                    }
                    Some(name) => (namespace::namespace_keys(store, name)?, None),
                    None => (store.layout.objects().collect(), None),
                };
                // Each attempt to read the input writes its own tree. The tree of a failed attempt is
                // removed.
                let mut tree = Tree::new(&target, dry_run);
                (tree.written.skipped, tree.written.restoring) =
                    (store.layout.coverage.skipped(), restoring);
                render_to_sink(store.view, &keys, progress, render, &mut tree)?;
                Ok(tree)
            })
        })?;

    let Answered { answer: mut tree, committed, state } = exported;
    tree.write().map_err(sink_error)?;
    if let Some(stage) = tree.stage {
        let stage = stage?;
        progress.step(Step::Sync, stage.path());
        sync(&stage)?;
        progress.go_on()?;
        progress.step(Step::Rename, &target);
        stage.commit()?;
    }
    Ok(Answered { answer: tree.written, committed, state })
}

/// Syncs the whole filesystem once. Syncing thousands of files one by one would take minutes.
fn sync(stage: &Stage) -> Result<(), IoError> {
    os::sync_file_system(stage.handle()).map_err(IoError::at("sync", stage.path()))
}

/// Returns the path of an object's file. Names come from the input and can be any text, so
/// characters with a meaning in paths are escaped.
fn object_path(key: &ObjectKey<'_>, clean: bool) -> PathBuf {
    let resource = escape(&with_group(key.resource, key.group));
    let directory = match key.namespace {
        "" if clean && key.is_applied_last() => PathBuf::from("webhooks"),
        "" => PathBuf::from("cluster"),
        namespace => Path::new("namespaces").join(escape(namespace)),
    };
    directory.join(resource).join(escape(key.name) + ".yaml")
}

/// Escapes a component of a path. Letters, digits and the punctuation of Kubernetes names are kept.
/// Every other byte becomes `%` and two hex digits, as in URLs.
fn escape(name: &str) -> String {
    let mut escaped = String::with_capacity(name.len());
    for (position, byte) in name.bytes().enumerate() {
        let is_safe = byte.is_ascii_alphanumeric()
            || b"-_:@+=,".contains(&byte)
            || byte == b'.' && position > 0;
        if is_safe {
            escaped.push(char::from(byte));
        } else {
            escaped.push_str(&format!("%{byte:02X}"));
        }
    }

    // The digest keeps long names with the same beginning apart.
    if escaped.len() > MAX_NAME_BYTES {
        let digest = Sha256::digest(name);
        escaped.truncate(MAX_NAME_BYTES);
        escaped.push('~');
        escaped.push_str(&hex::encode(&digest[..8]));
    }
    escaped
}

/// The tree that one attempt writes.
struct Tree {
    /// The temporary directory; `None` for a dry run.
    stage: Option<Result<Stage, IoError>>,
    written: Exported,
    /// Files that are not written yet.
    pending: Vec<(PathBuf, String)>,
    /// For each path that several objects map to, the last number that [`numbered`] was given.
    duplicates: HashMap<PathBuf, usize>,
}

impl Tree {
    fn new(target: &Path, dry_run: bool) -> Self {
        let stage = (!dry_run).then(|| Stage::directory(target));
        let written = Exported { dry_run, ..Exported::default() };
        Self { stage, written, pending: Vec::new(), duplicates: HashMap::new() }
    }

    /// Writes the pending files in parallel. A file whose path is taken gets a numbered name.
    fn write(&mut self) -> io::Result<()> {
        let pending = std::mem::take(&mut self.pending);
        self.written.objects += pending.len() as u64;
        let stage = match &self.stage {
            None => return Ok(()),
            Some(Ok(stage)) => stage.path(),
            Some(Err(error)) => {
                return Err(with_context(&error.to_string(), &error.source));
            }
        };

        let mut names = HashSet::with_capacity(pending.len());
        // Decide here which of several equal names comes first, so that the result does not depend
        // on the threads.
        let is_first: Vec<bool> = pending.iter().map(|(file, _)| names.insert(file)).collect();
        let written: Vec<io::Result<bool>> =
            parallel::map_owned(pending.iter().zip(is_first), |((file, text), is_first)| {
                Ok(is_first && create_new_file(&stage.join(file), text)?)
            });

        for (written, (file, text)) in written.into_iter().zip(&pending) {
            if !written? {
                let number = self.duplicates.entry(file.clone()).or_insert(1);
                loop {
                    *number += 1;
                    if create_new_file(&stage.join(numbered(file, *number)), text)? {
                        break;
                    }
                }
            }
        }
        Ok(())
    }
}

impl Sink<(PathBuf, Result<String, String>)> for Tree {
    fn push(&mut self, (file, text): (PathBuf, Result<String, String>)) -> io::Result<()> {
        match text {
            Ok(text) => self.pending.push((file, text)),
            Err(reason) => self.written.unreadable.push(Unreadable { file, reason }),
        }
        if self.pending.len() == FILES_PER_BATCH { self.write() } else { Ok(()) }
    }
}

/// Returns another name for a file: `NAME~2.yaml`. No escaped name has a tilde and a single digit.
fn numbered(file: &Path, number: usize) -> PathBuf {
    let name = file.file_stem().unwrap_or_default().to_string_lossy();
    file.with_file_name(format!("{name}~{number}.yaml"))
}

/// Writes a new file. Returns false if the file exists.
fn create_new_file(path: &Path, text: &str) -> io::Result<bool> {
    match open(path)
        .and_then(|mut file| file.write_all(text.as_bytes()).and_then(|()| os::close(file)))
    {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
        Err(error) => Err(with_context(&format!("cannot write {}", path.display()), &error)),
    }
}

/// Returns a copy of `error` whose message begins with `context`.
fn with_context(context: &str, error: &io::Error) -> io::Error {
    let flattened = FlattenedError::new(format!("{context}: {error}"), SystemFault::of(error));
    io::Error::new(error.kind(), flattened)
}

/// Creates a file, and its directory if necessary. Objects can contain secrets, so only the owner
/// may read the file.
fn open(path: &Path) -> io::Result<fs::File> {
    use crate::base::os::OpenOptionsExt as _;
    let create = || fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    match (create(), path.parent()) {
        (Err(error), Some(directory)) if error.kind() == io::ErrorKind::NotFound => {
            create_directory(directory)?;
            create()
        }
        (opened, _) => opened,
    }
}

/// Creates a private directory and its parents. Unlike `create_dir_all`, it never fails with
/// `AlreadyExists`, which [`create_new_file`] would take for a second object of the same name.
fn create_directory(path: &Path) -> io::Result<()> {
    use crate::base::os::DirBuilderExt as _;
    let create = || match fs::DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        created => created,
    };
    match (create(), path.parent()) {
        (Err(error), Some(parent)) if error.kind() == io::ErrorKind::NotFound => {
            create_directory(parent).and_then(|()| create())
        }
        (created, _) => created,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_with_the_same_name_get_a_file_each() {
        let dir = tempfile::tempdir().unwrap();
        let mut tree = Tree::new(&dir.path().join("tree"), false);
        for text in ["1", "2", "3"] {
            tree.push(("a/b.c.yaml".into(), Ok(text.to_owned()))).unwrap();
            if text == "2" {
                tree.write().unwrap();
            }
        }
        tree.write().unwrap();
        assert_eq!(tree.written.objects, 3);
        let stage = tree.stage.as_ref().unwrap().as_ref().unwrap().path();
        let text = |name: &str| fs::read_to_string(stage.join("a").join(name)).unwrap();
        assert_eq!(["b.c.yaml", "b.c~2.yaml", "b.c~3.yaml"].map(text), ["1", "2", "3"]);
    }

    #[test]
    fn no_name_leads_out_of_the_tree() {
        let place = |namespace, name| {
            let key = ObjectKey { group: "a.b", resource: "cs", namespace, name };
            object_path(&key, false).display().to_string()
        };
        assert_eq!(place("shop", "system:x.y"), "namespaces/shop/cs.a.b/system:x.y.yaml");
        assert_eq!(place("..", ".."), "namespaces/%2E./cs.a.b/%2E..yaml");
        assert_eq!(place("", "a\0/\\é"), "cluster/cs.a.b/a%00%2F%5C%C3%A9.yaml");
        let (one, other) = ("a".repeat(300), "a".repeat(301));
        assert!(escape(&one).len() < 230 && escape(&one) != escape(&other));
    }
}
