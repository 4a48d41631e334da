//! The order in which `kubectl apply` can create objects.

use super::ObjectKey;

/// Resources that affect the creation of other objects. They come last, because the Service of a
/// webhook may not run yet.
const ADMISSION: [&str; 5] = [
    "apiservices",
    "mutatingadmissionpolicybindings",
    "mutatingwebhookconfigurations",
    "validatingadmissionpolicybindings",
    "validatingwebhookconfigurations",
];

impl<'k> ObjectKey<'k> {
    /// Returns a sort key. In this order, `kubectl apply` can create the objects, and related
    /// objects are next to each other.
    pub(crate) fn apply_order(&self) -> impl Ord + use<'k> {
        let (stage, rank) = self.apply_stage();
        (stage, self.namespace, rank, self.resource, self.group, self.name)
    }

    /// Like [`ObjectKey::apply_order`], but the objects of a resource are next to each other,
    /// whatever their namespaces are.
    pub(crate) fn apply_order_by_resource(&self) -> impl Ord + use<'k> {
        (self.apply_stage(), self.resource, self.group, self.namespace, self.name)
    }

    /// Returns whether this object can keep other objects from being created.
    pub(crate) fn is_applied_last(&self) -> bool {
        self.namespace.is_empty() && ADMISSION.contains(&self.resource)
    }

    /// Returns the stage in which this object is applied, and its rank within that stage. The
    /// stages are Namespaces, CustomResourceDefinitions, other cluster-scoped objects, namespaced
    /// objects, and finally the [`ADMISSION`] resources.
    fn apply_stage(&self) -> (u8, u8) {
        let stage = match self.namespace {
            "" if self.is_namespace() => 0,
            "" if self.is_definition() => 1,
            "" if self.is_applied_last() => 4,
            "" => 2,
            _ => 3,
        };
        let rank = match self.resource {
            // A pod needs its service account, and a binding its role.
            "serviceaccounts" | "clusterroles" | "roles" => 0,
            // A LimitRange changes pods that are created after it. A ResourceQuota blocks the
            // creation of objects until its usage is calculated.
            "limitranges" | "resourcequotas" => 3,
            // An operator that sees its resource before its Secrets and claims makes new ones.
            _ if !self.namespace.is_empty() && !self.is_built_in() => 2,
            _ => 1,
        };
        (stage, rank)
    }
}
