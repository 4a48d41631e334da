//! Arguments of the `kube` commands.

use std::{path::PathBuf, time::Duration};

use clap::{Args, Subcommand, ValueEnum};

use super::{At, Format, Period, Reading, Sides};

/// Questions about the Kubernetes objects in a file.
#[derive(Debug, Subcommand)]
pub enum Kube {
    /// Show objects, like `kubectl get`.
    #[command(
        after_help = "TYPE is a resource type in kubectl syntax, such as pods, po, deployments.apps or a custom resource. Without TYPE, or with `all`, the command shows every resource except Secrets. If you also pass --clean, the output contains the objects needed to restore the namespace, or the cluster with -A, including its Secrets. Events and automatically recreated objects are omitted. --clean prints a finished Job or Pod only if you specify its name.\n\nThe exit code is 1 if an object is missing or encrypted, or if an API server could not read it.\n\nExample:\n  etcdsnap kube get /var/lib/etcd pods -A -o wide\n  etcdsnap kube get backup.db deployment/web -n shop -o yaml --rev 81234\n  etcdsnap kube get backup.db all -n shop --clean > shop.yaml"
    )]
    Get(Box<Get>),
    /// List deleted objects, or print them as YAML for `kubectl apply`.
    #[command(
        after_help = "The command looks for deleted objects in the history (compacted by Kubernetes every five minutes), then in the WAL, and finally on free db pages. A snapshot has no WAL, so more deleted objects can be recovered from a data dir. Copy the data dir as soon as possible, because etcd overwrites free pages.\n\nWithout TYPE, Events are omitted; specify `all` to include them. With --clean and without TYPE, automatically recreated objects (such as the Pods of a Deployment) are also omitted, and a deleted namespace is printed as it was when its deletion began. --clean prints a finished Job or Pod only if you specify its name.\n\nThe exit code is 1 if an object cannot be read, is encrypted, or was not found.\n\nExample:\n  etcdsnap kube deleted /var/lib/etcd -n shop\n  etcdsnap kube deleted /var/lib/etcd -n shop --clean > shop.yaml\n  kubectl apply --server-side -f shop.yaml"
    )]
    Deleted(Box<Deleted>),
    /// Find objects that an API server cannot read, and show how to repair them.
    #[command(
        after_help = "A single unreadable object causes all list requests for its resource type to fail, and `kubectl delete` cannot remove such an object. If an unknown field or kind may come from a newer Kubernetes release, the command only prints a warning. The exit code is 1 if an object is broken, or if it is encrypted and could not be checked.\n\nExample:\n  etcdsnap kube check backup.db --encryption-config /etc/kubernetes/enc.yaml"
    )]
    Check(Survey),
    /// Show which objects use the space, and which clients write the most.
    #[command(
        after_help = "The command shows db record sizes by resource, namespace and object. History consists of older versions and deleted objects, which compaction removes. The file itself shrinks only when defragmented.\n\nExample:\n  etcdsnap kube top /var/lib/etcd --limit 10"
    )]
    Top(Top),
    /// Write every object to its own YAML file.
    #[command(
        after_help = "Cluster-scoped objects are written to DIR/cluster/RESOURCE, and namespaced objects to DIR/namespaces/NAMESPACE/RESOURCE. With --clean, Events, finished Jobs and Pods, and automatically recreated objects are omitted, and objects that kubectl must apply last are written to DIR/webhooks/RESOURCE. DIR appears only after all objects have been written. The exit code is 1 if an object cannot be read or is encrypted.\n\nExample:\n  etcdsnap kube export backup.db shop -n shop --clean\n  etcdsnap kube export backup.db cluster-as-yaml --clean \\\n    --encryption-config /etc/kubernetes/enc.yaml"
    )]
    Export(Export),
    /// Show when objects changed, which client changed them, and how.
    #[command(
        after_help = "The command shows every version that is still in the file, with the old and new value of each field. Kubernetes compacts the history every five minutes, but --past adds older versions from the WAL. For versions that are no longer available, the command shows only the last write that each client made to the object. Kubernetes does not record the name of a client that deletes an object or only removes fields. Without TYPE, the command shows all changes in the namespace, excluding Events and Leases.\n\nPATH can also be a directory of backups. The command then shows the backups in which an object appeared, changed and was last seen, along with recovery instructions.\n\nExample:\n  etcdsnap kube history /var/lib/etcd deployment/web -n shop\n  etcdsnap kube history backup.db -A --since 10m"
    )]
    History(Box<History>),
    /// Compare the objects of two inputs or two revisions, field by field.
    #[command(
        after_help = "The command lists created, changed and deleted objects. Events and frequently changing fields are compared only with --all-fields. The exit code is 1 if any objects differ.\n\nExample:\n  etcdsnap kube diff yesterday.db today.db\n  etcdsnap kube diff /var/lib/etcd --from 81234 -n shop"
    )]
    Diff(Box<Diff>),
    /// Print the changes of objects as a Kubernetes audit log.
    #[command(
        after_help = "Each line is an audit.k8s.io/v1 event in JSON. etcd does not record who sent a request, so `user` is always empty. `userAgent` is the client's name in managedFields, and a patch appears as an update. Read requests and failed requests are not recorded in the file.\n\nFor compacted versions, only the creation event and the last change by each client are available. Sort by `stageTimestamp` to see all events in order. The annotations mark each event as reconstructed and give the time range in which it occurred.\n\nExample:\n  etcdsnap kube audit /var/lib/etcd > audit.jsonl\n  etcdsnap kube audit backup.db | jq 'select(.objectRef.resource == \"secrets\")'"
    )]
    Audit(Audit),
    /// List the certificates in objects, with their signer, use and expiry date.
    #[command(
        after_help = "The command searches Secrets, ConfigMaps, webhooks and other objects. It never shows private keys.\n\nThe exit code is 1 if a certificate has expired or expires within --warn-before, or if an object cannot be read, such as an encrypted Secret without --encryption-config.\n\nExample:\n  etcdsnap kube certs /var/lib/etcd --warn-before 30d \\\n    --encryption-config /etc/kubernetes/enc.yaml"
    )]
    Certs(Certs),
    /// List the users, groups and service accounts that RBAC allows to do something.
    #[command(
        after_help = "The result is based on the RBAC objects in the file. Other authorizers, such as the node authorizer, may grant additional access.\n\nExample:\n  etcdsnap kube who-can backup.db get secrets/db-password -n shop"
    )]
    WhoCan(WhoCan),
    /// Show whether a user may do something, like `kubectl auth can-i --as`.
    #[command(
        after_help = "The command prints yes or no. The exit code is 0 in both cases.\n\nExample:\n  etcdsnap kube can-i backup.db ann get secrets -n shop\n  etcdsnap kube can-i backup.db --list --as ann --as-group dev"
    )]
    CanI(CanI),
    /// Show which objects are encrypted, and with which provider and key.
    #[command(
        after_help = "With --encryption-config, the command also tests whether it can decrypt every object. The exit code is 1 if the API server cannot read an object, or if an object is not stored as the configuration requires (it is encrypted with a different key, or is still in plaintext).\n\nExample:\n  etcdsnap kube encryption backup.db \\\n    --encryption-config /etc/kubernetes/enc.yaml"
    )]
    Encryption(Survey),
    /// Start a kube-apiserver on a file, so that kubectl can read its objects.
    #[cfg(feature = "serve")]
    #[command(
        after_help = "The input file is never modified. Without --scratch, kube-apiserver must match the version that wrote the objects, because any other version tries to create objects and fails to start. With --scratch, kubectl can also write.\n\nBy default, the API server does not contact any address found in the file, so writes bypass admission webhooks. The server's credentials and log are stored in a temporary directory, which is removed on exit.\n\nExample:\n  etcdsnap kube up backup.db --apiserver ./kube-apiserver \\\n    --encryption-config /etc/kubernetes/enc.yaml\n  etcdsnap kube up backup.db --scratch --save repaired.db\n  export KUBECONFIG=…    # in another shell: the line that the command prints\n  kubectl get pods -A"
    )]
    Up(Box<Up>),
}

