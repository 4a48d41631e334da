//! The addresses in a file that `kube up` serves.
//!
//! The danger: a look at evidence reaches production, or whoever planted a webhook. Each kind of address has its own listener.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::TcpListener,
    path::Path,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::kube_stores::store;
use crate::support::{
    api_server::LOOPBACK_SERVICES,
    ours,
    peers::{Line, Needs, kube},
    serving::Serving,
    suite::Suite,
    workdir::Desk,
};

const PATIENCE: Duration = Duration::from_secs(180);
const LOCAL: &str = "127.0.0.1";
const SERVICE: &str = "127.0.1.10";

/// Each kind of address, its host, and the words for kubectl that make an API server call it.
const KINDS: [(&str, &str, &str); 11] = [
    ("mutating", LOCAL, "create configmap c$RANDOM"),
    ("validating", SERVICE, "create secret generic s$RANDOM"),
    ("cats", LOCAL, "get --raw /apis/a.example/v2/cats/one"),
    ("dogs", SERVICE, "get --raw /apis/a.example/v2/dogs/one"),
    ("aggregated", SERVICE, "get --raw /apis/aggregated.example/v1"),
    ("external", LOCAL, "get --raw /apis/external.example/v1"),
    ("endpoint", LOCAL, "get --raw /api/v1/namespaces/default/services/inner:endpoint/proxy/"),
    ("logs", LOCAL, "logs logs"),
    ("exec", LOCAL, "exec exec -- true"),
    ("attach", LOCAL, "attach attach"),
    ("forward", LOCAL, "port-forward forward :80"),
];

pub fn trials(suite: &mut Suite) {
    let needs = Needs::lines(&[Line::V36]).and_kube();
    suite.add("kube_calls::no_stored_address_is_called_unless_allowed", needs, calls);
}

fn calls(dir: &Path) -> Result<()> {
    let listeners = Listeners::start()?;
    let desk = store(dir, &objects(&listeners.ports))?;

    let up = Up::start(&desk, "data", &["--scratch", "--save", "whole.db"])?;
    up.ask_all(&BTreeSet::new())?;
    ensure!(listeners.called().is_empty(), "called: {:?}", listeners.called());
    up.expect("get configmaps,secrets -o name", 0, &["configmap/c", "secret/s"])?;
    up.expect("get --raw /apis/a.example/v1/cats/one", 0, &["Cat"])?;
    up.expect("get --raw /apis/a.example/v2/cats/one", 1, &["--allow-calls"])?;
    // The API server fails before it can look up the name of the node.
    up.expect("get --raw /api/v1/nodes/logs/proxy/", 1, &["no preferred addresses"])?;
    // The client for a webhook at the API server's own Service ignores the egress selector.
    up.expect("get --raw /apis/a.example/v2/owls/one", 1, &["proxyconnect"])?;
    up.stop()?;
    desk.expect("cat data.serve.log", 0, &["without the admission webhooks", "--allow-calls"])?;

    let up = Up::start(&desk, "whole.db", &[])?;
    up.ask_all(&BTreeSet::new())?;
    up.stop()?;
    ensure!(listeners.called().is_empty(), "called without --scratch: {:?}", listeners.called());

    // The same questions do reach every listener.
    let up = Up::start(&desk, "data", &["--scratch", "--allow-calls"])?;
    let start = Instant::now();
    while listeners.called().len() < KINDS.len() {
        ensure!(start.elapsed() < PATIENCE, "only called: {:?}", listeners.called());
        up.ask_all(&listeners.called())?;
    }
    up.stop()?;
    let opening = "etcdsnap kube up data --apiserver /bin/false -- --egress_selector_config_file x";
    desk.expect(opening, 2, &["could connect to the addresses", "--allow-calls"]).map(drop)
}

struct Listeners {
    ports: BTreeMap<&'static str, u16>,
    called: Arc<Mutex<BTreeSet<&'static str>>>,
}

