//! Rows for RBAC, certificates and admission control.

use serde_json::Value;

use super::{
    super::{
        age::{Now, human},
        lookup::Lookup,
    },
    Kind,
    labels::{labels, or_none},
    name,
};

pub(super) const KINDS: &[Kind] = &[
    Kind("RoleBinding", BINDING, binding),
    Kind("ClusterRoleBinding", BINDING, binding),
    Kind(
        "CertificateSigningRequest",
        "Name, Age, SignerName, Requestor, RequestedDuration, Condition",
        |o, now| {
            let wanted = o.at("spec.expirationSeconds").as_i64();
            let wanted = wanted.map(human);
            vec![
                name(o),
                now.age(o),
                signer(o),
                o.text("spec.username").to_owned(),
                or_none(wanted.unwrap_or_default()),
                request_status(o),
            ]
        },
    ),
    Kind("ClusterTrustBundle", "Name, SignerName", |o, _| vec![name(o), signer(o)]),
    Kind(
        "PodCertificateRequest",
        "Name, PodName, ServiceAccountName, NodeName, SignerName, State, UnverifiedUserAnnotations",
        |o, _| {
            let mut conditions = o.items("status.conditions").iter().map(|one| one.text("type"));
            let state = conditions.rfind(|kind| matches!(*kind, "Issued" | "Denied" | "Failed"));
            let [pod, account, node, signer] =
                ["podName", "serviceAccountName", "nodeName", "signerName"]
                    .map(|field| o.at("spec").text(field).to_owned());
            let annotations = labels(o, "spec.unverifiedUserAnnotations");
            let state = state.unwrap_or("Pending").to_owned();
            vec![name(o), pod, account, node, signer, state, annotations]
        },
    ),
    Kind("MutatingWebhookConfiguration", "Name, Webhooks, Age", webhooks),
    Kind("ValidatingWebhookConfiguration", "Name, Webhooks, Age", webhooks),
    Kind("ValidatingAdmissionPolicy", "Name, Validations, ParamKind, Age", |o, now| {
        vec![name(o), o.count("spec.validations").to_string(), param_kind(o), now.age(o)]
    }),
    Kind("MutatingAdmissionPolicy", "Name, Mutations, ParamKind, Age", |o, now| {
        vec![name(o), o.count("spec.mutations").to_string(), param_kind(o), now.age(o)]
    }),
    Kind("ValidatingAdmissionPolicyBinding", "Name, PolicyName, ParamRef, Age", policy_binding),
    Kind("MutatingAdmissionPolicyBinding", "Name, PolicyName, ParamRef, Age", policy_binding),
    Kind(
        "FlowSchema",
        "Name, PriorityLevel, MatchingPrecedence, DistinguisherMethod, Age, MissingPL",
        |o, now| {
            let conditions = o.items("status.conditions");
            let dangling = conditions.iter().find(|one| one.text("type") == "Dangling");
            vec![
                name(o),
                o.text("spec.priorityLevelConfiguration.name").to_owned(),
                o.int("spec.matchingPrecedence").to_string(),
                o.word_or("spec.distinguisherMethod.type", "<none>"),
                now.age(o),
                dangling.map_or("?", |one| one.text("status")).to_owned(),
            ]
        },
    ),
    Kind(
        "PriorityLevelConfiguration",
        "Name, Type, NominalConcurrencyShares, Queues, HandSize, QueueLengthLimit, Age",
        |o, now| {
            let limited = o.at("spec.limited");
            // Before v1beta3, this field has another name.
            let shares = limited.word_or("assuredConcurrencyShares", "<none>");
            let [queues, hand, length] = ["queues", "handSize", "queueLengthLimit"]
                .map(|field| limited.at("limitResponse.queuing").word_or(field, "<none>"));
            vec![
                name(o),
                o.text("spec.type").to_owned(),
                limited.word_or("nominalConcurrencyShares", &shares),
                queues,
                hand,
                length,
                now.age(o),
            ]
        },
    ),
];

const BINDING: &str = "Name, Role, Age, +Users, +Groups, +ServiceAccounts";

fn binding(o: &Value, now: Now) -> Vec<String> {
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

fn request_status(o: &Value) -> String {
    let has = |kind| o.items("status.conditions").iter().any(|one| one.text("type") == kind);
    let decision = match () {
        () if has("Denied") => "Denied",
        () if has("Approved") => "Approved",
        () => "Pending",
    };
    let failed = if has("Failed") { ",Failed" } else { "" };
    let issued = if o.text("status.certificate").is_empty() { "" } else { ",Issued" };
    format!("{decision}{failed}{issued}")
}

fn webhooks(o: &Value, now: Now) -> Vec<String> {
    vec![name(o), o.count("webhooks").to_string(), now.age(o)]
}

fn param_kind(o: &Value) -> String {
    let kind = o.at("spec.paramKind");
    match kind.is_null() {
        true => "<unset>".to_owned(),
        false => format!("{}/{}", kind.text("apiVersion"), kind.text("kind")),
    }
}

fn policy_binding(o: &Value, now: Now) -> Vec<String> {
    let found = o.at("spec.paramRef");
    let param = match (found.text("namespace"), found.text("name")) {
        (_, "") if found.has("selector") => go_selector(found.at("selector")),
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
        .map(|one| {
            let values = one.items("values").iter().map(text).collect::<Vec<_>>().join(" ");
            let (key, operator) = (one.text("key"), one.text("operator"));
            format!("LabelSelectorRequirement{{Key:{key},Operator:{operator},Values:[{values}],}},")
        })
        .collect();
    format!(
        "&LabelSelector{{MatchLabels:map[string]string{{{labels}}},MatchExpressions:[]LabelSelectorRequirement{{{expressions}}},}}"
    )
}
