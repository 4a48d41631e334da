//! Recognises the Kubernetes distributions that manage etcd and write its settings themselves.

use std::path::{Path, PathBuf};

use crate::{
    base::edited,
    error::{Error, Hint},
    jobs::recovery::restore_nodes::refused,
    kubernetes::yaml,
    recovery::diagnose::cluster::Step,
    recovery::distribution::KubernetesDistribution,
};

const OPENSHIFT_ADVICE: &str =
    "OpenShift manages this etcd: use `/usr/local/bin/cluster-restore.sh BACKUP-DIR`";
const RANCHER_PROGRAMS: [&str; 2] = ["k3s", "rke2"];

/// The server of k3s or RKE2 on this machine.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Managed {
    /// `k3s` or `rke2`.
    pub program: &'static str,
    /// The unit that runs it.
    pub unit: &'static str,
    /// The data dir of its etcd, which may be gone.
    pub data_dir: PathBuf,
    /// How this server joins the others again.
    pub rejoin: Step,
}

impl Managed {
    /// Looks for the files of such a server.
    pub fn find() -> Option<Self> {
        RANCHER_PROGRAMS.into_iter().find_map(|program| {
            let default_home = format!("/var/lib/rancher/{program}");
            let config_file = format!("/etc/rancher/{program}/config.yaml");
            let config = edited::read_text(config_file.as_ref()).unwrap_or_default();
            let config = yaml::read(&config).unwrap_or_default();
            let home = config["data-dir"].as_str().unwrap_or(&default_home);
            let data_dir = format!("{home}/server/db/etcd");
            Path::new(home).join("server").exists().then_some(Self {
                program,
                unit: KubernetesDistribution::from_db_path(&format!("{default_home}/server/db"))?
                    .unit,
                rejoin: KubernetesDistribution::from_db_path(&data_dir)?
                    .rejoin_step("on this server"),
                data_dir: data_dir.into(),
            })
        })
    }
}

/// Builds the error that names the distribution's own restore command. `program` is k3s or RKE2.
/// Returns `None` if there is no distribution.
fn refusal(program: Option<&str>, is_openshift: bool) -> Option<Error> {
    let reset = program.map(|name| format!("{name} manages this etcd: use `{name} server --cluster-reset --cluster-reset-restore-path=SNAPSHOT`"));
    Some(
        refused(reset.or(is_openshift.then(|| OPENSHIFT_ADVICE.to_owned()))?)
            .hint(Hint::SnapshotForManager),
    )
}

/// Returns an error if this machine has the files of a distribution.
pub(super) fn refusal_for_machine() -> Option<Error> {
    refusal(
        Managed::find().map(|it| it.program),
        Path::new("/etc/kubernetes/static-pod-resources").exists(),
    )
}

/// Returns an error if a distribution wrote the settings in `text`.
pub(super) fn refusal_for_settings(text: &str) -> Option<Error> {
    refusal(
        RANCHER_PROGRAMS.into_iter().find(|it| text.contains(&format!("{it}/server/db"))),
        text.contains("openshift-etcd"),
    )
}
