//! Lists everything that a user may do, like `kubectl auth can-i --list`.

use std::collections::{BTreeMap, BTreeSet};

use super::{Policy, Rule, User};

/// A rule is only split into pairs of group and resource if there are at most this many pairs for
/// each name in its two lists.
const MAX_SPLIT_GROWTH: usize = 16;

/// Lists everything that `user` may do in `namespace`, with one rule for each resource or path and
/// all its verbs. A rule with very many resources and groups is not split.
pub fn list(policy: &Policy, user: &User, namespace: &str) -> Vec<Rule> {
    let mut verbs_by_target = BTreeMap::<_, BTreeSet<&str>>::new();
    for rule in policy.rules_for(user, namespace) {
        let names = rule.resource_names.as_slice();
        let mut allow = |groups, resources, names, urls| {
            let verbs = rule.verbs.iter().map(String::as_str);
            verbs_by_target.entry((groups, resources, names, urls)).or_default().extend(verbs);
        };
        for url in rule.non_resource_urls.chunks(1) {
            allow(&[][..], &[][..], &[][..], url);
        }

        let (groups, resources) = (rule.api_groups.as_slice(), rule.resources.as_slice());
        let is_small =
            groups.len() * resources.len() <= MAX_SPLIT_GROWTH * (groups.len() + resources.len());
        let chunk_len = if is_small { 1 } else { usize::MAX };
        for group in groups.chunks(chunk_len) {
            resources.chunks(chunk_len).for_each(|resource| allow(group, resource, names, &[]));
        }
    }

    let rules = verbs_by_target.into_iter().map(|((groups, resources, names, urls), verbs)| Rule {
        verbs: verbs.into_iter().map(str::to_owned).collect(),
        api_groups: groups.to_vec(),
        resources: resources.to_vec(),
        resource_names: names.to_vec(),
        non_resource_urls: urls.to_vec(),
    });
    rules.collect()
}
