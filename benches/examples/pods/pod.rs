//! Pods like those of a cluster, made from one that a real API server wrote.

use anyhow::{Context as _, Result};
use etcdsnap_benches::Random;
use etcdsnap_engine::{kube::Object, mvcc::View, testkit::kube::Version};
use serde_json::{Map, Value, json};

/// Creates pods by number.
pub struct Pods {
    /// The encoder takes two milliseconds for a pod, so most pods are copies with another name and uid.
    models: Vec<Pod>,
}

/// A pod and its key.
#[derive(Clone)]
pub struct Pod {
    pub key: String,
    pub value: Vec<u8>,
    uid: String,
}

/// Number of different pods, apart from their names and uids.
const MODELS: u64 = 1000;
/// Length of the last part of a pod's name.
const OWN_NAME: usize = 5;

/// The letters of random names in Kubernetes.
const LETTERS: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";
const WORDS: [&str; 12] = [
    "cart", "search", "billing", "gateway", "orders", "stock", "mailer", "ledger", "frontend",
    "catalog", "session", "report",
];

impl Pods {
    /// Takes the first pod of a Deployment, which no node runs yet, as the model of all others.
    pub fn like(view: &View<'_>) -> Result<Self> {
        // The API server that wrote the member.
        let version = Version::new(36);
        let mut pods = view.prefix(b"/registry/pods/shop/shop-app").map_while(Result::ok);
        let (_, pending) = pods.next().context("the member has pods")?;
        let pending = version.decode(pending.kv.value)?;
        let models = (0..MODELS).map(|number| Pod::varied(&pending, number, &version));
        Ok(Self { models: models.collect::<Option<_>>().context("pods that can be encoded")? })
    }

    /// Creates the pod with this number. All have different names.
    pub fn pod(&self, number: u64) -> Option<Pod> {
        let mut pod = self.models.get(usize::try_from(number % MODELS).ok()?)?.clone();
        let old = pod.key.rsplit('/').next()?.to_owned();
        let kept = old.len().checked_sub(OWN_NAME)?;
        // The factor is prime to the number of names, so that each number gives another one.
        let mut rest = (number / MODELS).wrapping_mul(5_000_011) % 27_u64.pow(5);
        let mut new = old.get(..kept)?.to_owned();
        for _ in 0..OWN_NAME {
            new.push(char::from(*LETTERS.get(usize::try_from(rest % 27).ok()?)?));
            rest /= 27;
        }
        pod.key = pod.key.replace(&old, &new);
        replace(&mut pod.value, &old, &new);
        let uid = Random::new(number).uid();
        replace(&mut pod.value, &pod.uid, &uid);
        Some(pod)
    }
}

/// Replaces a text by another one of the same length.
fn replace(value: &mut [u8], old: &str, new: &str) {
    let at = value.windows(old.len()).position(|part| part == old.as_bytes());
    let found = at.and_then(|at| value.get_mut(at..at + new.len()));
    found.into_iter().for_each(|part| part.copy_from_slice(new.as_bytes()));
}

