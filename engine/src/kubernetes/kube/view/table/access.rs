//! Rows for RBAC, certificates and admission control.

use serde_json::Value;

use super::{
    super::{
        age::{Now, human_duration},
        lookup::Lookup,
    },
    Kind,
    labels::{labels, or_none},
    name,
};

pub(super) const KINDS: &[Kind] = &[
    Kind("RoleBinding", BINDING_COLUMNS, binding_cells),
    Kind("ClusterRoleBinding", BINDING_COLUMNS, binding_cells),
    Kind(
        "CertificateSigningRequest",
        "Name, Age, SignerName, Requestor, RequestedDuration, Condition",
        |o, now| {
            let duration = o.at("spec.expirationSeconds").as_i64();
            let duration = duration.map(human_duration);
            vec![
                name(o),
                now.age(o),
                signer(o),
                o.text("spec.username").to_owned(),
                or_none(duration.unwrap_or_default()),
                request_status(o),
            ]
        },
    ),
    Kind("ClusterTrustBundle", "Name, SignerName", |o, _| vec![name(o), signer(o)]),
    Kind(
        "PodCertificateRequest",
        "Name, PodName, ServiceAccountName, NodeName, SignerName, State, UnverifiedUserAnnotations",
        |o, _| {
            let mut conditions = o.items("status.conditions").iter().map(|it| it.text("type"));
            let state = conditions.rfind(|kind| matches!(*kind, "Issued" | "Denied" | "Failed"));
            let [pod, account, node, signer] =
                ["podName", "serviceAccountName", "nodeName", "signerName"]
                    .map(|field| o.at("spec").text(field).to_owned());
            let annotations = labels(o, "spec.unverifiedUserAnnotations");
            let state = state.unwrap_or("Pending").to_owned();
            vec![name(o), pod, account, node, signer, state, annotations]
        },
    ),
    Kind("MutatingWebhookConfiguration", "Name, Webhooks, Age", webhook_cells),
    Kind("ValidatingWebhookConfiguration", "Name, Webhooks, Age", webhook_cells),
    Kind("ValidatingAdmissionPolicy", "Name, Validations, ParamKind, Age", |o, now| {
        vec![name(o), o.count("spec.validations").to_string(), param_kind(o), now.age(o)]
    }),
    Kind("MutatingAdmissionPolicy", "Name, Mutations, ParamKind, Age", |o, now| {
        vec![name(o), o.count("spec.mutations").to_string(), param_kind(o), now.age(o)]
    }),
    Kind(
        "ValidatingAdmissionPolicyBinding",
        "Name, PolicyName, ParamRef, Age",
        policy_binding_cells,
    ),
    Kind("MutatingAdmissionPolicyBinding", "Name, PolicyName, ParamRef, Age", policy_binding_cells),
    Kind(
        "FlowSchema",
        "Name, PriorityLevel, MatchingPrecedence, DistinguisherMethod, Age, MissingPL",
        |o, now| {
            let conditions = o.items("status.conditions");
            let dangling = conditions.iter().find(|it| it.text("type") == "Dangling");
            vec![
                name(o),
                o.text("spec.priorityLevelConfiguration.name").to_owned(),
                o.int("spec.matchingPrecedence").to_string(),
                o.display_or("spec.distinguisherMethod.type", "<none>"),
                now.age(o),
                dangling.map_or("?", |it| it.text("status")).to_owned(),
            ]
        },
    ),
    Kind(
        "PriorityLevelConfiguration",
        "Name, Type, NominalConcurrencyShares, Queues, HandSize, QueueLengthLimit, Age",
        |o, now| {
            let limited = o.at("spec.limited");
            // Before v1beta3, this field has another name.
            let shares = limited.display_or("assuredConcurrencyShares", "<none>");
            let [queues, hand, length] = ["queues", "handSize", "queueLengthLimit"]
                .map(|field| limited.at("limitResponse.queuing").display_or(field, "<none>"));
            vec![
                name(o),
                o.text("spec.type").to_owned(),
                limited.display_or("nominalConcurrencyShares", &shares),
                queues,
                hand,
                length,
                now.age(o),
            ]
        },
    ),
];

