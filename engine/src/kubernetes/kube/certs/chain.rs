//! Finds out which certificate signed another one, by its signature instead of its issuer name.

use std::collections::HashMap;

use der::{
    Reader as _, SliceReader,
    asn1::{ObjectIdentifier, OctetString},
    oid::db::{rfc5912, rfc8410},
};
use ring::signature::{
    ECDSA_P256_SHA256_ASN1, ECDSA_P256_SHA384_ASN1, ECDSA_P384_SHA256_ASN1, ECDSA_P384_SHA384_ASN1,
    ED25519, RSA_PKCS1_1024_8192_SHA1_FOR_LEGACY_USE_ONLY,
    RSA_PKCS1_1024_8192_SHA256_FOR_LEGACY_USE_ONLY, RSA_PKCS1_1024_8192_SHA512_FOR_LEGACY_USE_ONLY,
    RSA_PKCS1_2048_8192_SHA384, UnparsedPublicKey, VerificationAlgorithm,
};
use x509_cert::ext::pkix::{AuthorityKeyIdentifier, SubjectKeyIdentifier};

use super::certificate::{Certificate, Decoded};

/// A certificate with the data that is needed to verify its signature.
pub(super) struct Link {
    pub(super) certificate: Certificate,
    decoded: Decoded,
    der: Vec<u8>,
    /// The ids of its own key and of the signer's key, if it has them.
    key_ids: (Option<OctetString>, Option<OctetString>),
}

/// Maximum number of certificates with the issuer's name to compare, and to verify signatures with.
/// A cluster whose CA was renewed has only a few.
const MAX_COMPARED: usize = 1000;
const MAX_TRIED: usize = 16;

impl Link {
    /// Decodes a certificate. Returns `None` if the bytes are not one.
    pub(super) fn parse(der: &[u8]) -> Option<Self> {
        let (certificate, decoded) = Certificate::parse(der)?;
        let body = decoded.tbs_certificate();
        let own = body.get_extension::<SubjectKeyIdentifier>().ok().flatten();
        let signer = body.get_extension::<AuthorityKeyIdentifier>().ok().flatten();
        let signer = signer.and_then(|(_, signer)| signer.key_identifier);
        let key_ids = (own.map(|(_, own)| own.0), signer);
        Some(Self { certificate, decoded, der: der.to_vec(), key_ids })
    }

    /// Returns whether the key ids show that this certificate did not sign `other`.
    fn has_other_key_id(&self, other: &Self) -> bool {
        matches!((&self.key_ids.0, &other.key_ids.1), (Some(own), Some(signer)) if own != signer)
    }
}

/// Sets the signer of each certificate, if it is among them.
pub(super) fn set_signers(links: &mut [Link]) {
    let mut by_subject: HashMap<&str, Vec<&Link>> = HashMap::new();
    for link in links.iter() {
        by_subject.entry(&link.certificate.subject).or_default().push(link);
    }
    let signers = Vec::from_iter(links.iter().map(|link| {
        let same_name = by_subject.get(link.certificate.issuer.as_str());
        find_signer(link, same_name.map_or(&[], Vec::as_slice))
    }));
    for (Link { certificate, .. }, signer) in links.iter_mut().zip(signers) {
        match signer {
            Some(Signer::Verified(signer)) => certificate.signed_by = Some(signer),
            Some(Signer::Unchecked(signer)) => certificate.unchecked_signer = Some(signer),
            None => {}
        }
    }
}

/// The fingerprint of a signer.
enum Signer {
    /// Its key made the signature.
    Verified(String),
    /// Its name and key id fit, but the signature cannot be checked.
    Unchecked(String),
}

/// Finds the signer of `link` among the certificates that have the name of its issuer. If no
/// signature can be checked, it prefers the certificate itself, and otherwise takes the first.
fn find_signer(link: &Link, same_name: &[&Link]) -> Option<Signer> {
    let candidates =
        same_name.iter().take(MAX_COMPARED).filter(|signer| !signer.has_other_key_id(link));
    let mut unchecked = None;
    for signer in candidates.take(MAX_TRIED) {
        let fingerprint = || signer.certificate.fingerprint.clone();
        match has_signed(signer, link) {
            Some(true) => return Some(Signer::Verified(fingerprint())),
            None if unchecked.is_none() || signer.der == link.der => {
                unchecked = Some(fingerprint())
            }
            _ => {}
        }
    }
    unchecked.map(Signer::Unchecked)
}

/// Returns whether the key of `signer` made the signature, or `None` if the algorithm is not
/// supported.
fn has_signed(signer: &Link, link: &Link) -> Option<bool> {
    let key = signer.decoded.tbs_certificate().subject_public_key_info();
    let curve = key.algorithm.parameters.as_ref().and_then(|curve| curve.decode_as().ok());
    let algorithm = algorithm(link.decoded.signature_algorithm().oid, curve)?;

    // The signature covers `tbsCertificate`, the first element of the certificate.
    let signed = SliceReader::new(&link.der)
        .and_then(|mut reader| {
            reader.sequence(|reader| {
                let signed = reader.tlv_bytes()?;
                while !reader.is_finished() {
                    reader.tlv_bytes()?;
                }
                der::Result::Ok(signed)
            })
        })
        .ok()?;
    let key = UnparsedPublicKey::new(algorithm, key.subject_public_key.as_bytes()?);
    Some(key.verify(signed, link.decoded.signature().as_bytes()?).is_ok())
}

/// Returns ring's verifier for a signature algorithm and the signer's curve, if it has one.
fn algorithm(
    signature: ObjectIdentifier,
    curve: Option<ObjectIdentifier>,
) -> Option<&'static dyn VerificationAlgorithm> {
    Some(match (signature, curve) {
        (rfc5912::SHA_1_WITH_RSA_ENCRYPTION, _) => &RSA_PKCS1_1024_8192_SHA1_FOR_LEGACY_USE_ONLY,
        (rfc5912::SHA_256_WITH_RSA_ENCRYPTION, _) => {
            &RSA_PKCS1_1024_8192_SHA256_FOR_LEGACY_USE_ONLY
        }
        (rfc5912::SHA_384_WITH_RSA_ENCRYPTION, _) => &RSA_PKCS1_2048_8192_SHA384,
        (rfc5912::SHA_512_WITH_RSA_ENCRYPTION, _) => {
            &RSA_PKCS1_1024_8192_SHA512_FOR_LEGACY_USE_ONLY
        }
        (rfc5912::ECDSA_WITH_SHA_256, Some(rfc5912::SECP_256_R_1)) => &ECDSA_P256_SHA256_ASN1,
        (rfc5912::ECDSA_WITH_SHA_384, Some(rfc5912::SECP_256_R_1)) => &ECDSA_P256_SHA384_ASN1,
        (rfc5912::ECDSA_WITH_SHA_256, Some(rfc5912::SECP_384_R_1)) => &ECDSA_P384_SHA256_ASN1,
        (rfc5912::ECDSA_WITH_SHA_384, Some(rfc5912::SECP_384_R_1)) => &ECDSA_P384_SHA384_ASN1,
        (rfc8410::ID_ED_25519, _) => &ED25519,
        _ => return None,
    })
}
