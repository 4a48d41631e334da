//! The configuration of a whole cluster, saved as YAML and applied to a real API server.
//!
//! The dangers: Secrets end up in a repository, the objects do not apply, or finished work runs a second time.

use std::{fs, path::Path};

use anyhow::{Result, ensure};
use serde_json::json;

use crate::support::{
    api_server::Cluster,
    peers::{Line, Needs},
    suite::Suite,
    workdir::Desk,
};

/// `open-sesame` in base64.
const PASSWORD: &str = "b3Blbi1zZXNhbWU=";
const FINISHED: &str = "3 finished Jobs or Pods are omitted";

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&[Line::V36]).and_kube();
    suite.add("reapplied::a_cluster_applies_to_an_empty_one", needs(), whole_cluster);
    suite.add("reapplied::only_unfinished_work_comes_back", needs(), finished_work);
}

/// A cluster, and a shell in which kubectl talks to it.
struct Admin {
    cluster: Cluster,
    desk: Desk,
}

impl Admin {
    fn of_empty_cluster(dir: &Path) -> Result<Self> {
        let plain = json!({
            "apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
            "resources": [{"resources": ["secrets"], "providers": [{"identity": {}}]}],
        });
        fs::create_dir_all(dir)?;
        fs::write(dir.join("encryption.json"), plain.to_string())?;
        Ok(Self { cluster: Cluster::start(dir)?, desk: Desk::new(dir) })
    }

    /// The namespace `shop` has two finished Jobs, a finished Pod, and an unfinished one of each.
    fn of_shop(dir: &Path) -> Result<Self> {
        let admin = Self::of_empty_cluster(dir)?;
        fs::write(dir.join("shop.yaml"), include_str!("reapplied.yaml"))?;
        admin.ok("kubectl apply -f shop.yaml")?;
        let time = "2026-01-01T00:00:00Z";
        let conditions = |types: [&str; 2]| {
            types.map(|it| json!({"type": it, "status": "True", "lastTransitionTime": time}))
        };
        let (complete, failed) = (
            conditions(["SuccessCriteriaMet", "Complete"]),
            conditions(["FailureTarget", "Failed"]),
        );
        admin.report(
            "job/complete",
            &json!({"startTime": time, "completionTime": time, "conditions": complete}),
        )?;
        admin.report("job/failed", &json!({"startTime": time, "conditions": failed}))?;
        admin.report("pod/succeeded", &json!({"phase": "Succeeded"}))?;
        admin.report("pod/running", &json!({"phase": "Running"}))?;
        Ok(admin)
    }

    /// Writes the status of an object, as its controller or a kubelet would.
    fn report(&self, object: &str, status: &serde_json::Value) -> Result<()> {
        let patch = json!({ "status": status });
        self.ok(&format!(
            "kubectl patch -n shop {object} --subresource=status --type=merge -p '{patch}'"
        ))
        .map(drop)
    }

    fn expect(&self, script: &str, code: i32, words: &[&str]) -> Result<String> {
        self.desk.expect(&format!("{}; {script}", self.cluster.kubectl_function()), code, words)
    }

    fn ok(&self, script: &str) -> Result<String> {
        self.expect(script, 0, &[])
    }

    fn has_work(&self, names: &str) -> Result<()> {
        let found = self.ok("kubectl get jobs,pods -n shop -o name")?;
        ensure!(found.lines().eq(names.split(' ')), "{found}");
        Ok(())
    }
}