impl Listeners {
    fn start() -> Result<Self> {
        let mut all = Self { ports: BTreeMap::new(), called: Arc::default() };
        for (kind, host, _) in KINDS {
            let (listener, called) = (TcpListener::bind((host, 0))?, Arc::clone(&all.called));
            all.ports.insert(kind, listener.local_addr()?.port());
            // A call is recorded before it is closed, and so before kubectl gets its answer.
            std::thread::spawn(move || {
                while let Ok(_open) = listener.accept() {
                    called.lock().unwrap_or_else(PoisonError::into_inner).insert(kind);
                }
            });
        }
        Ok(all)
    }

    fn called(&self) -> BTreeSet<&'static str> {
        self.called.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// A running `kube up`. It gets a signal even if the test fails, because a kill would leave its API server behind.
struct Up<'d> {
    desk: &'d Desk,
    running: Option<Serving>,
    kubectl: String,
}

impl<'d> Up<'d> {
    fn start(desk: &'d Desk, file: &str, flags: &[&str]) -> Result<Self> {
        let mut command = ours::command();
        // The machine's own proxy must not get the calls that are allowed.
        command.current_dir(&desk.dir).env("NO_PROXY", "*").args(["kube", "up", file]).args(flags);
        command.arg("--apiserver").arg(&kube()?.apiserver).args(["--", LOOPBACK_SERVICES]);
        let (running, export) = Serving::spawn(&mut command, &desk.dir.join(file))?;
        ensure!(export.starts_with("export"), "{}", desk.ok("cat *.serve.log")?);
        let kubectl = format!("{export}HOME=. {:?}", kube()?.kubectl);
        Ok(Self { desk, running: Some(running), kubectl })
    }

    fn ask_all(&self, except: &BTreeSet<&str>) -> Result<()> {
        for (.., words) in KINDS.iter().filter(|(kind, ..)| !except.contains(kind)) {
            self.desk.run(&format!("{} {words}", self.kubectl))?;
        }
        Ok(())
    }

    fn expect(&self, words: &str, code: i32, said: &[&str]) -> Result<String> {
        self.desk.expect(&format!("{} {words}", self.kubectl), code, said)
    }

    fn stop(mut self) -> Result<()> {
        self.running.take().map_or(Ok(()), |running| running.stop(Signal::INT))
    }
}

impl Drop for Up<'_> {
    fn drop(&mut self) {
        // The test has already failed.
        drop(self.running.take().map(|running| running.stop(Signal::INT)));
    }
}

/// The key and the value of an object, which goes straight into etcd: an API server would refuse some addresses on loopback.
fn stored(place: &str, api_version: &str, kind: &str, mut fields: Value) -> (String, String) {
    let (folder, name) = place.rsplit_once('/').unwrap_or_default();
    (fields["apiVersion"], fields["kind"]) = (api_version.into(), kind.into());
    (fields["metadata"]["name"], fields["metadata"]["uid"]) = (name.into(), place.into());
    if folder.ends_with("/default") {
        fields["metadata"]["namespace"] = "default".into();
    }
    (format!("/registry/{place}"), fields.to_string())
}

fn objects(ports: &BTreeMap<&str, u16>) -> Vec<(String, String)> {
    let url = |kind: &str| json!({"url": format!("https://{LOCAL}:{}/", ports[kind])});
    let at = |name: &str, port: u16| json!({"service": {"namespace": "default", "name": name, "port": port}});
    let mut all = vec![
        stored("namespaces/default", "v1", "Namespace", json!({})),
        admission("Mutating", "configmaps", &url("mutating")),
        admission("Validating", "secrets", &at("inner", ports["validating"])),
        aggregated("aggregated.example", &at("inner", ports["aggregated"])),
        aggregated("external.example", &at("outer", ports["external"])),
    ];
    all.extend(converted("Cat", &url("cats")));
    all.extend(converted("Dog", &at("inner", ports["dogs"])));
    all.extend(converted("Owl", &at("kubernetes", 443)));
    all.extend(["logs", "exec", "attach", "forward"].iter().flat_map(|it| on_node(it, ports[it])));
    all.extend(services(ports));
    all
}