const BINDING_COLUMNS: &str = "Name, Role, Age, +Users, +Groups, +ServiceAccounts";

/// Returns the cells of a RoleBinding or ClusterRoleBinding, with one cell for each kind of
/// subject.
fn binding_cells(o: &Value, now: Now) -> Vec<String> {
    let of_kind = |kind: &str| {
        let subjects = o.items("subjects").iter().filter(|subject| subject.text("kind") == kind);
        let names = subjects.map(|subject| match kind {
            "ServiceAccount" => format!("{}/{}", subject.text("namespace"), subject.text("name")),
            _ => subject.text("name").to_owned(),
        });
        names.collect::<Vec<_>>().join(", ")
    };
    let role = format!("{}/{}", o.text("roleRef.kind"), o.text("roleRef.name"));
    let [users, groups, accounts] = ["User", "Group", "ServiceAccount"].map(of_kind);
    vec![name(o), role, now.age(o), users, groups, accounts]
}

fn signer(o: &Value) -> String {
    or_none(o.text("spec.signerName").to_owned())
}

/// Formats the state of a CertificateSigningRequest, such as `Approved,Issued`.
fn request_status(o: &Value) -> String {
    let has_condition =
        |kind| o.items("status.conditions").iter().any(|condition| condition.text("type") == kind);
    let decision = match () {
        () if has_condition("Denied") => "Denied",
        () if has_condition("Approved") => "Approved",
        () => "Pending",
    };
    let failed = if has_condition("Failed") { ",Failed" } else { "" };
    let issued = if o.text("status.certificate").is_empty() { "" } else { ",Issued" };
    format!("{decision}{failed}{issued}")
}

fn webhook_cells(o: &Value, now: Now) -> Vec<String> {
    vec![name(o), o.count("webhooks").to_string(), now.age(o)]
}

fn param_kind(o: &Value) -> String {
    let kind = o.at("spec.paramKind");
    match kind.is_null() {
        true => "<unset>".to_owned(),
        false => format!("{}/{}", kind.text("apiVersion"), kind.text("kind")),
    }
}

/// Returns the cells of an admission policy binding, which refers to its parameters by name or by
/// selector.
fn policy_binding_cells(o: &Value, now: Now) -> Vec<String> {
    let param_ref = o.at("spec.paramRef");
    let param = match (param_ref.text("namespace"), param_ref.text("name")) {
        (_, "") if param_ref.has("selector") => go_selector(param_ref.at("selector")),
        (_, "") => "<unset>".to_owned(),
        // A binding does not say whether its parameters are namespaced.
        ("", name) => format!("*/{name}"),
        (namespace, name) => format!("{namespace}/{name}"),
    };
    vec![name(o), o.text("spec.policyName").to_owned(), param, now.age(o)]
}

/// Formats a selector like Go prints the struct, because kubectl does this here.
fn go_selector(selector: &Value) -> String {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let labels: String = selector
        .entries("matchLabels")
        .map(|(name, value)| format!("{name}: {},", text(value)))
        .collect();
    let expressions: String = selector
        .items("matchExpressions")
        .iter()
        .map(|expression| {
            let values = expression.items("values").iter().map(text).collect::<Vec<_>>().join(" ");
            let (key, operator) = (expression.text("key"), expression.text("operator"));
            format!("LabelSelectorRequirement{{Key:{key},Operator:{operator},Values:[{values}],}},")
        })
        .collect();
    format!(
        "&LabelSelector{{MatchLabels:map[string]string{{{labels}}},MatchExpressions:[]LabelSelectorRequirement{{{expressions}}},}}"
    )
}