fn whole_cluster(dir: &Path) -> Result<()> {
    let old = Admin::of_shop(dir)?;
    let controllers = old.cluster.controller_manager()?;
    old.ok(r#"echo '{"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "w"}}' | kubectl create -n shop -f -
        kubectl wait -n shop --for=create pod -l app=web --timeout=100s"#)?;
    drop(controllers);
    // While the Service of this webhook is missing, it rejects every Deployment.
    let webhook = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration", "metadata": {"name": "gate"},
        "webhooks": [{
            "name": "gate.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"],
            "clientConfig": {"service": {"namespace": "shop", "name": "missing"}},
            "rules": [{"operations": ["CREATE"], "apiGroups": ["apps"], "apiVersions": ["v1"], "resources": ["deployments"]}],
        }],
    });
    old.ok(&format!("echo '{webhook}' | kubectl create -f -"))?;
    old.cluster.save(&old.desk, "backup.db")?;
    let Admin { cluster, desk } = old;
    cluster.stop()?;

    for (words, is_shown) in [
        ("all -A", false),
        ("-n shop", false),
        ("all,configmaps -A", false),
        ("all,secrets -A", true),
        ("secret/database -n shop", true),
        ("all -A --show-secrets", true),
    ] {
        let ran = desk.run(&format!("etcdsnap kube get backup.db {words} -o yaml"))?;
        ensure!(ran.code == Some(0) && ran.stdout_text().contains(PASSWORD) == is_shown, "{words}");
        ensure!(
            ran.stderr_text().contains("1 Secret is omitted") != is_shown,
            "{}",
            ran.stderr_text()
        );
    }

    desk.expect("etcdsnap kube export backup.db tree --clean", 0, &["second pass"])?;
    desk.ok("test -f tree/webhooks/*/gate.yaml; test ! -e tree/namespaces/shop/replicasets.apps")?;
    desk.expect("etcdsnap kube get backup.db all -A --clean > all.yaml", 0, &["second pass"])?;
    let names = desk.ok("etcdsnap kube get backup.db all -A --clean -o name")?;
    ensure!(names.starts_with("namespace/") && names.ends_with("/gate\n"), "{names}");
    for own in
        ["/cluster-admin", "service/kubernetes", "flowschema", "lease.coordination", "pod/web-"]
    {
        ensure!(!names.contains(own), "{own} is in {names}");
    }

    let new = Admin::of_empty_cluster(&dir.join("new"))?;
    let apply = "kubectl apply --server-side -f ../all.yaml";
    let errors = new.expect(&format!("{apply} 2>&1 > applied"), 1, &["Widget"])?;
    ensure!(
        errors.lines().all(|line| line.contains("Widget") || line.contains("CRDs")),
        "{errors}"
    );
    ensure!(new.ok("cat applied")?.lines().count() + 1 == names.lines().count(), "{errors}");
    new.ok(&format!("kubectl wait --for=condition=established crd/widgets.example.com; {apply}"))?;
    new.expect(
        "kubectl get -n shop widget/w deployment/web secret/database -o yaml",
        0,
        &[PASSWORD],
    )?;
    new.cluster.stop()
}

fn finished_work(dir: &Path) -> Result<()> {
    let admin = Admin::of_shop(dir)?;
    admin.cluster.save(&admin.desk, "backup.db")?;
    admin.ok("kubectl delete -n shop jobs,pods,secrets --all --wait=false")?;
    // A kubelet stops the containers of a deleted Pod, and reports that before it removes the Pod.
    admin.report("pod/running", &json!({"phase": "Failed"}))?;
    let delete = "kubectl delete -n shop jobs,pods --all --force";
    admin.ok(delete)?;
    admin.cluster.save(&admin.desk, "after.db")?;

    let printed =
        admin.expect("etcdsnap kube deleted after.db -o yaml", 0, &["1 Secret is omitted"])?;
    ensure!(!printed.contains(PASSWORD), "{printed}");
    admin.expect("etcdsnap kube deleted after.db", 0, &["secret/database"])?;
    for words in ["secrets -o yaml", "-o yaml --show-secrets", "--clean"] {
        admin.expect(&format!("etcdsnap kube deleted after.db {words}"), 0, &[PASSWORD])?;
    }

    for command in [
        "get backup.db all -n shop --clean > out.yaml",
        "get backup.db jobs,pods -A --clean > out.yaml",
        "deleted after.db -n shop --clean > out.yaml",
        "deleted after.db jobs,pods --clean > out.yaml",
        "export backup.db out.yaml -n shop --clean",
    ] {
        admin.expect(&format!("rm -rf out.yaml; etcdsnap kube {command}"), 0, &[FINISHED])?;
        admin.ok("kubectl apply --server-side -R -f out.yaml")?;
        admin.has_work("job.batch/waiting pod/running")?;
        admin.ok(delete)?;
    }
    for command in ["get backup.db", "deleted after.db"] {
        let named = format!("etcdsnap kube {command} job/complete pod/succeeded -n shop --clean");
        admin.ok(&format!("{named} | kubectl apply --server-side -f -"))?;
        admin.has_work("job.batch/complete pod/succeeded")?;
        admin.ok(delete)?;
    }
    admin.cluster.stop()
}
