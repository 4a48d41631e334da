//! Redacts the keys that clients wrote.

use std::hash::{BuildHasher as _, Hasher as _, RandomState};

use sha2::{Digest as _, Sha256};
use siphasher::sip::SipHasher13;

/// Selects how to redact the keys that clients wrote, in records and in the permissions of roles,
/// and the names of users and roles. By default, they are replaced with a random mapping.
#[derive(Clone, Debug)]
pub enum Keys {
    /// The keys and names are copied unchanged.
    Keep,
    /// The keys are replaced by this mapping. The names, except `root`, are replaced by others with
    /// the same lengths and order.
    Replace(KeyMap),
}

impl Default for Keys {
    fn default() -> Self {
        Self::Replace(KeyMap::random())
    }
}

/// Path segments that name a type of object and reveal nothing else. They stay.
const WELL_KNOWN: [&[u8]; 62] = [
    b"",
    b"apiextensions.k8s.io",
    b"apiregistration.k8s.io",
    b"apiservices",
    b"certificatesigningrequests",
    b"clusterrolebindings",
    b"clusterroles",
    b"configmaps",
    b"controllerrevisions",
    b"controllers",
    b"cronjobs",
    b"csidrivers",
    b"csinodes",
    b"customresourcedefinitions",
    b"daemonsets",
    b"default",
    b"deployments",
    b"endpoints",
    b"endpointslices",
    b"events",
    b"flowschemas",
    b"health",
    b"horizontalpodautoscalers",
    b"ingress",
    b"ingressclasses",
    b"ipaddresses",
    b"jobs",
    b"kube-node-lease",
    b"kube-public",
    b"kube-system",
    b"kubernetes.io",
    b"leases",
    b"limitranges",
    b"masterleases",
    b"minions",
    b"mutatingwebhookconfigurations",
    b"namespaces",
    b"networkpolicies",
    b"persistentvolumeclaims",
    b"persistentvolumes",
    b"poddisruptionbudgets",
    b"pods",
    b"podsecuritypolicy",
    b"podtemplates",
    b"priorityclasses",
    b"prioritylevelconfigurations",
    b"ranges",
    b"registry",
    b"replicasets",
    b"resourcequotas",
    b"rolebindings",
    b"roles",
    b"secrets",
    b"serviceaccounts",
    b"servicecidrs",
    b"serviceips",
    b"servicenodeports",
    b"services",
    b"specs",
    b"statefulsets",
    b"storageclasses",
    b"validatingwebhookconfigurations",
];

/// Replaces keys, but preserves their lengths, separators, types of characters and common prefixes.
///
/// Letters are replaced by letters and digits by digits; ASCII punctuation stays. The replacement of
/// a byte depends on the bytes before it in its path segment and on a secret. Therefore equal
/// prefixes stay equal and different keys stay different, but only someone who knows the secret can
/// test guesses. The order of keys changes.
#[derive(Clone)]
pub struct KeyMap {
    secret: (u64, u64),
}

impl std::fmt::Debug for KeyMap {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("KeyMap")
    }
}

impl KeyMap {
    /// Creates a mapping from `secret`. The same secret always gives the same mapping.
    pub fn new(secret: &[u8]) -> Self {
        let digest = Sha256::new().chain_update(b"etcdsnap keys").chain_update(secret).finalize();
        let half = |at: usize| {
            digest.iter().skip(at).take(8).fold(0, |sum, byte| sum << 8 | u64::from(*byte))
        };
        Self { secret: (half(0), half(8)) }
    }

    /// Creates a mapping with a random secret.
    pub fn random() -> Self {
        // The standard library takes the key of this hash from the system's random numbers.
        let state = RandomState::new();
        Self { secret: (state.hash_one(0_u8), state.hash_one(1_u8)) }
    }

    /// Replaces `key` in place.
    pub fn replace(&self, key: &mut [u8]) {
        for segment in key.split_mut(|byte| *byte == b'/') {
            if WELL_KNOWN.binary_search(&&*segment).is_ok() {
                continue;
            }
            // The mapping of segments is a bijection, but no segment may become a well-known word.
            // Applying it again until the result is not one keeps it a bijection on all other
            // segments, and always ends, at the latest at the original segment.
            self.replace_segment(segment);
            while WELL_KNOWN.binary_search(&&*segment).is_ok() {
                self.replace_segment(segment);
            }
        }
    }

