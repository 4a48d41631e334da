//! Finds the users of certificates: objects that refer to a Secret, and API servers that call a
//! service over TLS.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{Certificate, collect::object_name};
use crate::kubernetes::kube::Object;

/// The users of Secrets, and the callers of services.
#[derive(Default)]
pub(super) struct Uses {
    /// Users by Secret: `Secret/NAMESPACE/NAME`.
    secrets: BTreeMap<String, Vec<String>>,
    /// Callers by the name that the server's certificate must have: `DNS:NAME.NAMESPACE.svc`.
    services: BTreeMap<String, Vec<String>>,
}

impl Uses {
    /// Records the Secrets that `object` refers to, or the services that it makes the API server
    /// call.
    pub(super) fn add(&mut self, object: &Object) {
        let json = object.json();
        match object.kind() {
            "Ingress" => self.add_secrets(object, json, "/spec/tls", "/secretName"),
            "Gateway" => {
                for listener in items_at(json, "/spec/listeners") {
                    self.add_secrets(object, listener, "/tls/certificateRefs", "/name");
                }
            }
            "Deployment" | "DaemonSet" | "StatefulSet" | "ReplicaSet" | "Job" => {
                self.add_volumes(object, "/spec/template/spec/volumes");
            }
            "CronJob" => self.add_volumes(object, "/spec/jobTemplate/spec/template/spec/volumes"),
            "ValidatingWebhookConfiguration" | "MutatingWebhookConfiguration" => {
                for webhook in items_at(json, "/webhooks") {
                    self.add_service(object, webhook.pointer("/clientConfig/service"));
                }
            }
            "CustomResourceDefinition" => {
                for client in [
                    "/spec/conversion/webhook/clientConfig",
                    "/spec/conversion/webhookClientConfig",
                ] {
                    self.add_service(object, json.pointer(&format!("{client}/service")));
                }
            }
            "APIService" => self.add_service(object, json.pointer("/spec/service")),
            _ => {}
        }
    }

    /// Records `object` as a user of the Secrets that a list in `json` refers to. `entries` and
    /// `field` are JSON pointers to the list and to the name in each item. A Secret is in the
    /// object's namespace unless the item has another one.
    fn add_secrets(&mut self, object: &Object, json: &Value, entries: &str, field: &str) {
        for entry in items_at(json, entries) {
            let Some(secret) = text_at(entry, field) else { continue };
            let namespace = text_at(entry, "/namespace").unwrap_or(object.namespace());
            let users = self.secrets.entry(format!("Secret/{namespace}/{secret}")).or_default();
            add_user(users, object_name(object));
        }
    }

    /// Records the Secrets in the list of volumes at the JSON pointer `volumes`, also projected
    /// ones.
    fn add_volumes(&mut self, object: &Object, volumes: &str) {
        self.add_secrets(object, object.json(), volumes, "/secret/secretName");
        for volume in items_at(object.json(), volumes) {
            self.add_secrets(object, volume, "/projected/sources", "/secret/name");
        }
    }

    /// Records `object` as a caller of `service`, under the DNS name that its certificate must
    /// have.
    fn add_service(&mut self, object: &Object, service: Option<&Value>) {
        let Some(service) = service else { return };
        if let (Some(namespace), Some(service_name)) =
            (text_at(service, "/namespace"), text_at(service, "/name"))
        {
            let users =
                self.services.entry(format!("DNS:{service_name}.{namespace}.svc")).or_default();
            add_user(users, object_name(object));
        }
    }

    /// Returns the users of a certificate, in order.
    pub(super) fn of(&self, certificate: &Certificate) -> Vec<String> {
        // A Secret can have the certificate in many fields, and the certificate a name several
        // times.
        let secrets = certificate.places.iter().filter_map(|place| place.split(' ').next());
        let secrets: BTreeSet<&str> = secrets.collect();
        let names: BTreeSet<&String> = certificate.names.iter().collect();
        let by_secret = secrets.into_iter().filter_map(|secret| self.secrets.get(secret));
        let by_name = names.into_iter().filter_map(|name| self.services.get(name));
        let mut found: Vec<String> = by_secret.chain(by_name).flatten().cloned().collect();
        found.sort_unstable();
        found.dedup();
        found
    }
}

/// Appends `user`, unless it is already the last one.
fn add_user(users: &mut Vec<String>, user: String) {
    if users.last() != Some(&user) {
        users.push(user);
    }
}

fn items_at<'a>(json: &'a Value, pointer: &str) -> impl Iterator<Item = &'a Value> {
    json.pointer(pointer).and_then(Value::as_array).into_iter().flatten()
}

fn text_at<'a>(json: &'a Value, pointer: &str) -> Option<&'a str> {
    json.pointer(pointer)?.as_str()
}
