//! The row of a HorizontalPodAutoscaler.

use serde_json::Value;

use super::{
    super::{age::Now, lookup::Lookup},
    Kind,
    labels::{join_first, or_none},
    name,
};

pub(super) const KINDS: &[Kind] = &[Kind(
    "HorizontalPodAutoscaler",
    "Name, Reference, Targets, MinPods, MaxPods, Replicas, Age",
    scaler_cells,
)];

fn scaler_cells(o: &Value, now: Now) -> Vec<String> {
    let target = o.at("spec.scaleTargetRef");
    vec![
        name(o),
        format!("{}/{}", target.text("kind"), target.text("name")),
        metrics(o),
        o.display_or("spec.minReplicas", "<unset>"),
        o.int("spec.maxReplicas").to_string(),
        o.int("status.currentReplicas").to_string(),
        now.age(o),
    ]
}

/// Formats the first two metrics. Each is paired with the status at the same index.
fn metrics(o: &Value) -> String {
    let statuses = o.items("status.currentMetrics");
    let metrics = o.items("spec.metrics").iter().enumerate();
    let mut texts: Vec<String> = metrics
        .map(|(index, metric)| self::metric(metric, statuses.get(index).unwrap_or(&Value::Null)))
        .collect();
    // Version v1 only supports the CPU.
    if let Some(target) = o.at("spec.targetCPUUtilizationPercentage").as_i64() {
        let current = o.at("status.currentCPUUtilizationPercentage").as_i64();
        let current = current.map_or("<unknown>".to_owned(), |percent| format!("{percent}%"));
        texts.push(format!("cpu: {current}/{target}%"));
    }
    or_none(join_first(&texts, 2, ", "))
}

/// Formats the current and the target value of a metric.
fn metric(spec: &Value, status: &Value) -> String {
    let kind = spec.text("type");
    let field = match kind {
        "External" => "external",
        "Object" => "object",
        "Pods" => "pods",
        "Resource" => "resource",
        "ContainerResource" => "containerResource",
        _ => return "<unknown type>".to_owned(),
    };

    let (target, current) = (spec.at(field).at("target"), status.at(field).at("current"));
    let value =
        |name| format!("{}/{}", current.display_or(name, "<unknown>"), target.display_or(name, ""));
    let percent = |value: &Value, absent: &str| {
        let found = value.at("averageUtilization").as_i64();
        found.map_or(absent.to_owned(), |percent| format!("{percent}%"))
    };

    let resource = spec.at(field).text("name");
    match (kind, target.has("averageValue")) {
        ("Pods", _) => value("averageValue"),
        ("External" | "Object", true) => value("averageValue") + " (avg)",
        ("External" | "Object", false) => value("value"),
        (_, true) => format!("{resource}: {}", value("averageValue")),
        (_, false) => {
            format!("{resource}: {}/{}", percent(current, "<unknown>"), percent(target, "<auto>"))
        }
    }
}