    /// Rotates each letter and digit within its alphabet, by an amount that depends on the secret
    /// and on the original bytes before it.
    fn replace_segment(&self, segment: &mut [u8]) {
        let mut state = 0;
        for byte in segment {
            let mut hasher = SipHasher13::new_with_keys(self.secret.0, self.secret.1);
            hasher.write_u64(state);
            let shift = hasher.finish();
            hasher.write_u8(*byte);
            state = hasher.finish();

            let (first, alphabet_len) = match *byte {
                b'a'..=b'z' => (b'a', 26),
                b'A'..=b'Z' => (b'A', 26),
                b'0'..=b'9' => (b'0', 10),
                // Only the low four bits change, so valid UTF-8 stays valid.
                0x80..=0xbf => (*byte & 0xf0, 16),
                // These begin characters of the same length.
                0xc2..=0xdf => (0xc2, 30),
                0xe1..=0xec => (0xe1, 12),
                // These are common only in binary keys. NUL stays, because it ends an open range.
                0x01..=0x1f => (0x01, 31),
                0xf5..=0xff => (0xf5, 11),
                _ => continue,
            };
            let rotated = (u64::from(*byte - first) + shift % alphabet_len) % alphabet_len;
            *byte = first + u8::try_from(rotated).unwrap_or_default();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    fn replaced(map: &KeyMap, key: &[u8]) -> Vec<u8> {
        let mut key = key.to_vec();
        map.replace(&mut key);
        key
    }

    #[test]
    fn the_words_that_stay_are_sorted() {
        assert!(WELL_KNOWN.is_sorted());
    }

    #[test]
    fn keys_keep_their_shape_and_nothing_else() {
        let map = KeyMap::new(b"s");
        let key = replaced(&map, "/registry/secrets/acme-prod/db-password-01 ü".as_bytes());
        let text = String::from_utf8(key).unwrap();
        assert!(text.starts_with("/registry/secrets/") && !text.contains("acme"), "{text}");
        let shape: String = text[18..]
            .chars()
            .map(|c| {
                if c.is_ascii_lowercase() {
                    'a'
                } else if c.is_ascii_digit() {
                    '0'
                } else {
                    c
                }
            })
            .filter(char::is_ascii)
            .collect();
        assert_eq!(shape, "aaaa-aaaa/aa-aaaaaaaa-00 ");
        let other = replaced(&map, b"/registry/pods/acme-prod/db-password-02");
        assert_eq!(
            other.split(|b| *b == b'/').nth(3),
            text.as_bytes().split(|b| *b == b'/').nth(3)
        );
        assert_ne!(replaced(&KeyMap::new(b"t"), b"acme-prod"), replaced(&map, b"acme-prod"));
    }

    #[test]
    fn a_binary_key_is_replaced_too() {
        let map = KeyMap::new(b"s");
        for byte in [0x01, 0x1f, 0x80, 0xc2, 0xe1, 0xff] {
            let key = replaced(&map, &[byte; 64]);
            assert!(key.iter().filter(|it| **it == byte).count() < 16, "{key:x?}");
        }
        let text = "ü ж ก 한 日本 😀 \u{10ffff}".repeat(20);
        assert_ne!(String::from_utf8(replaced(&map, text.as_bytes())).unwrap(), text);
    }

    #[test]
    #[ignore = "slow: runs in the gate"]
    fn different_keys_stay_different() {
        let map = KeyMap::new(b"s");
        let mut met = HashSet::new();
        let letters = || b'a'..=b'z';
        for key in
            letters().flat_map(|a| letters().flat_map(move |b| letters().map(move |c| [a, b, c])))
        {
            assert!(met.insert(replaced(&map, &key)), "{key:?}");
        }
        // All words of four letters, one of which is well known.
        let words: HashSet<Vec<u8>> = (0..26_u32.pow(4))
            .map(|n| (0..4).map(|at| b'a' + (n / 26_u32.pow(at) % 26) as u8).collect::<Vec<u8>>())
            .map(|word| replaced(&map, &word))
            .collect();
        assert_eq!(words.len(), 26_usize.pow(4));
    }
}
