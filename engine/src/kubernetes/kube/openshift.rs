//! The resources that OpenShift's own API servers store, beside those of Kubernetes.

/// The prefix of the keys that OpenShift's kube-apiserver writes.
pub(super) const KUBERNETES_PREFIX: &str = "/kubernetes.io";
/// The prefix of the keys that OpenShift's own API servers write.
pub(super) const PREFIX: &str = "/openshift.io";

/// One resource per line: its path in etcd keys, then the words of a line of `view/resources.txt`.
/// `testdata/kube/types` reads this file, too.
const RESOURCES: &str = include_str!("openshift.txt");

/// Iterates over the resources. Each has its path in etcd keys, and a line with its group, kind,
/// plural, scope and short names, separated by spaces.
pub(super) fn resources() -> impl Iterator<Item = (&'static str, &'static str)> {
    RESOURCES.lines().filter_map(|line| line.split_once(' '))
}

/// Splits the path of one of OpenShift's resources off `path`. Returns the group and the plural
/// name of the resource, and the rest of `path`.
pub(super) fn split_resource(path: &str) -> Option<(&'static str, &'static str, &str)> {
    resources().find_map(|(resource_path, words)| {
        let rest = path.strip_prefix(resource_path)?.strip_prefix('/')?;
        let mut words = words.split(' ');
        Some((words.next()?, words.nth(1)?, rest))
    })
}

/// Returns whether an API group is one of OpenShift's.
pub(super) fn is_own_group(group: &str) -> bool {
    group.ends_with(".openshift.io")
}