impl Kube {
    pub(super) fn hashing(&self) -> super::Hashing {
        match self {
            Self::Get(args) => args.input.hashing,
            Self::Deleted(args) => args.input.hashing,
            Self::Check(args) | Self::Encryption(args) => args.input.hashing,
            Self::Top(args) => args.survey.input.hashing,
            Self::Export(args) => args.input.hashing,
            Self::History(args) => args.input.hashing,
            Self::Diff(args) => args.sides.hashing,
            Self::Audit(args) => args.survey.input.hashing,
            Self::Certs(args) => args.survey.input.hashing,
            Self::WhoCan(args) => args.input.hashing,
            Self::CanI(args) => args.input.hashing,
            #[cfg(feature = "serve")]
            Self::Up(args) => args.input.hashing,
        }
    }
}

/// Arguments of `kube up`.
#[cfg(feature = "serve")]
#[derive(Debug, Args)]
pub struct Up {
    /// The input.
    #[command(flatten)]
    pub input: Input,
    /// The kube-apiserver binary. [default: the one on PATH]
    #[arg(long, value_name = "FILE")]
    pub apiserver: Option<PathBuf>,
    /// Let the API server call the webhooks, aggregated APIs, nodes and Pods that it finds in the file. These may be your production systems.
    #[arg(long)]
    pub allow_calls: bool,
    /// What clients may do, and where it is recorded.
    #[command(flatten)]
    pub clients: super::serve::Clients,
    /// More flags for kube-apiserver.
    #[arg(last = true, value_name = "FLAGS")]
    pub more: Vec<String>,
}

