//! Compares tables with those of kubectl. Guards against a table that looks the same but has other contents.
//!
//! `testdata/kube/kubectl.txt` contains the output of kubectl 1.36.3 for an API server with the member `kube-36`.
//! Lines that begin with `$` are the commands with their times.

use std::fmt::Write as _;

use etcdsnap_engine::{
    internal::kube::view::Resources,
    jobs::kube::get,
    kube::Object,
    progress::Silent,
    testkit::kube::Version,
    testkit::kube::view::{
        Columns, FieldSelector, Format, LabelSelector, Printer, TableOptions, Template,
    },
    time::Time,
};
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::{kube_objects::cluster, kubectl::options, members::unpack, sweep::sample_or};

const PRINTED: &str = include_str!("../../../testdata/kube/kubectl.txt");
const TEMPLATES: &str = include_str!("../../../testdata/kube/templates.json");

#[test]
#[ignore = "slow: runs in the gate"]
fn every_output_equals_kubectls() {
    let dir = unpack("kube-36");
    let mut differences = String::new();
    let mut commands = 0;
    for answer in PRINTED.split("\n$ ").skip(1) {
        let (line, wanted) = answer.split_once('\n').unwrap();
        let (now, command) = line.split_once(" kubectl ").unwrap();
        let mut options = options(Time::parse(now).unwrap(), command);
        options.objects.encryption_config = Some(dir.path().join("encryption.json"));
        let got = get(&dir.path().join("snapshot.db"), &options, &Silent, Vec::new);
        let text = got.unwrap().answer.text.concat();
        if text != wanted.as_bytes() {
            let text = String::from_utf8_lossy(&text);
            writeln!(differences, "--- {command}\n{wanted}\n+++ ours\n{text}").unwrap();
        }
        commands += 1;
    }
    assert!(commands > 50);
    assert!(differences.is_empty(), "{differences}");
}

/// With a selector, whole objects are decoded first. Without one, they are formatted as they are stored.
#[test]
fn a_selector_for_all_objects_changes_nothing() {
    for member in ["kube-36", "kube-37-secretbox"] {
        let dir = unpack(member);
        let printed = |selector: &str| {
            let mut options = options(Time::from_seconds(1_796_000_000), "get all -A -o yaml");
            options.objects.encryption_config = Some(dir.path().join("encryption.json"));
            options.selector = selector.to_owned();
            let got = get(&dir.path().join("snapshot.db"), &options, &Silent, Vec::new).unwrap();
            assert!(got.answer.shown > 100);
            String::from_utf8(got.answer.text.concat()).unwrap()
        };
        let (stored, decoded) = (printed(""), printed("!no-object-has-this"));
        let different = stored.lines().zip(decoded.lines()).find(|(one, other)| one != other);
        assert!(stored == decoded, "{member}: {different:?}");
    }
}

/// `testdata/kube/templates.json` contains the results of kubectl's own printer for each template, or null for an
/// error.
#[test]
fn templates_print_the_same_as_in_kubectl() {
    let file: Value = serde_json::from_str(TEMPLATES).unwrap();
    let table = TableOptions {
        wide: false,
        kind: false,
        labels: false,
        headers: true,
        now: Time::from_seconds(0),
    };
    let print = |template: &str, objects: &[Value], is_single| {
        let format = Format::parse(template, table).ok()?;
        let form = format.form(Resources::default().of("", "pods").unwrap()).single(is_single);
        let mut printer = Printer::new(Vec::new(), &format, is_single);
        for object in objects {
            printer.print(form.piece(object.clone()).ok()?).unwrap();
        }
        Some(String::from_utf8(printer.finish().ok()?.0).unwrap())
    };
    for (template, answer) in file["jsonpath"].as_object().unwrap() {
        let ours = print(&format!("jsonpath={template}"), &[file["object"].clone()], true);
        assert_eq!(ours.as_deref(), answer.as_str(), "{template}");
    }
    for (columns, answer) in file["custom-columns"].as_object().unwrap() {
        let objects = file["object"]["items"].as_array().unwrap();
        let ours = print(&format!("custom-columns={columns}"), objects, false);
        assert_eq!(ours.as_deref(), answer.as_str(), "{columns}");
    }
}

