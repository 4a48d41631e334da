//! Decides which objects are left out of the output, unless the user asks for them explicitly.

use crate::{
    jobs::kubernetes::kube_wanted::names,
    kubernetes::kube::{Object, ObjectKey, view::Asked},
};

/// How explicitly an object was requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::jobs) enum Request {
    /// With `all`, or without a type.
    All,
    Type,
    Name,
}

impl Request {
    pub(in crate::jobs) fn of(asked: &Asked) -> Self {
        match asked.name {
            Some(_) => Self::Name,
            None if asked.is_implied => Self::All,
            None => Self::Type,
        }
    }

    /// The most explicit of the requests that include `key`.
    pub(in crate::jobs) fn for_key(asked: &[Asked], key: &ObjectKey<'_>) -> Self {
        let explicit = asked.iter().filter(|one| !one.is_implied && names(one, key));
        explicit.map(Self::of).max().unwrap_or(Self::All)
    }

    /// Whether the content of the object at `key` is too confidential to print. kubectl's `all` has no Secrets, so people publish its
    /// output. Output for `kubectl apply` must be complete.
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
    /// It would come back without its status, and run again.
    Finished,
    /// The cluster recreates it.
    Remade,
}

impl Omission {
    /// Returns `None` if `object` comes back. It must still have its status and all its metadata.
    pub(in crate::jobs) fn of(object: &Object, request: Request) -> Option<Self> {
        match request {
            Request::All | Request::Type if object.is_finished() => Some(Self::Finished),
            Request::All if object.is_remade() => Some(Self::Remade),
            _ => None,
        }
    }
}
