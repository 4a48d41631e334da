//! One etcd holds several Kubernetes clusters, and the keys of other programs.
//!
//! The dangers: kubectl gets the objects of another cluster, and keys that no API server owns cannot be put back.

use std::path::Path;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::support::{
    gateway::{int, key},
    peers::{Line, Needs},
    server::{Member, Spec, free_url},
    suite::Suite,
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&[Line::V36]);
    suite.add("tenants::clean_output_never_mixes_clusters", needs(), two_clusters);
    suite.add("tenants::the_keys_of_calico_are_no_objects", needs(), calico);
    suite.add("tenants::find_names_a_compressed_object_that_it_skips", needs(), compressed);
}

fn start(dir: &Path) -> Result<(Desk, Member)> {
    Ok((Desk::new(dir), Member::start(Spec::single(Line::V36, &dir.join("data"), &free_url()?))?))
}

fn put(member: &Member, name: &str, value: impl AsRef<[u8]>) -> Result<()> {
    let request = json!({"key": key(name.as_bytes()), "value": key(value.as_ref())});
    member.gateway().call("kv/put", &request).map(drop)
}

fn delete(member: &Member, name: &str) -> Result<Value> {
    member.gateway().call("kv/deleterange", &json!({"key": key(name.as_bytes())}))
}

/// Adds namespaces with a ConfigMap `db` that names its cluster.
fn add_cluster(member: &Member, prefix: &str, namespaces: &[&str]) -> Result<()> {
    for name in namespaces {
        let namespace =
            json!({"kind": "Namespace", "apiVersion": "v1", "metadata": {"name": name}});
        put(member, &format!("{prefix}/namespaces/{name}"), namespace.to_string())?;
        let settings = json!({"kind": "ConfigMap", "apiVersion": "v1",
            "metadata": {"name": "db", "namespace": name}, "data": {"owner": format!("of{prefix}")}});
        put(member, &format!("{prefix}/configmaps/{name}/db"), settings.to_string())?;
    }
    Ok(())
}

fn two_clusters(dir: &Path) -> Result<()> {
    let (desk, member) = start(dir)?;
    add_cluster(&member, "/a", &["default", "shop", "blog"])?;
    add_cluster(&member, "/b", &["default", "shop"])?;
    delete(&member, "/b/configmaps/default/db")?;
    let url = &member.client_url;
    desk.ok(&format!("etcdsnap save --endpoints {url} backup.db"))?;

    for words in [
        "get backup.db cm/db -n shop",
        "get backup.db cm/db -n default",
        "get backup.db cm -A",
        "get backup.db namespaces",
        "deleted backup.db cm -n default",
        "export backup.db out -n shop",
    ] {
        let command = format!("etcdsnap kube {words} --clean");
        desk.expect(&format!("{command} > printed"), 2, &["\"/b\"", "--etcd-prefix"])?;
        desk.ok("test ! -s printed")?;
    }
    for words in ["cm/db -n shop --etcd-prefix /a", "cm -n blog"] {
        let objects = desk.ok(&format!("etcdsnap kube get backup.db {words} --clean"))?;
        ensure!(objects.contains("of/a") && !objects.contains("of/b"), "{objects}");
    }
    let put_back =
        format!("etcdsnap put-back backup.db --prefix /b/configmaps/shop/db --endpoints {url}");
    desk.expect(&put_back, 2, &["--etcd-prefix /b --clean"]).map(drop)
}

fn calico(dir: &Path) -> Result<()> {
    const POOL: &str = "/calico/resources/v3/projectcalico.org/ippools/main";
    let (desk, member) = start(dir)?;
    let pool = json!({"kind": "IPPool", "apiVersion": "projectcalico.org/v3", "metadata": {"name": "main"}});
    put(&member, POOL, pool.to_string())?;
    add_cluster(&member, "/registry", &["default"])?;
    let endpoints = format!("--endpoints {}", member.client_url);
    desk.ok(&format!("etcdsnap save {endpoints} backup.db"))?;
    delete(&member, POOL)?;

    desk.ok(&format!("etcdsnap put-back backup.db --prefix /calico/ {endpoints}"))?;
    ensure!(int(&delete(&member, POOL)?["deleted"])? == 1);
    let objects = format!("etcdsnap put-back backup.db --prefix /registry/ {endpoints}");
    desk.expect(&objects, 2, &["Kubernetes objects"])?;
    let cluster = desk.ok("etcdsnap kube get backup.db all -A --clean")?;
    ensure!(cluster.contains("ConfigMap") && !cluster.contains("IPPool"), "{cluster}");
    Ok(())
}

fn compressed(dir: &Path) -> Result<()> {
    let (desk, member) = start(dir)?;
    put(&member, "/registry/secrets/shop/db", b"\0k8s\x01\x02\x03")?;
    desk.ok(&format!("etcdsnap save --endpoints {} backup.db", member.client_url))?;
    desk.expect("etcdsnap find backup.db password", 2, &["/registry/secrets/shop/db"]).map(drop)
}