/// The input of a `kube` command.
#[derive(Debug, Args)]
pub struct Input {
    /// A data dir, member dir, db file, snapshot or continuous archive.
    pub path: PathBuf,
    /// How objects are read.
    #[command(flatten)]
    pub objects: Objects,
    /// Whether to check a snapshot's checksum.
    #[command(flatten)]
    pub hashing: super::Hashing,
}

/// Arguments of a command that looks at all objects, or at those of one namespace.
#[derive(Debug, Args)]
pub struct Survey {
    /// The namespace.
    #[command(flatten)]
    pub within: Within,
    /// The format.
    #[command(flatten)]
    pub form: Output,
    /// The input.
    #[command(flatten)]
    pub input: Input,
    /// Whether to read a damaged input.
    #[command(flatten)]
    pub salvaging: super::Salvaging,
}

/// One namespace, or by default all objects.
#[derive(Debug, Args)]
pub struct Within {
    /// Include only this namespace and the objects in it.
    #[arg(short, long, value_name = "NS", conflicts_with = "all_namespaces")]
    pub namespace: Option<String>,
    /// Include all namespaces, which is the default.
    #[arg(short = 'A', long)]
    pub all_namespaces: bool,
}

/// kubectl's flag for the format.
#[derive(Clone, Copy, Debug, Args)]
pub struct Output {
    /// Output format, the same as --write-out.
    #[arg(short, long, value_enum, value_name = "FORMAT")]
    pub output: Option<Format>,
}

