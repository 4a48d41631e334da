//! The properties of a certificate that Go and rustls judge differently.

use der::{
    Decode as _,
    asn1::ObjectIdentifier,
    oid::db::{rfc5280, rfc5912},
};
use x509_cert::{
    certificate::{CertificateInner, Raw, Version},
    ext::pkix::{BasicConstraints, ExtendedKeyUsage, KeyUsage},
};

/// The extensions that rustls allows to be critical.
const KNOWN_EXTENSIONS: [ObjectIdentifier; 6] = [
    rfc5280::ID_CE_KEY_USAGE,
    rfc5280::ID_CE_SUBJECT_ALT_NAME,
    rfc5280::ID_CE_BASIC_CONSTRAINTS,
    rfc5280::ID_CE_NAME_CONSTRAINTS,
    rfc5280::ID_CE_CRL_DISTRIBUTION_POINTS,
    rfc5280::ID_CE_EXT_KEY_USAGE,
];

/// Signature algorithms whose hash is broken: RSA with MD5, RSA with SHA-1, and ECDSA with SHA-1.
const WEAK_SIGNATURES: [ObjectIdentifier; 3] = [
    rfc5912::MD_5_WITH_RSA_ENCRYPTION,
    rfc5912::SHA_1_WITH_RSA_ENCRYPTION,
    ObjectIdentifier::new_unwrap("1.2.840.10045.4.1"),
];

/// The properties of one certificate. All are false or `None` if it cannot be decoded.
#[derive(Debug, Default)]
pub struct Traits {
    /// Whether Go lets it sign certificates.
    pub may_sign: bool,
    /// Whether it has an extended key usage without `serverAuth`.
    pub is_not_for_servers: bool,
    /// Whether it has an extended key usage that Go does not accept from a client.
    pub is_not_for_clients: bool,
    pub has_weak_signature: bool,
    /// The name of a critical extension that rustls does not understand.
    pub critical_extension: Option<String>,
}

impl Traits {
    /// Reads the properties of a certificate in DER.
    pub fn of(der: &[u8]) -> Self {
        let Ok(certificate) = CertificateInner::<Raw>::from_der(der) else {
            return Self::default();
        };
        let body = certificate.tbs_certificate();
        let constraints = body.get_extension::<BasicConstraints>().ok().flatten();
        let usage = body.get_extension::<KeyUsage>().ok().flatten();
        let purposes = body.get_extension::<ExtendedKeyUsage>().ok().flatten();
        let lacks =
            |purpose| purposes.as_ref().is_some_and(|(_, allowed)| !allowed.0.contains(&purpose));
        let mut extensions = body.extensions().into_iter().flatten();
        let critical = extensions
            .find(|extension| extension.critical && !KNOWN_EXTENSIONS.contains(&extension.extn_id));

        Self {
            // Source: `CheckSignatureFrom` in Go's `crypto/x509`.
            may_sign: constraints
                .map_or(body.version() != Version::V3, |(_, constraints)| constraints.ca)
                && usage.is_none_or(|(_, usage)| usage.key_cert_sign()),
            is_not_for_servers: lacks(rfc5280::ID_KP_SERVER_AUTH),
            is_not_for_clients: lacks(rfc5280::ID_KP_CLIENT_AUTH)
                && lacks(rfc5280::ANY_EXTENDED_KEY_USAGE),
            has_weak_signature: WEAK_SIGNATURES.contains(&certificate.signature_algorithm().oid),
            critical_extension: critical.map(|extension| match extension.extn_id {
                rfc5280::ID_CE_CERTIFICATE_POLICIES => "certificatePolicies".to_owned(),
                other => other.to_string(),
            }),
        }
    }
}