fn admission(which: &str, resource: &str, client: &Value) -> (String, String) {
    let rule = json!({"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": [resource]});
    let hook = json!({"name": "a.b.example", "clientConfig": client, "rules": [rule], "failurePolicy": "Fail",
        "sideEffects": "None", "admissionReviewVersions": ["v1"]});
    let kind = format!("{which}WebhookConfiguration");
    let place = format!("{}s/planted", kind.to_lowercase());
    stored(&place, "admissionregistration.k8s.io/v1", &kind, json!({"webhooks": [hook]}))
}

fn aggregated(group: &str, client: &Value) -> (String, String) {
    let spec = json!({"group": group, "version": "v1", "service": client["service"],
        "insecureSkipTLSVerify": true, "groupPriorityMinimum": 100, "versionPriority": 1});
    let status = json!({"conditions": [{"type": "Available", "status": "True"}]});
    let place = format!("apiregistration.k8s.io/apiservices/v1.{group}");
    stored(
        &place,
        "apiregistration.k8s.io/v1",
        "APIService",
        json!({"spec": spec, "status": status}),
    )
}

/// A definition with a conversion webhook, and an object.
fn converted(kind: &str, client: &Value) -> [(String, String); 2] {
    let plural = format!("{}s", kind.to_lowercase());
    let names = json!({"kind": kind, "listKind": format!("{kind}List"), "plural": plural, "singular": kind.to_lowercase()});
    let versions = ["v1", "v2"].map(|name| {
        json!({"name": name, "served": true, "storage": name == "v1", "schema": {"openAPIV3Schema": {"type": "object"}}})
    });
    let conditions =
        ["NamesAccepted", "Established"].map(|it| json!({"type": it, "status": "True"}));
    let definition = json!({
        "spec": {"group": "a.example", "scope": "Cluster", "names": names, "versions": versions,
            "conversion": {"strategy": "Webhook", "webhook": {"clientConfig": client, "conversionReviewVersions": ["v1"]}}},
        "status": {"acceptedNames": names, "conditions": conditions, "storedVersions": ["v1"]},
    });
    let place = format!("apiextensions.k8s.io/customresourcedefinitions/{plural}.a.example");
    [
        stored(&place, "apiextensions.k8s.io/v1", "CustomResourceDefinition", definition),
        stored(&format!("a.example/{plural}/one"), "a.example/v1", kind, json!({})),
    ]
}

/// A node whose kubelet has `port`, and a Pod on it.
fn on_node(name: &str, port: u16) -> [(String, String); 2] {
    let addresses = ["Hostname", "InternalIP"].map(|it| json!({"type": it, "address": LOCAL}));
    let node =
        json!({"addresses": addresses, "daemonEndpoints": {"kubeletEndpoint": {"Port": port}}});
    let pod = json!({"spec": {"nodeName": name, "containers": [{"name": "c", "image": "c"}]},
        "status": {"phase": "Running", "podIP": LOCAL}});
    [
        stored(&format!("minions/{name}"), "v1", "Node", json!({"status": node})),
        stored(&format!("pods/default/{name}"), "v1", "Pod", pod),
    ]
}

fn services(ports: &BTreeMap<&str, u16>) -> [(String, String); 4] {
    let ports = ["validating", "dogs", "aggregated", "endpoint"]
        .map(|it| json!({"name": it, "port": ports[it]}));
    let pod = json!({"kind": "Pod", "namespace": "default", "name": "logs"});
    let inner = json!({"spec": {"clusterIP": SERVICE, "clusterIPs": [SERVICE], "ipFamilies": ["IPv4"], "ports": ports}});
    let outer = json!({"spec": {"type": "ExternalName", "externalName": LOCAL}});
    let endpoints =
        json!({"subsets": [{"addresses": [{"ip": LOCAL, "targetRef": pod}], "ports": ports}]});
    let slice = json!({"metadata": {"labels": {"kubernetes.io/service-name": "inner"}}, "addressType": "IPv4",
        "endpoints": [{"addresses": [LOCAL], "conditions": {"ready": true}, "targetRef": pod}], "ports": ports});
    [
        stored("services/specs/default/inner", "v1", "Service", inner),
        stored("services/specs/default/outer", "v1", "Service", outer),
        stored("services/endpoints/default/inner", "v1", "Endpoints", endpoints),
        stored("endpointslices/default/inner", "discovery.k8s.io/v1", "EndpointSlice", slice),
    ]
}