/// How Kubernetes objects are read.
#[derive(Debug, Args)]
pub struct Objects {
    /// Which state of the input.
    #[command(flatten)]
    pub reading: Reading,
    /// Read the objects as they were at this revision. 0 means the latest.
    #[arg(long, default_value_t = 0, value_name = "N")]
    pub rev: i64,
    /// The revision by its time.
    #[command(flatten)]
    pub at: At,
    /// Decrypt objects with this encryption configuration of the API server.
    #[arg(long, value_name = "FILE")]
    pub encryption_config: Option<PathBuf>,
    /// Read only the objects under this key prefix, which is the API server's --etcd-prefix. [default: every prefix that has objects]
    #[arg(long, value_name = "PREFIX")]
    pub etcd_prefix: Option<String>,
}

/// Arguments of `kube get`, with kubectl's names.
#[derive(Debug, Args)]
pub struct Get {
    /// The input.
    #[command(flatten)]
    pub input: Input,
    /// The objects, as for kubectl: TYPE, TYPE NAME or TYPE/NAME.
    #[arg(value_name = "TYPE[/NAME]")]
    pub asked: Vec<String>,
    /// The namespace.
    #[arg(
        short,
        long,
        value_name = "NS",
        default_value = "default",
        conflicts_with = "all_namespaces"
    )]
    pub namespace: String,
    /// Include all namespaces.
    #[arg(short = 'A', long)]
    pub all_namespaces: bool,
    /// Output format: table, wide, yaml, json, jsonl, name, jsonpath=TEMPLATE or custom-columns=HEADER:PATH,…
    #[arg(
        short,
        long,
        value_name = "FORMAT",
        default_value = "table",
        default_value_if("clean", "true", "yaml")
    )]
    pub output: String,
    /// Read the named objects from the WAL if the requested revision or time has been compacted.
    #[arg(long)]
    pub past: bool,
    /// Show only objects with these labels, such as `app=web,tier!=db`.
    #[arg(short = 'l', long, value_name = "LABELS", default_value = "", hide_default_value = true)]
    pub selector: String,
    /// Show only objects with these field values, such as `status.phase=Running`.
    #[arg(long, value_name = "FIELDS", default_value = "", hide_default_value = true)]
    pub field_selector: String,
    /// Sort by the field at this JSONPath.
    #[arg(long, value_name = "PATH")]
    pub sort_by: Option<String>,
    /// Show labels in a column of the table.
    #[arg(long)]
    pub show_labels: bool,
    /// Keep metadata.managedFields. As in kubectl, they are left out by default.
    #[arg(long, conflicts_with = "clean")]
    pub show_managed_fields: bool,
    /// Do not print the column headers.
    #[arg(long)]
    pub no_headers: bool,
    /// Leave out fields that `kubectl apply` would refuse, such as uid, resourceVersion and status. Implies -o yaml.
    #[arg(long)]
    pub clean: bool,
    /// Include Secrets in `all`.
    #[arg(long)]
    pub show_secrets: bool,
    /// Whether to read a damaged input.
    #[command(flatten)]
    pub salvaging: super::Salvaging,
}

/// Arguments of `kube deleted`.
#[derive(Debug, Args)]
pub struct Deleted {
    /// The input.
    #[command(flatten)]
    pub input: Input,
    /// The objects, as for kubectl: TYPE, TYPE NAME or TYPE/NAME.
    #[arg(value_name = "TYPE[/NAME]")]
    pub asked: Vec<String>,
    /// Include only this namespace and the objects in it.
    #[arg(short, long, value_name = "NS", conflicts_with = "all_namespaces")]
    pub namespace: Option<String>,
    /// Include all namespaces, which is the default.
    #[arg(short = 'A', long)]
    pub all_namespaces: bool,
    /// Output format. With --clean, the default is yaml.
    #[arg(short, long, value_name = "FORMAT")]
    pub output: Option<Form>,
    /// Print the content of Secrets even if their type is not specified.
    #[arg(long)]
    pub show_secrets: bool,
    /// Leave out fields that `kubectl apply` would refuse, such as uid, resourceVersion and status.
    #[arg(long)]
    pub clean: bool,
    /// Say which WAL entries and revisions were searched. The WAL is searched in any case.
    #[arg(long)]
    pub past: bool,
    /// Selects changes by their time.
    #[command(flatten)]
    pub period: Period,
    /// Whether to read a damaged input.
    #[command(flatten)]
    pub salvaging: super::Salvaging,
}