impl Pod {
    fn varied(pending: &Object, number: u64, version: &Version) -> Option<Self> {
        let mut random = Random::new(number);
        let random = &mut random;
        let app = random.of(&WORDS);
        let namespace = format!("{}-{}", random.of(&WORDS), random.below(40));
        let (hash, own) = (random.name(10), random.name(OWN_NAME));
        let name = format!("{app}-{hash}-{own}");
        let uid = random.uid();
        let mut pod = pending.json().clone();
        let metadata = pod.get_mut("metadata")?.as_object_mut()?;
        let second = random.below(60 * 60 * 24 * 28);
        let stamp = |after: u64| stamp(second + after);
        metadata.remove("managedFields");
        for (field, value) in [
            ("name", json!(name)),
            ("namespace", json!(namespace)),
            ("generateName", json!(format!("{app}-{hash}-"))),
            ("uid", json!(uid)),
            ("creationTimestamp", json!(stamp(0))),
            (
                "labels",
                json!({
                    "app.kubernetes.io/name": app, "app.kubernetes.io/instance": format!("{app}-{namespace}"),
                    "app.kubernetes.io/managed-by": "Helm", "pod-template-hash": hash,
                    "topology.kubernetes.io/zone": format!("zone-{}", random.below(3)),
                }),
            ),
            (
                "annotations",
                json!({
                    "checksum/config": random.hex(64), "checksum/secret": random.hex(64),
                    "prometheus.io/port": "9090", "prometheus.io/scrape": "true",
                    "kubectl.kubernetes.io/restartedAt": stamp(0),
                }),
            ),
        ] {
            metadata.insert(field.to_owned(), value);
        }
        let owner = metadata.get_mut("ownerReferences")?.get_mut(0)?;
        (owner["name"], owner["uid"]) = (json!(format!("{app}-{hash}")), json!(random.uid()));
        let spec = pod.get_mut("spec")?.as_object_mut()?;
        let model = spec.get("containers")?.get(0)?.clone();
        let names = [&[app][..], &["istio-proxy", "log-shipper"][..random.below(9) as usize / 4]];
        let names: Vec<_> = names.concat();
        let containers: Vec<_> =
            names.iter().map(|name| container(&model, name, app, random)).collect();
        let statuses: Vec<_> = containers.iter().map(|one| status(one, &stamp, random)).collect();
        spec.insert("containers".to_owned(), containers.into());
        spec.insert("nodeName".to_owned(), format!("node-{:04}", random.below(5000)).into());
        let volumes = spec.get_mut("volumes")?.as_array_mut()?;
        volumes.push(json!({ "name": "config", "configMap": { "name": app, "defaultMode": 420 } }));
        volumes.push(json!({ "name": "tls", "secret": { "secretName": format!("{app}-tls"), "defaultMode": 420 } }));
        volumes.push(json!({ "name": "cache", "emptyDir": {} }));
        let created = pod.clone();
        let is_ready = statuses.iter().all(|one| one["ready"] == true);
        let ready = if is_ready { "True" } else { "False" };
        let condition = |kind: &str, status: &str, after| json!({ "type": kind, "status": status, "lastProbeTime": null, "lastTransitionTime": stamp(after), "observedGeneration": 1 });
        let ip = format!("10.{}.{}.{}", random.below(256), random.below(256), random.below(256));
        pod["status"] = json!({
            "phase": "Running", "qosClass": "Burstable", "startTime": stamp(1),
            "hostIP": "192.168.7.9", "hostIPs": [{ "ip": "192.168.7.9" }], "podIP": ip, "podIPs": [{ "ip": ip }],
            "conditions": [
                condition("PodReadyToStartContainers", "True", 3), condition("Initialized", "True", 1),
                condition("Ready", ready, 9), condition("ContainersReady", ready, 9), condition("PodScheduled", "True", 0),
            ],
            "containerStatuses": statuses,
        });
        let managed = |manager: &str, time: String, fields: Value, part: &str| {
            let mut entry = json!({
                "apiVersion": "v1", "fieldsType": "FieldsV1", "fieldsV1": fields,
                "manager": manager, "operation": "Update", "time": time,
            });
            if !part.is_empty() {
                entry["subresource"] = part.into();
            }
            entry
        };
        let fields =
            json!({ "f:metadata": owned(&created["metadata"]), "f:spec": owned(&created["spec"]) });
        pod["metadata"]["managedFields"] = json!([
            managed("kube-controller-manager", stamp(0), fields, ""),
            managed("kubelet", stamp(9), json!({ "f:status": owned(&pod["status"]) }), "status"),
        ]);
        let pod = Object::decode(&serde_json::to_vec(&pod).ok()?).ok()?;
        let value = version.encode(&pod)?;
        Some(Self { key: format!("/registry/pods/{namespace}/{name}"), value, uid })
    }
}

