//! Decides which objects are left out of the output, unless the user asks for them explicitly.

use crate::{
    jobs::kubernetes::kube_wanted::names,
    kubernetes::kube::{Object, ObjectKey, view::ResourceRequest},
};

/// How explicitly an object was requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::jobs) enum Explicitness {
    /// It was requested with `all`, or without a type.
    All,
    /// Its type was requested.
    Type,
    /// It was requested by name.
    Name,
}

impl Explicitness {
    pub(in crate::jobs) fn of(request: &ResourceRequest) -> Self {
        match request.name {
            Some(_) => Self::Name,
            None if request.is_implied => Self::All,
            None => Self::Type,
        }
    }

    /// Returns how explicit the most explicit of the requests that include `key` is.
    pub(in crate::jobs) fn for_key(requests: &[ResourceRequest], key: &ObjectKey<'_>) -> Self {
        let explicit = requests.iter().filter(|request| !request.is_implied && names(request, key));
        explicit.map(Self::of).max().unwrap_or(Self::All)
    }

    /// Returns whether the content of the object at `key` is too confidential to print. kubectl's
    /// `all` has no Secrets, so people publish its output. Output for `kubectl apply` must be
    /// complete.
    pub(in crate::jobs) fn hides(
        self,
        key: &ObjectKey<'_>,
        options: &super::Options,
        clean: bool,
    ) -> bool {
        self == Self::All && !clean && !options.show_secrets && key.is_secret()
    }
}

/// Why an object is not prepared for `kubectl apply`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::jobs) enum Omission {
    /// It is a finished Job or Pod, which would come back without its status and run again.
    Finished,
    /// The cluster recreates it.
    Remade,
}

impl Omission {
    /// Returns why `object` is left out, or `None` if it is restored. It must still have its status
    /// and all its metadata.
    pub(in crate::jobs) fn of(object: &Object, explicitness: Explicitness) -> Option<Self> {
        match explicitness {
            Explicitness::All | Explicitness::Type if object.is_finished() => Some(Self::Finished),
            Explicitness::All if object.is_remade() => Some(Self::Remade),
            _ => None,
        }
    }
}