/// Formats of `kube deleted`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Form {
    /// One line for each object, with when it was deleted and where it was found.
    Table,
    /// A YAML document for each object.
    Yaml,
    /// A list of objects in JSON.
    Json,
    /// One JSON object on each line.
    Jsonl,
    /// One TYPE/NAME on each line.
    Name,
}

/// Arguments of `kube history`.
#[derive(Debug, Args)]
pub struct History {
    /// The input.
    #[command(flatten)]
    pub input: Input,
    /// The objects, as for kubectl: TYPE, TYPE NAME or TYPE/NAME.
    #[arg(value_name = "TYPE[/NAME]")]
    pub asked: Vec<String>,
    /// The namespace.
    #[arg(
        short,
        long,
        value_name = "NS",
        default_value = "default",
        conflicts_with = "all_namespaces"
    )]
    pub namespace: String,
    /// Include all namespaces.
    #[arg(short = 'A', long)]
    pub all_namespaces: bool,
    /// Also list compacted changes that are still in the WAL.
    ///
    /// For a directory of backups, also read the old revisions in each backup.
    #[arg(long)]
    pub past: bool,
    /// Which fields are shown.
    #[command(flatten)]
    pub shown: Shown,
    /// Output format, the same as --write-out.
    #[arg(short, long, value_enum, value_name = "FORMAT")]
    pub output: Option<Format>,
    /// Selects changes by their time.
    #[command(flatten)]
    pub period: Period,
    /// Whether to read a damaged input.
    #[command(flatten)]
    pub salvaging: super::Salvaging,
}

/// Arguments of `kube diff`.
#[derive(Debug, Args)]
pub struct Diff {
    /// The two states.
    #[command(flatten)]
    pub sides: Sides,
    /// Decrypt objects with this encryption configuration of the API server.
    #[arg(long, value_name = "FILE")]
    pub encryption_config: Option<PathBuf>,
    /// Read only the objects under this key prefix, which is the API server's --etcd-prefix. [default: every prefix that has objects]
    #[arg(long, value_name = "PREFIX")]
    pub etcd_prefix: Option<String>,
    /// The namespace.
    #[command(flatten)]
    pub within: Within,
    /// Which fields are shown.
    #[command(flatten)]
    pub shown: Shown,
    /// Output format, the same as --write-out.
    #[arg(short, long, value_enum, value_name = "FORMAT")]
    pub output: Option<Format>,
}

/// Arguments of `kube audit`.
#[derive(Debug, Args)]
pub struct Audit {
    /// The objects and the format.
    #[command(flatten)]
    pub survey: Survey,
    /// Also list compacted changes that are still in the WAL.
    #[arg(long)]
    pub past: bool,
    /// Include the values of Secrets.
    #[arg(long)]
    pub show_secrets: bool,
    /// Selects changes by their time.
    #[command(flatten)]
    pub period: Period,
}

/// Which fields and values of objects are shown.
#[derive(Clone, Copy, Debug, Args)]
pub struct Shown {
    /// Also show fields that change all the time, such as managedFields and heartbeat times.
    #[arg(long)]
    pub all_fields: bool,
    /// Show the values of Secrets.
    #[arg(long)]
    pub show_secrets: bool,
}

/// Arguments of `kube top`.
#[derive(Debug, Args)]
pub struct Top {
    /// The objects and the format.
    #[command(flatten)]
    pub survey: Survey,
    /// Number of resources, namespaces, objects and clients to list.
    #[arg(long, default_value_t = 20, value_name = "N", value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(0..=100_000))]
    pub limit: usize,
}

