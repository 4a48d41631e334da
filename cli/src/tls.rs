//! What clients and servers with TLS have in common.

use std::{fs::File, io::Read as _, path::Path, sync::Arc};

use anyhow::{Context as _, Result};
use etcdsnap_engine::edited;
use tokio_rustls::rustls::{
    crypto::{CryptoProvider, ring},
    pki_types::{
        CertificateDer, PrivateKeyDer,
        pem::{self, PemObject as _},
    },
};

/// The ciphers.
#[expect(
    deprecated,
    reason = "it has no post-quantum algorithms, but the other one needs a C compiler"
)]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

/// Reads the certificates in a file. There must be at least one.
pub fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let bytes = read(path)?;
    let found = CertificateDer::pem_slice_iter(&bytes).collect::<Result<Vec<_>, _>>();
    let found = found.with_context(|| path.display().to_string())?;
    anyhow::ensure!(!found.is_empty(), lacks(path, "certificates", &bytes));
    Ok(found)
}

/// Reads the first private key in a file.
pub fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>> {
    let bytes = read(path)?;
    PrivateKeyDer::from_pem_slice(&bytes).map_err(|error| match error {
        pem::Error::NoItemsFound => anyhow::anyhow!(lacks(path, "usable private key", &bytes)),
        error => {
            anyhow::Error::new(error).context(format!("{}: no usable private key", path.display()))
        }
    })
}

fn read(path: &Path) -> Result<Vec<u8>> {
    /// Many times the CAs of a whole system. The path may be that of a backup, by mistake.
    const LONGEST: u64 = 16 << 20;
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(LONGEST).read_to_end(&mut bytes));
    read.with_context(|| path.display().to_string())?;
    Ok(bytes)
}

/// Says that the file has no `wanted`, and what it is instead.
fn lacks(path: &Path, wanted: &str, bytes: &[u8]) -> String {
    let what = edited::describe(bytes).map(|what| format!(": this is {what}"));
    format!("{}: no {wanted} in PEM{}", path.display(), what.unwrap_or_default())
}