fn container(model: &Value, name: &str, app: &str, random: &mut Random) -> Value {
    let mut container = model.clone();
    container["name"] = name.into();
    let version = (random.below(9), random.below(30));
    container["image"] =
        format!("registry.example.com/platform/{name}:v1.{}.{}", version.0, version.1).into();
    let mut env = vec![
        json!({ "name": "POD_IP", "valueFrom": { "fieldRef": { "apiVersion": "v1", "fieldPath": "status.podIP" } } }),
        json!({ "name": "PASSWORD", "valueFrom": { "secretKeyRef": { "name": app, "key": "password" } } }),
    ];
    for number in 0..2 + random.below(6) {
        let value = format!("http://{}.example.svc:8080/{}", random.of(&WORDS), random.name(8));
        env.push(json!({ "name": format!("{}_URL_{number}", random.of(&WORDS).to_uppercase()), "value": value }));
    }
    container["env"] = env.into();
    container["ports"] = json!([{ "name": "http", "containerPort": 8080, "protocol": "TCP" }, { "name": "metrics", "containerPort": 9090, "protocol": "TCP" }]);
    container["resources"] = json!({ "limits": { "memory": "512Mi" }, "requests": { "cpu": "100m", "memory": "256Mi" } });
    let probe = |path: &str| {
        json!({
            "httpGet": { "path": path, "port": "http", "scheme": "HTTP" },
            "timeoutSeconds": 1, "periodSeconds": 10, "successThreshold": 1, "failureThreshold": 3,
        })
    };
    (container["livenessProbe"], container["readinessProbe"]) = (probe("/live"), probe("/ready"));
    if let Some(mounts) = container["volumeMounts"].as_array_mut() {
        mounts.push(json!({ "name": "config", "mountPath": "/etc/config", "readOnly": true }));
        mounts.push(json!({ "name": "cache", "mountPath": "/var/cache" }));
    }
    container
}

/// One container in thirty restarted, and one in a hundred does not run.
fn status(container: &Value, stamp: &dyn Fn(u64) -> String, random: &mut Random) -> Value {
    let id = |random: &mut Random| format!("containerd://{}", random.hex(64));
    let has_restarted = random.below(30) == 0;
    let is_running = random.below(100) != 0;
    let state = match is_running {
        true => json!({ "running": { "startedAt": stamp(8) } }),
        false => {
            json!({ "waiting": { "reason": "CrashLoopBackOff", "message": "back-off 5m0s restarting failed container" } })
        }
    };
    let ended = json!({ "terminated": {
        "exitCode": 137, "reason": "OOMKilled", "startedAt": stamp(3), "finishedAt": stamp(6), "containerID": id(random),
    } });
    json!({
        "name": container["name"], "image": container["image"], "ready": is_running, "started": is_running,
        "imageID": format!("{}@sha256:{}", container["image"].as_str().unwrap_or_default(), random.hex(64)),
        "containerID": id(random), "restartCount": if has_restarted { 1 + random.below(20) } else { 0 },
        "state": state, "lastState": if has_restarted { ended } else { json!({}) },
    })
}

/// Returns the managed fields of a client that set all of `value`.
fn owned(value: &Value) -> Value {
    let mut fields = Map::new();
    match value {
        Value::Object(entries) => {
            for (name, value) in entries {
                fields.insert(format!("f:{name}"), owned(value));
            }
        }
        Value::Array(items) => {
            for item in items {
                let name =
                    ["name", "type", "uid", "ip"].into_iter().find(|name| item.get(name).is_some());
                let Some(name) = name else { continue };
                let mut fields_of_item = owned(item);
                fields_of_item["."] = json!({});
                fields.insert(format!("k:{}", json!({ name: item[name] })), fields_of_item);
            }
        }
        _ => {}
    }
    fields.into()
}

/// Formats a time in the four weeks before 29 November 2026.
fn stamp(second: u64) -> String {
    let (day, hour, minute) = (second / 86400 + 1, second / 3600 % 24, second / 60 % 60);
    format!("2026-11-{day:02}T{hour:02}:{minute:02}:{:02}Z", second % 60)
}

/// Random parts of objects.
trait Parts {
    fn below(&mut self, end: u64) -> u64;

    fn of<'w>(&mut self, words: &[&'w str]) -> &'w str {
        let at = self.below(words.len() as u64) as usize;
        words.get(at).copied().unwrap_or_default()
    }

    fn name(&mut self, length: usize) -> String {
        let letter = |_| char::from(LETTERS[self.below(LETTERS.len() as u64) as usize]);
        (0..length).map(letter).collect()
    }

    fn hex(&mut self, length: usize) -> String {
        (0..length).map(|_| char::from(b"0123456789abcdef"[self.below(16) as usize])).collect()
    }

    fn uid(&mut self) -> String {
        [8, 4, 4, 4, 12].map(|length| self.hex(length)).join("-")
    }
}

impl Parts for Random {
    fn below(&mut self, end: u64) -> u64 {
        self.next() % end.max(1)
    }
}
