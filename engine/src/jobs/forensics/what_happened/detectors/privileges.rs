//! Finds changes of the objects that give control over a cluster: bindings of powerful roles, and
//! admission webhooks.

use hashbrown::HashMap;
use serde_json::Value;

use super::{
    super::{
        EventKind, Keys,
        candidate::{Candidate, add_name},
        groups::{Effect, Groups, Observed},
        history::History,
        keys::ObjectName,
    },
    KeyDetector,
};
use crate::kubernetes::kube::Object;

const RBAC: &str = "rbac.authorization.k8s.io";
/// The clients that create the bindings of every cluster.
const INSTALLERS: [&str; 2] = ["kube-apiserver", "kubeadm"];
const MAX_EVENTS: usize = 1000;

#[derive(Default)]
pub(super) struct Privileges<'a> {
    cluster_roles: HashMap<&'a str, &'a [u8]>,
    all: Vec<Candidate>,
    /// The place in `all` of the event of each object that exists.
    open: HashMap<&'a [u8], usize>,
}

impl<'a> KeyDetector<'a> for Privileges<'a> {
    fn add(&mut self, _: &History<'a>, observed: &Observed<'_, 'a>) {
        let Observed { change, effect, before, groups, .. } = *observed;
        let Some(object) = change.object.filter(|_| change.is_proven()) else { return };
        let value = (effect != Effect::Deleted).then(|| change.value());
        let kind = match (object.group, object.resource) {
            (RBAC, "clusterroles") => {
                self.cluster_roles.extend(value.map(|value| (object.name, value)));
                return;
            }
            _ if change.is_baseline => return,
            (RBAC, "clusterrolebindings" | "rolebindings") => self.binding(object, before, value),
            (_, "mutatingwebhookconfigurations" | "validatingwebhookconfigurations") => {
                let are_equal = |(before, after)| {
                    webhooks(before).is_some_and(|before| Some(before) == webhooks(after))
                };
                (!before.zip(value).is_some_and(are_equal)).then_some(EventKind::Webhook)
            }
            _ => return,
        };
        let Some(kind) = kind else { return };

        let is_setup = groups.is_setup() && effect == Effect::Created;
        // Only an object that comes and goes within the set-up shares its event with the set-up.
        let open = self.open.get(change.key()).and_then(|place| self.all.get_mut(*place));
        let open = open.filter(|event| event.stands_out || groups.is_setup());
        if let Some(Candidate { kind: own, selection: Some(selection), stands_out, .. }) = open {
            selection.requests = *selection.requests.start()..=change.request;
            *stands_out = true;
            if let (EventKind::Binding { subjects, .. }, EventKind::Binding { subjects: new, .. }) =
                (own, kind)
            {
                new.iter().for_each(|subject| add_name(subjects, subject));
            }
        } else if self.all.len() < MAX_EVENTS {
            self.open.insert(change.key(), self.all.len());
            let keys = Keys::one(change.key(), change.object);
            let candidate =
                Candidate::new(kind, 160).selecting(keys, change.request..=change.request);
            self.all.push(candidate.standing_out_if(!is_setup));
        }
        if effect == Effect::Deleted {
            self.open.remove(change.key());
        }
    }

    fn finish(&mut self, _: &Groups<'a>) -> Vec<Candidate> {
        std::mem::take(&mut self.all)
    }
}

impl Privileges<'_> {
    /// Describes a change of a binding, if it changes who has a powerful role.
    fn binding(
        &self,
        object: ObjectName<'_>,
        before: Option<&[u8]>,
        after: Option<&[u8]>,
    ) -> Option<EventKind> {
        let [before, after] = [before, after].map(|value| decoded(value?));
        let binding = after.as_ref().or(before.as_ref())?;
        let has_same_subjects = before
            .as_ref()
            .zip(after.as_ref())
            .is_some_and(|(before, after)| before["subjects"] == after["subjects"]);
        let is_installed = after.as_ref().is_some_and(|after| {
            let managers = list(&after["metadata"]["managedFields"]);
            !managers.is_empty()
                && managers.iter().all(|it| INSTALLERS.iter().any(|name| it["manager"] == *name))
        });
        let role = binding["roleRef"]["name"].as_str()?;
        if has_same_subjects
            || is_installed
            || binding["roleRef"]["kind"] != "ClusterRole"
            || !self.is_powerful(role, object.namespace)
        {
            return None;
        }

        let mut subjects = Vec::new();
        for subject in list(&binding["subjects"]) {
            let [kind, namespace, name] = ["kind", "namespace", "name"]
                .map(|field| subject[field].as_str().unwrap_or_default());
            let slash = if namespace.is_empty() { "" } else { "/" };
            add_name(&mut subjects, &format!("{kind} {namespace}{slash}{name}"));
        }
        Some(EventKind::Binding { role: role.to_owned(), subjects })
    }

    /// Whether the ClusterRole `role` gives control over the cluster if it is bound in `namespace`,
    /// which is empty for all. Teams routinely administer their own namespaces.
    fn is_powerful(&self, role: &str, namespace: &str) -> bool {
        let has = |rule: &Value, field: &str, words: &[&str]| {
            list(&rule[field]).iter().any(|item| words.iter().any(|word| item == word))
        };
        let is_powerful_rule = |rule: &Value| {
            has(rule, "verbs", &["escalate", "bind", "impersonate"])
                || has(rule, "apiGroups", &["*", ""])
                    && has(rule, "resources", &["*", "secrets"])
                    && has(rule, "verbs", &["*", "get", "list"])
                    && list(&rule["resourceNames"]).is_empty()
        };
        let has_powerful_rule = || {
            let role = self.cluster_roles.get(role).and_then(|value| decoded(value));
            role.is_some_and(|role| list(&role["rules"]).iter().any(is_powerful_rule))
        };
        role == "cluster-admin"
            || matches!(namespace, "" | "kube-system")
                && (matches!(role, "admin" | "edit") || has_powerful_rule())
    }
}

/// Returns the webhooks of a configuration without their CA certificates, which are renewed
/// routinely.
fn webhooks(value: &[u8]) -> Option<Value> {
    let mut webhooks = decoded(value)?.get_mut("webhooks").map(Value::take).unwrap_or_default();
    for webhook in webhooks.as_array_mut().into_iter().flatten() {
        if let Some(Value::Object(client)) = webhook.get_mut("clientConfig") {
            client.remove("caBundle");
        }
    }
    Some(webhooks)
}

fn decoded(value: &[u8]) -> Option<Value> {
    Some(Object::decode(value).ok()?.into_json())
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}
