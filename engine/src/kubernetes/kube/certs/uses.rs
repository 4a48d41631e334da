//! Finds the users of certificates: objects that refer to a Secret, and API servers that call a service over TLS.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{Certificate, collect::name};
use crate::base::collections::CollectTree;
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
    pub(super) fn add(&mut self, object: &Object) {
        let json = object.json();
        match object.kind() {
            "Ingress" => self.add_secrets(object, json, "/spec/tls", "/secretName"),
            "Gateway" => {
                for listener in list(json, "/spec/listeners") {
                    self.add_secrets(object, listener, "/tls/certificateRefs", "/name");
                }
            }
            "Deployment" | "DaemonSet" | "StatefulSet" | "ReplicaSet" | "Job" => {
                self.add_volumes(object, "/spec/template/spec/volumes");
            }
            "CronJob" => self.add_volumes(object, "/spec/jobTemplate/spec/template/spec/volumes"),
            "ValidatingWebhookConfiguration" | "MutatingWebhookConfiguration" => {
                for webhook in list(json, "/webhooks") {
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

    /// Adds the Secrets that the items of a list refer to. They are in the object's namespace unless the item has
    /// another one.
    fn add_secrets(&mut self, object: &Object, json: &Value, entries: &str, field: &str) {
        for entry in list(json, entries) {
            let Some(secret) = text(entry, field) else { continue };
            let namespace = text(entry, "/namespace").unwrap_or(object.namespace());
            let users = self.secrets.entry(format!("Secret/{namespace}/{secret}")).or_default();
            push(users, name(object));
        }
    }

    fn add_volumes(&mut self, object: &Object, volumes: &str) {
        self.add_secrets(object, object.json(), volumes, "/secret/secretName");
        for volume in list(object.json(), volumes) {
            self.add_secrets(object, volume, "/projected/sources", "/secret/name");
        }
    }

    fn add_service(&mut self, object: &Object, service: Option<&Value>) {
        let Some(service) = service else { return };
        if let (Some(namespace), Some(called)) =
            (text(service, "/namespace"), text(service, "/name"))
        {
            let users = self.services.entry(format!("DNS:{called}.{namespace}.svc")).or_default();
            push(users, name(object));
        }
    }

    /// Returns the users of a certificate, in order.
    pub(super) fn of(&self, certificate: &Certificate) -> Vec<String> {
        // A Secret can have the certificate in many fields, and the certificate a name several times.
        let secrets = certificate.places.iter().filter_map(|place| place.split(' ').next());
        let secrets: BTreeSet<&str> = secrets.collect_set();
        let names: BTreeSet<&String> = certificate.names.iter().collect_set();
        let by_secret = secrets.into_iter().filter_map(|secret| self.secrets.get(secret));
        let by_name = names.into_iter().filter_map(|name| self.services.get(name));
        let mut found: Vec<String> = by_secret.chain(by_name).flatten().cloned().collect();
        found.sort_unstable();
        found.dedup();
        found
    }
}

fn push(users: &mut Vec<String>, user: String) {
    if users.last() != Some(&user) {
        users.push(user);
    }
}

fn list<'a>(json: &'a Value, pointer: &str) -> impl Iterator<Item = &'a Value> {
    json.pointer(pointer).and_then(Value::as_array).into_iter().flatten()
}

fn text<'a>(json: &'a Value, pointer: &str) -> Option<&'a str> {
    json.pointer(pointer)?.as_str()
}
