//! Decodes one X.509 certificate.

use std::net::{Ipv4Addr, Ipv6Addr};

use der::{
    Decode as _, Header, Reader as _, SliceReader,
    asn1::{ObjectIdentifier, UintRef},
    oid::db::{rfc5280, rfc5912, rfc8410},
};
use rustls_pki_types::{CertificateDer, pem::PemObject as _};
use serde::Serialize;
use sha2::{Digest as _, Sha256};
use x509_cert::{
    certificate::{CertificateInner, Raw},
    ext::pkix::BasicConstraints,
    spki::SubjectPublicKeyInfoOwned,
};

/// A certificate. It appears only once, even if several objects contain it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Certificate {
    /// The subject, in the format of RFC 4514: `CN=etcd,O=example`.
    pub subject: String,
    /// The issuer, in the same format.
    pub issuer: String,
    /// The serial number in hex.
    pub serial: String,
    /// Subject alternative names: `DNS:example.com`, `IP:10.0.0.1`, `URI:…`, `email:…`.
    pub names: Vec<String>,
    /// The public key: `RSA 2048`, `ECDSA P-256`, `Ed25519`.
    pub key: String,
    /// The start of the validity, in RFC 3339.
    pub not_before: String,
    /// The end of the validity, in RFC 3339.
    pub not_after: String,
    /// The end of the validity, in seconds since 1970.
    #[serde(skip)]
    pub expires: u64,
    /// Whether the certificate is valid at the requested time.
    pub state: Validity,
    /// Whether the certificate may sign others.
    pub is_ca: bool,
    /// SHA-256 of the certificate, in hex.
    pub fingerprint: String,
    /// The fingerprint of the stored certificate that signed this one, which may be itself; `None`
    /// if it is not stored, or the signature cannot be checked.
    pub signed_by: Option<String>,
    /// The fingerprint of a stored certificate whose name and key id fit the issuer, if the
    /// signature has an algorithm that cannot be checked, such as ECDSA with P-521.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unchecked_signer: Option<String>,
    /// Where it is stored, such as `Secret/shop/tls data["tls.crt"]`.
    pub places: Vec<String>,
    /// What uses it, such as `Ingress/shop/web`.
    pub used_by: Vec<String>,
}

/// Whether a certificate is valid at a given time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Validity {
    /// The certificate has expired.
    Expired,
    /// The certificate expires soon.
    Expiring,
    /// The certificate is valid, or will become valid.
    Valid,
}

/// A decoded certificate. Serial numbers and times that RFC 5280 forbids are accepted.
pub(super) type Decoded = CertificateInner<Raw>;

impl Certificate {
    /// Decodes a certificate. Returns `None` if the bytes are not one.
    pub fn from_der(der: &[u8]) -> Option<Self> {
        Self::parse(der).map(|(certificate, _)| certificate)
    }

    /// Like [`Certificate::from_der`], but also returns the whole X.509 structure.
    pub(super) fn parse(der: &[u8]) -> Option<(Self, Decoded)> {
        let decoded = Decoded::from_der(der).ok()?;
        let body = decoded.tbs_certificate();
        let (before, after) = (body.validity().not_before, body.validity().not_after);
        let constraints = body.get_extension::<BasicConstraints>().ok().flatten();
        let certificate = Self {
            subject: body.subject().to_string(),
            issuer: body.issuer().to_string(),
            serial: format_serial(body.serial_number().as_bytes()),
            names: alt_names(&decoded),
            key: describe_key(body.subject_public_key_info()),
            not_before: before.to_string(),
            not_after: after.to_string(),
            expires: after.to_unix_duration().as_secs(),
            state: Validity::Valid,
            is_ca: constraints.is_some_and(|(_, constraints)| constraints.ca),
            fingerprint: hex::encode(Sha256::digest(der)),
            signed_by: None,
            unchecked_signer: None,
            places: Vec::new(),
            used_by: Vec::new(),
        };
        Some((certificate, decoded))
    }
}