#[test]
fn paths_find_the_same_in_their_fields_as_in_the_whole_object() {
    let (stored, _) = cluster("kube-36");
    let is_wanted = |key: &[u8]| {
        ["pods", "deployments", "apiextensions"]
            .iter()
            .any(|it| key.starts_with(format!("/registry/{it}").as_bytes()))
    };
    let values =
        Vec::from_iter(stored.iter().filter(|it| is_wanted(&it.0)).map(|it| &it.2).step_by(3));
    assert!(values.len() > 10);
    let now = Time::from_seconds(0);
    let table = TableOptions { wide: false, kind: false, labels: false, headers: true, now };
    let resources = Resources::default();
    let print = |output: &str, value: &[u8], is_part: bool| {
        let format = Format::parse(output, table).unwrap();
        let form = format.form(resources.of("", "pods").unwrap());
        let object = match form.fields().filter(|_| is_part) {
            Some(fields) => Object::decode_fields(value, &fields),
            None => Object::decode(value),
        };
        let mut printer = Printer::new(Vec::new(), &format, false);
        printer.print(form.piece(object.unwrap().into_json())?)?;
        printer.finish().map(|(text, _)| String::from_utf8(text).unwrap())
    };
    for path in [
        ".metadata.name",
        ".metadata.labels.app",
        ".metadata.absent.name",
        ".metadata[0].name",
        ".metadata.managedFields[-1].fieldsV1.f:metadata",
        ".spec.containers[*].image",
        ".spec.containers.image",
        ".spec.containers[3].image",
        ".spec.containers[*][*].image",
        ".spec.containers[0].resources.requests.cpu",
        ".spec['initContainers','containers'][*].name",
        ".spec.template..image",
        ".spec.*.name",
        ".spec.versions[*].name",
        ".spec.versions[0].schema.openAPIV3Schema.type",
        ".status.conditions[?(@.type==\"Ready\")].status",
        ".status.conditions[?(@.reason)].type",
        ".status[?(@.phase)].podIP",
    ] {
        let mut outputs = vec![
            format!("jsonpath={{.items[*]{path}}}"),
            format!("jsonpath={{range .items[*]}}{{range {path}}}x{{end}}{{.kind}}{{end}}"),
        ];
        outputs.extend((!path.contains(',')).then(|| format!("custom-columns=A:{path}")));
        for output in &outputs {
            for value in &values {
                let [part, whole] = [true, false].map(|is_part| {
                    print(output, value, is_part).map_err(|error| error.to_string())
                });
                assert_eq!(part, whole, "{output}");
            }
        }
    }

    let template =
        "jsonpath={range .items[?(@.kind)]}{.metadata.name}{\" \"}{.spec.containers[0].name}{end}";
    let format = Format::parse(template, table).unwrap();
    let fields = format.form(resources.of("", "pods").unwrap()).fields().unwrap();
    let (.., pod) = stored.iter().find(|(key, ..)| key.starts_with(b"/registry/pods/")).unwrap();
    let whole = Object::decode(pod).unwrap().into_json();
    let containers = whole["spec"]["containers"].as_array().unwrap().iter();
    let names = Vec::from_iter(containers.map(|container| json!({"name": container["name"]})));
    assert_eq!(
        Object::decode_fields(pod, &fields).unwrap().into_json(),
        json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {"name": whole["metadata"]["name"]}, "spec": {"containers": names},
        })
    );
}

