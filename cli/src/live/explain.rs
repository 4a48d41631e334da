//! Says why a connection with TLS failed, with the facts of the certificates.

use std::io;

use etcdsnap_engine::kube::certs::Certificate;
use tokio_rustls::rustls::{CertificateError, Error, pki_types::CertificateDer};

use super::{
    certificate::{contains, described, outdated},
    peer_port::POSSIBLE,
    settings::Settings,
    traits::Traits,
    trust::Trust,
};
use crate::tls::unusable_key;

/// Explains a failed handshake, or returns `None` if no certificate is the reason. `name` is the one that the server's
/// certificate must have.
pub fn of_tls(
    trust: &Trust,
    settings: &Settings,
    name: &str,
    error: &anyhow::Error,
) -> Option<String> {
    let refusal =
        error.downcast_ref::<io::Error>().and_then(|error| error.get_ref()?.downcast_ref());
    match refusal {
        Some(refusal @ (Error::InvalidCertificate(_) | Error::PeerMisbehaved(_))) => {
            of_server(trust, settings, name, refusal)
        }
        _ => of_client(trust),
    }
}

fn of_server(trust: &Trust, settings: &Settings, name: &str, refusal: &Error) -> Option<String> {
    use CertificateError::{BadSignature, NotValidForName, NotValidForNameContext, UnknownIssuer};
    let presented = trust.presented.get()?;
    let first = presented.first()?;
    let server = Certificate::from_der(first)?;
    let wrong_ca = || match (&settings.ca, trust.authorities.first()) {
        (Some(file), Some(ca)) => {
            format!(
                "was not signed by the CA in {}, so that file contains the wrong CA ({}); {POSSIBLE}",
                file.display(),
                described(ca)
            )
        }
        _ => format!("was signed by an unknown CA: pass that CA with --cacert; {POSSIBLE}"),
    };
    let (issuers, is_trusted) = issuers(trust, presented, &server);
    let of_issuer = |(der, is_root): &(&[u8], bool)| {
        let (issuer, traits) = (Certificate::from_der(der)?, Traits::of(der));
        let reason = outdated(&issuer).or_else(|| unusable_key(der));
        let reason = reason.or_else(|| {
            (!traits.may_sign).then(|| "is missing CA:TRUE or the keyCertSign key usage".to_owned())
        });
        // Nobody checks the signature and the extensions of a trusted certificate.
        let reason = reason.or_else(|| refused_form(&traits).filter(|_| !is_root))?;
        Some(format!("was issued by a CA that {reason}; that CA is {}", issuer.subject))
    };
    let reason = outdated(&server)
        .or_else(|| unusable_key(first))
        .or_else(|| issuers.iter().find_map(of_issuer));
    let reason = reason
        .or_else(|| (!is_trusted).then(wrong_ca))
        .or_else(|| refused_form(&Traits::of(first)));
    let reason = reason.unwrap_or_else(|| match refusal {
        Error::InvalidCertificate(UnknownIssuer | BadSignature) => wrong_ca(),
        _ if server.names.is_empty() => {
            format!("has a CN but no SAN, and clients ignore the CN: issue a certificate with {name} as a SAN")
        }
        Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. }) => {
            format!("does not include {name} in its SANs: use one of its SANs as the endpoint's host")
        }
        _ if server.is_ca => {
            "has CA:TRUE, so etcdsnap rejects it unless you explicitly trust it: pass this certificate with --cacert, or reissue it with CA:FALSE".to_owned()
        }
        other => format!("was rejected ({}): `openssl verify` may give more detail", in_words(other)),
    });
    Some(format!("the server's certificate {reason}; the server presented: {}", described(first)))
}

/// Follows the names of the issuers of `server`. Returns each with whether it is trusted, and whether the last one is.
fn issuers<'t>(
    trust: &'t Trust,
    presented: &'t [CertificateDer<'static>],
    server: &Certificate,
) -> (Vec<(&'t [u8], bool)>, bool) {
    let trusted = trust.authorities.iter().map(|der| (der.as_ref(), true));
    let all = trusted.chain(presented.iter().skip(1).map(|der| (der.as_ref(), false)));
    let mut all: Vec<_> =
        all.filter_map(|one| Some((one, Certificate::from_der(one.0)?))).collect();
    let (mut found, mut wanted) = (Vec::new(), server.issuer.clone());
    let is_pinned = presented.first().is_some_and(|first| trust.authorities.contains(first));
    while !is_pinned && let Some(at) = all.iter().position(|(_, one)| one.subject == wanted) {
        let (one @ (_, is_root), issuer) = all.remove(at);
        found.push(one);
        if is_root {
            return (found, true);
        }
        wanted = issuer.issuer;
    }
    (found, is_pinned)
}

/// Says what rustls refuses in a certificate of a server's chain, whoever has signed it.
fn refused_form(traits: &Traits) -> Option<String> {
    Some(match traits {
        Traits { critical: Some(name), .. } => {
            format!(
                "has the critical extension {name}, which etcdsnap cannot check: reissue the certificate without marking that extension as critical"
            )
        }
        Traits { has_weak_signature: true, .. } => {
            "is signed with SHA-1 or MD5: reissue it with SHA-256".to_owned()
        }
        Traits { is_not_for_servers: true, .. } => {
            "is missing the serverAuth key usage: reissue it with serverAuth".to_owned()
        }
        _ => return None,
    })
}

/// rustls prints most reasons as the names of its variants, with their fields. This returns the innermost name as words.
fn in_words(refusal: &Error) -> String {
    let text = format!("{refusal:?}");
    let wrappers = ["InvalidCertificate", "PeerMisbehaved", "Other", "OtherError"];
    let name =
        text.split(|one: char| !one.is_ascii_alphanumeric()).find(|name| !wrappers.contains(name));
    let letters = name.unwrap_or_default().trim_end_matches("Context").chars();
    let spaced = letters
        .flat_map(|one| one.is_uppercase().then_some(' ').into_iter().chain(one.to_lowercase()));
    spaced.collect::<String>().trim_start().to_owned()
}

/// A server does not say reliably why it refuses a client, so this looks for the reason in the certificate.
fn of_client(trust: &Trust) -> Option<String> {
    let accepted = trust.demanded.get()?;
    let Some(own) = &trust.own else {
        let server = described(trust.presented.get()?.first()?);
        return Some(format!(
            "the server requires a client certificate: pass --cert and --key; the server presented: {server}"
        ));
    };
    let first = own.cert.first()?;
    let is_accepted = |name: &Vec<u8>| own.cert.iter().any(|one| contains(one, name));
    let reason = outdated(&Certificate::from_der(first)?).unwrap_or_else(|| {
        if !accepted.is_empty() && !accepted.iter().any(is_accepted) {
            format!("was issued by the wrong CA (the server does not trust the issuer); {POSSIBLE}")
        } else if own.cert.iter().any(|one| Traits::of(one).is_not_for_clients) {
            "does not allow the clientAuth key usage: pass a client certificate, such as kubeadm's healthcheck-client.crt".to_owned()
        } else {
            format!("may have been issued by another CA with the same name, or may be revoked or not allowed on this port; {POSSIBLE}")
        }
    });
    Some(format!(
        "the server closed the connection after receiving the client certificate, which {reason}; the client presented: {}",
        described(first)
    ))
}
