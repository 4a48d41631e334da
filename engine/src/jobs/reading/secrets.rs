//! Decides which stored values an answer contains.

use memchr::memmem;

/// Which values an answer contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ShownValues {
    /// Every value.
    All,
    /// All but those of Kubernetes Secrets, and of OpenShift's Routes and OAuth objects. Each
    /// omission is marked.
    ExceptSecrets,
    /// Only the lengths of the values.
    Lengths,
}

impl ShownValues {
    /// Selects the values from what is to be omitted.
    pub fn new(no_values: bool, no_secrets: bool) -> Self {
        match (no_values, no_secrets) {
            (true, _) => Self::Lengths,
            (false, true) => Self::ExceptSecrets,
            (false, false) => Self::All,
        }
    }

    /// Whether this value is omitted although others are shown.
    pub(crate) fn hides_secret(self, key: &[u8], value: &[u8]) -> bool {
        self == Self::ExceptSecrets && is_secret(key, value)
    }
}

/// Whether a record may hold a Secret. The API server's prefix is unknown, and the value may be
/// encrypted or damaged, so a suspicious key counts unless it is known to belong to another object.
pub(crate) fn is_secret(key: &[u8], value: &[u8]) -> bool {
    const SECRET_PATHS: [&[u8]; 3] =
        [b"/secrets/", b"/openshift.io/routes/", b"/openshift.io/oauth/"];
    /// How Kubernetes' protobuf encoding begins for `v1` and `Secret`.
    const ENCODED_SECRET: &[u8] = b"k8s\0\n\x0c\n\x02v1\x12\x06Secret";
    let is_suspicious = || SECRET_PATHS.iter().any(|path| memmem::find(key, path).is_some());
    value.starts_with(ENCODED_SECRET) || is_suspicious() && !is_other_object(key, value)
}

/// Whether the record is known to hold an object that is not secret, such as a ConfigMap in the
/// namespace `secrets`.
#[cfg(feature = "search")]
fn is_other_object(key: &[u8], value: &[u8]) -> bool {
    crate::kubernetes::kube::ObjectKey::of_record(key, value).is_some_and(|it| !it.is_secret())
}

#[cfg(not(feature = "search"))]
fn is_other_object(_key: &[u8], _value: &[u8]) -> bool {
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_recognised_below_any_prefix_and_with_any_value() {
        let object =
            br#"{"apiVersion":"v1","kind":"Secret","metadata":{"name":"a","namespace":"b"}}"#;
        for key in [
            &b"/registry/secrets/b/a"[..],
            b"/secrets/b/a",
            b"/registry/tenant/secrets/b/a",
            b"/kubernetes.io/secrets/b/\xff",
            b"/openshift.io/routes/b/a",
            b"/openshift.io/oauth/accesstokens/a",
        ] {
            for value in [&object[..], b"k8s:enc:aescbc:v1:key:x", b"damaged"] {
                assert!(is_secret(key, value), "{}", key.escape_ascii());
            }
        }
        assert!(is_secret(b"/copy", b"k8s\0\n\x0c\n\x02v1\x12\x06Secret\x12\0"));
        assert!(!is_secret(b"/registry/namespaces/secrets", b"") && !is_secret(b"/a", b"b"));
    }

    #[test]
    #[cfg(feature = "search")]
    fn a_namespace_named_secrets_hides_nothing_else() {
        let object = br#"{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a","namespace":"secrets"}}"#;
        assert!(!is_secret(b"/registry/configmaps/secrets/a", object));
        assert!(!is_secret(b"/other/configmaps/secrets/a", object));
    }
}