#[test]
fn a_table_of_pods_only_needs_the_decoded_fields() {
    let ended = json!({"exitCode": 1, "reason": "Error", "finishedAt": "2026-11-28T06:00:00Z"});
    let status = |name: &str, ready: bool| {
        json!({
            "name": name, "ready": ready, "started": true, "restartCount": 2, "image": "", "imageID": "",
            "state": {"running": {"startedAt": "2026-11-28T06:00:01Z"}}, "lastState": {"terminated": ended},
        })
    };
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": "web", "namespace": "shop", "creationTimestamp": "2026-11-27T06:00:00Z"},
        "spec": {
            "nodeName": "n1", "containers": [{"name": "a", "image": "x"}, {"name": "b", "image": "x"}],
            "initContainers": [{"name": "i", "image": "x", "restartPolicy": "Always"}],
            "readinessGates": [{"conditionType": "gate"}],
        },
        "status": {
            "phase": "Running", "podIPs": [{"ip": "10.0.0.1"}], "nominatedNodeName": "n2",
            "conditions": [{"type": "Ready", "status": "True"}, {"type": "gate", "status": "True"}],
            "containerStatuses": [status("a", true), status("b", false)],
            "initContainerStatuses": [status("i", true)],
        },
    });
    let now = Time::parse("2026-11-28T06:15:00Z").unwrap();
    let table = TableOptions { wide: true, kind: false, labels: true, headers: true, now };
    let format = Format::Table(table);
    let form = format.form(Resources::default().of("", "pods").unwrap()).with_namespace(true);
    let object = Object::decode(pod.to_string().as_bytes()).unwrap();
    let stored = Version::new(36).encode(&object).unwrap();
    let part = Object::decode_fields(&stored, &form.fields().unwrap()).unwrap().into_json();
    assert_ne!(part, pod);
    assert_eq!(form.piece(part.clone()).unwrap(), form.piece(pod).unwrap());
    let mut printer = Printer::new(Vec::new(), &format, false);
    printer.print(form.piece(part).unwrap()).unwrap();
    let row =
        "shop   web   2/3   Running   6 (15m ago)   24h   10.0.0.1   n1    n2    1/1   <none>\n";
    assert_eq!(String::from_utf8(printer.finish().unwrap().0).unwrap(), row);
}

/// Returns a random pod, as JSON. Fields are often absent or unusual.
fn random_pod(random: &mut fastrand::Rng) -> Value {
    fn text(random: &mut fastrand::Rng, words: &[&str]) -> Value {
        random.choice(words).map_or(Value::Null, |word| (*word).into())
    }
    fn list(random: &mut fastrand::Rng, item: &dyn Fn(&mut fastrand::Rng) -> Value) -> Value {
        (0..random.usize(..4)).map(|_| item(random)).collect()
    }
    let stamp = |random: &mut fastrand::Rng| {
        let hour = random.i32(5..8);
        if hour == 7 { Value::Null } else { format!("2026-11-28T0{hour}:00:00Z").into() }
    };
    let ended = |random: &mut fastrand::Rng| {
        json!({ "exitCode": random.i32(0..2), "signal": random.i32(0..2), "reason": text(random, &["", "Completed", "Error"]),
                "startedAt": null, "finishedAt": stamp(random) })
    };
    let state = |random: &mut fastrand::Rng| match random.u8(..4) {
        0 => json!({ "running": { "startedAt": null } }),
        1 => {
            json!({ "waiting": { "reason": text(random, &["", "PodInitializing", "CrashLoopBackOff"]) } })
        }
        2 => json!({ "terminated": ended(random) }),
        _ => json!({}),
    };
    let status = |random: &mut fastrand::Rng| {
        json!({ "name": text(random, &["a", "b"]), "ready": random.bool(), "started": random.bool(), "image": "", "imageID": "",
                "restartCount": random.i32(0..3), "state": state(random), "lastState": state(random) })
    };
    let container = |random: &mut fastrand::Rng| {
        let policy = if random.bool() { json!("Always") } else { json!("Never") };
        json!({ "name": text(random, &["a", "b"]), "restartPolicy": policy, "resources": {} })
    };
    let kinds = ["Ready", "Initialized", "PodScheduled", "gate"];
    let condition = |random: &mut fastrand::Rng| {
        json!({ "type": text(random, &kinds), "status": text(random, &["True", "False"]),
                "reason": text(random, &["", "SchedulingGated"]), "lastProbeTime": null, "lastTransitionTime": null })
    };
    let mut metadata = json!({ "name": "p", "namespace": "n", "creationTimestamp": stamp(random) });
    if random.u8(..4) == 0 {
        metadata["deletionTimestamp"] = "2026-11-28T06:00:00Z".into();
    }
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": metadata,
        "spec": {
            "nodeName": text(random, &["", "n1"]), "containers": list(random, &container),
            "initContainers": list(random, &container),
            "readinessGates": list(random, &|random| json!({ "conditionType": text(random, &kinds) })),
        },
        "status": {
            "phase": text(random, &["", "Running", "Succeeded", "Pending"]), "reason": text(random, &["", "NodeLost", "Evicted"]),
            "podIPs": list(random, &|random| json!({ "ip": text(random, &["10.0.0.1", "fd00::1"]) })),
            "nominatedNodeName": text(random, &["", "n2"]), "conditions": list(random, &condition),
            "containerStatuses": list(random, &status), "initContainerStatuses": list(random, &status),
        },
    })
}