/// Returns the certificates in a PEM file, each with its public key. Damaged blocks are skipped.
pub(crate) fn in_pem(text: &str) -> Vec<(Certificate, Vec<u8>)> {
    let decode = |der: CertificateDer<'_>| {
        let (certificate, decoded) = Certificate::parse(&der)?;
        let key = &decoded.tbs_certificate().subject_public_key_info().subject_public_key;
        Some((certificate, key.raw_bytes().to_vec()))
    };
    CertificateDer::pem_slice_iter(text.as_bytes()).flatten().filter_map(decode).collect()
}

/// Formats a serial number in hex, without the leading zero byte that marks it as positive.
fn format_serial(bytes: &[u8]) -> String {
    match bytes {
        [0, rest @ ..] if !rest.is_empty() => hex::encode(rest),
        _ => hex::encode(bytes),
    }
}

/// Returns the subject alternative names of the types that TLS uses.
fn alt_names(decoded: &Decoded) -> Vec<String> {
    let mut names = Vec::new();
    let mut extensions = decoded.tbs_certificate().extensions().into_iter().flatten();
    let list = extensions.find(|extension| extension.extn_id == rfc5280::ID_CE_SUBJECT_ALT_NAME);
    let Some(list) = list else { return names };
    // Decode the names one by one, so that an invalid one does not hide the others.
    let _rest = SliceReader::new(list.extn_value.as_bytes()).and_then(|mut reader| {
        reader.sequence(|reader| {
            while !reader.is_finished() {
                let header = Header::decode(reader)?;
                let value = reader.read_slice(header.length())?;
                names.extend(format_alt_name(header.tag().number().value(), value));
            }
            der::Result::Ok(())
        })
    });
    names
}

/// Formats a `GeneralName` of RFC 5280 by its tag. Returns `None` for a type that is not listed.
fn format_alt_name(tag: u32, value: &[u8]) -> Option<String> {
    const RFC822_NAME: u32 = 1;
    const DNS_NAME: u32 = 2;
    const URI: u32 = 6;
    const IP_ADDRESS: u32 = 7;

    let text = || String::from_utf8_lossy(value);
    Some(match tag {
        RFC822_NAME => format!("email:{}", text()),
        DNS_NAME => format!("DNS:{}", text()),
        URI => format!("URI:{}", text()),
        IP_ADDRESS => match (<[u8; 4]>::try_from(value), <[u8; 16]>::try_from(value)) {
            (Ok(address), _) => format!("IP:{}", Ipv4Addr::from(address)),
            (_, Ok(address)) => format!("IP:{}", Ipv6Addr::from(address)),
            _ => return None,
        },
        _ => return None,
    })
}

/// Returns the type and size of a public key, or the object id of an unknown algorithm.
pub(super) fn describe_key(key: &SubjectPublicKeyInfoOwned) -> String {
    let parameters = || key.algorithm.parameters.as_ref()?.decode_as::<ObjectIdentifier>().ok();
    match key.algorithm.oid {
        rfc5912::RSA_ENCRYPTION => match rsa_bits(key.subject_public_key.raw_bytes()) {
            Some(bits) => format!("RSA {bits}"),
            None => "RSA".to_owned(),
        },
        rfc5912::ID_EC_PUBLIC_KEY => match parameters() {
            Some(rfc5912::SECP_256_R_1) => "ECDSA P-256".to_owned(),
            Some(rfc5912::SECP_384_R_1) => "ECDSA P-384".to_owned(),
            Some(rfc5912::SECP_521_R_1) => "ECDSA P-521".to_owned(),
            Some(curve) => format!("ECDSA {curve}"),
            None => "ECDSA".to_owned(),
        },
        rfc8410::ID_ED_25519 => "Ed25519".to_owned(),
        algorithm => algorithm.to_string(),
    }
}

/// Returns the number of bits in the modulus, which is the first field of an RSA key.
fn rsa_bits(key: &[u8]) -> Option<usize> {
    let mut reader = SliceReader::new(key).ok()?;
    let header = Header::decode(&mut reader).ok()?;
    let body = reader.read_slice(header.length()).ok()?;
    let modulus = UintRef::decode(&mut SliceReader::new(body).ok()?).ok()?;
    let first = modulus.as_bytes().first()?;
    Some(modulus.as_bytes().len() * 8 - first.leading_zeros() as usize)
}