/// Arguments of `kube export`.
#[derive(Debug, Args)]
pub struct Export {
    /// The input.
    #[command(flatten)]
    pub input: Input,
    /// The directory to create.
    pub dir: PathBuf,
    /// The namespace.
    #[command(flatten)]
    pub within: Within,
    /// The format.
    #[command(flatten)]
    pub form: Output,
    /// Leave out fields that `kubectl apply` would refuse, such as uid, resourceVersion and status.
    #[arg(long)]
    pub clean: bool,
    /// Keep metadata.managedFields. As in kubectl, they are left out by default.
    #[arg(long, conflicts_with = "clean")]
    pub show_managed_fields: bool,
    /// Read the objects and show what would be written, without writing it.
    #[arg(long)]
    pub dry_run: bool,
}

/// Arguments of `kube certs`.
#[derive(Debug, Args)]
pub struct Certs {
    /// The objects and the format.
    #[command(flatten)]
    pub survey: Survey,
    /// Also report certificates that expire within this time, such as `30d` or `12h`.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration, default_value = "0s", hide_default_value = true)]
    pub warn_before: Duration,
    /// Also exit with 1 if a certificate cannot be parsed, or an object is stored under an invalid key.
    #[arg(long)]
    pub strict: bool,
}

/// Arguments of `kube who-can`.
#[derive(Debug, Args)]
pub struct WhoCan {
    /// The input.
    #[command(flatten)]
    pub input: Input,
    /// The verb, such as `get`, `list` or `create`, or `*` for all verbs.
    pub verb: String,
    /// RESOURCE or RESOURCE/NAME, such as `secrets` or `deployments.apps/web`, or a path such as `/healthz`.
    pub resource: String,
    /// Where.
    #[command(flatten)]
    pub scope: Scope,
    /// The format.
    #[command(flatten)]
    pub form: Output,
    /// Whether to read a damaged input.
    #[command(flatten)]
    pub salvaging: super::Salvaging,
}

/// Arguments of `kube can-i`.
#[derive(Debug, Args)]
pub struct CanI {
    /// The input.
    #[command(flatten)]
    pub input: Input,
    /// The name of the user. For a service account, use system:serviceaccount:NAMESPACE:NAME.
    #[arg(required_unless_present = "user")]
    pub subject: Option<String>,
    /// The verb, such as `get`, `list` or `create`, or `*` for all verbs.
    #[arg(required_unless_present = "list")]
    pub verb: Option<String>,
    /// RESOURCE or RESOURCE/NAME, such as `secrets` or `deployments.apps/web`, or a path such as `/healthz`.
    #[arg(required_unless_present_any = ["list", "user"], conflicts_with = "user")]
    pub resource: Option<String>,
    /// The user, as in kubectl. This replaces SUBJECT.
    #[arg(long = "as", value_name = "USER")]
    pub user: Option<String>,
    /// A group of the user. Repeat it for several groups.
    #[arg(long = "group", visible_alias = "as-group", value_name = "GROUP")]
    pub groups: Vec<String>,
    /// List everything that the user may do in the namespace.
    #[arg(long, conflicts_with_all = ["verb", "resource", "subresource", "all_namespaces"])]
    pub list: bool,
    /// Where.
    #[command(flatten)]
    pub scope: Scope,
    /// The format.
    #[command(flatten)]
    pub form: Output,
    /// Whether to read a damaged input.
    #[command(flatten)]
    pub salvaging: super::Salvaging,
}

/// Where something is to be done.
#[derive(Debug, Args)]
pub struct Scope {
    /// The namespace.
    #[arg(
        short,
        long,
        value_name = "NS",
        default_value = "default",
        conflicts_with = "all_namespaces"
    )]
    pub namespace: String,
    /// Ask about all namespaces at once.
    #[arg(short = 'A', long)]
    pub all_namespaces: bool,
    /// The subresource, such as `log` of a pod.
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    pub subresource: String,
}