/// Tables of pods are formatted without JSON. The format from JSON is the oracle, and kubectl is the oracle of that.
#[test]
fn a_stored_pod_has_the_same_row_as_its_json() {
    let now = Time::parse("2026-11-28T06:15:00Z").unwrap();
    let table = TableOptions { wide: true, kind: true, labels: false, headers: true, now };
    let format = Format::Table(table);
    let form = format.form(Resources::default().of("", "pods").unwrap()).with_namespace(true);
    let version = Version::new(36);
    let mut random = fastrand::Rng::with_seed(7);
    let (mut rows, mut damaged) = (std::collections::HashSet::new(), 0);
    for _ in 0..sample_or(300, 5000) {
        let pod = Object::decode(random_pod(&mut random).to_string().as_bytes()).unwrap();
        let mut stored = version.encode(&pod).unwrap();
        let row =
            |stored: &[u8]| Some(form.piece(Object::decode(stored).ok()?.into_json()).unwrap());
        assert_eq!(form.stored_piece(&stored, 1), row(&stored), "{pod:?}");
        rows.insert(format!("{:?}", row(&stored)));
        let at = random.usize(..stored.len());
        stored[at] = random.u8(..);
        if let (Some(fast), Some(row)) = (form.stored_piece(&stored, 1), row(&stored)) {
            assert_eq!(fast, row, "byte {at} of {pod:?}");
            damaged += 1;
        }
    }
    let least = sample_or(30, 1000);
    assert!(rows.len() > least && damaged > least, "{} rows, {damaged}", rows.len());
}

/// Generates nested JSON with few different names, so that random paths match something.
fn object() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        "\\PC{0,8}".prop_map(Value::from),
    ];
    leaf.prop_recursive(6, 200, 6, |inner| {
        let list = prop::collection::vec(inner.clone(), 0..6).prop_map(Value::from);
        let map = prop::collection::vec(("[a-c]", inner), 0..4);
        prop_oneof![list, map.prop_map(|fields| fields.into_iter().collect())]
    })
}

proptest! {
    #[test]
    fn templates_and_selectors_never_panic(
        template in "(\\{?(range |end|\\.\\.|\\.|\\*|[a-c]|\\[|\\]|\\?\\(|\\)|@|==|<|'|\"|\\\\|-?[0-9]|:|,|é|\\PC)\\}?){0,16}",
        object in object(),
    ) {
        if let Ok(template) = Template::parse(&template) {
            let _written = template.write(&object, true, &mut std::io::sink());
        }
        let _columns = Columns::parse(&template, true);
        let _chosen = LabelSelector::parse(&template).map(|selector| selector.matches(&object));
        let _chosen = FieldSelector::parse(&template).map(|selector| selector.matches(&object));
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_path_that_selects_too_many_values_is_an_error() {
    let deep = (0..100).fold(Value::Null, |inner, _| json!({"a": inner}));
    let wide = Value::from(vec![deep; 2000]);
    let template = Template::parse("{..a..a..a..a}").unwrap();
    let error = template.write(&wide, false, &mut std::io::sink()).unwrap_err();
    assert!(error.to_string().contains("use field names instead of `..`"), "{error}");
}
