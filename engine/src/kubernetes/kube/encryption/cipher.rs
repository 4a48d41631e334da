//! The three ciphers, with the formats of `k8s.io/apiserver/pkg/storage/value/encrypt`.

use aes::{Aes128, Aes192, Aes256};
use aes_gcm::{
    AesGcm, KeyInit,
    aead::{Aead, Payload, consts::U12},
};
use cbc::{
    Decryptor,
    cipher::{
        BlockCipherDecrypt, BlockCipherEncrypt, BlockModeDecrypt, BlockSizeUser, KeyIvInit,
        StreamCipher, block_padding::Pkcs7, consts::U16,
    },
};
use poly1305::Poly1305;
use salsa20::XSalsa20;

use super::super::Stored;

/// Size in bytes of an AES block, of its initialisation vector, and of the authentication tag.
const BLOCK_BYTES: usize = 16;
/// Size in bytes of the nonce of `aesgcm`.
const GCM_NONCE_BYTES: usize = 12;
/// Size in bytes of the nonce of `secretbox`.
const SECRETBOX_NONCE_BYTES: usize = 24;

/// A provider that encrypts with keys from the configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cipher {
    AesCbc,
    AesGcm,
    Secretbox,
}

/// Why a key cannot decrypt a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DecryptFailure {
    /// The value was encrypted with another key.
    WrongKey,
    /// The key is right, but the value was changed.
    Changed,
}

impl Cipher {
    pub(super) const ALL: [Cipher; 3] = [Cipher::AesCbc, Cipher::AesGcm, Cipher::Secretbox];

    /// Returns the name in configurations and stored values.
    pub(super) fn name(self) -> &'static str {
        match self {
            Cipher::AesCbc => "aescbc",
            Cipher::AesGcm => "aesgcm",
            Cipher::Secretbox => "secretbox",
        }
    }

    /// Returns the valid lengths of a key in bytes.
    pub(super) fn key_bytes(self) -> &'static [usize] {
        match self {
            Cipher::AesCbc | Cipher::AesGcm => &[16, 24, 32],
            Cipher::Secretbox => &[32],
        }
    }

    /// Decrypts the value that is stored at `etcd_key`.
    pub(super) fn decrypt(
        self,
        key: &[u8],
        etcd_key: &[u8],
        value: &[u8],
    ) -> Result<Vec<u8>, DecryptFailure> {
        match (self, key.len()) {
            (Cipher::AesCbc, 16) => aes_cbc::<Aes128>(key, value),
            (Cipher::AesCbc, 24) => aes_cbc::<Aes192>(key, value),
            (Cipher::AesCbc, _) => aes_cbc::<Aes256>(key, value),
            (Cipher::AesGcm, 16) => aes_gcm::<Aes128>(key, etcd_key, value),
            (Cipher::AesGcm, 24) => aes_gcm::<Aes192>(key, etcd_key, value),
            (Cipher::AesGcm, _) => aes_gcm::<Aes256>(key, etcd_key, value),
            (Cipher::Secretbox, _) => secretbox(key, value),
        }
    }
}

/// Determines why a value could not be decrypted. With the right key, the first block is the
/// beginning of an object.
fn classify_failure(first_block: &[u8]) -> DecryptFailure {
    if begins_object(first_block) { DecryptFailure::Changed } else { DecryptFailure::WrongKey }
}

/// Returns whether the text can be the beginning of an object. A wrong key gives a brace once in
/// 256 values, so the quote of the first name must follow it.
fn begins_object(plain: &[u8]) -> bool {
    match Stored::of(plain) {
        Stored::Protobuf(_) | Stored::Cbor(_) => true,
        Stored::Json(text) => text.starts_with(b"{\""),
        Stored::Encrypted(_) | Stored::Other(_) => false,
    }
}

/// Decrypts an `aescbc` value, which is the initialisation vector and the ciphertext. CBC has no
/// authentication. Only the padding and the first bytes of the object show whether the key is
/// right.
fn aes_cbc<C>(key: &[u8], value: &[u8]) -> Result<Vec<u8>, DecryptFailure>
where
    C: BlockCipherDecrypt + KeyInit + BlockSizeUser<BlockSize = U16>,
{
    let (iv, ciphertext) = value.split_at_checked(BLOCK_BYTES).ok_or(DecryptFailure::Changed)?;
    if ciphertext.is_empty() || ciphertext.len() % BLOCK_BYTES != 0 {
        return Err(DecryptFailure::Changed);
    }

    let cipher = Decryptor::<C>::new_from_slices(key, iv).map_err(|_| DecryptFailure::WrongKey)?;
    let mut plain = ciphertext.to_vec();
    let unpadded = cipher.decrypt_padded::<Pkcs7>(&mut plain).map(<[u8]>::len);
    match unpadded {
        Ok(len) if begins_object(&plain) => {
            plain.truncate(len);
            Ok(plain)
        }
        // A wrong key gives one valid byte of padding in 256 attempts, but several only in 65,536.
        Ok(len) if len + 1 < ciphertext.len() => Err(DecryptFailure::Changed),
        _ => Err(classify_failure(&plain)),
    }
}

/// Decrypts an `aesgcm` value, which is the nonce, the ciphertext and the tag. GCM also
/// authenticates the etcd key, so a value that was copied to another key cannot be decrypted.
fn aes_gcm<C>(key: &[u8], etcd_key: &[u8], value: &[u8]) -> Result<Vec<u8>, DecryptFailure>
where
    C: BlockCipherEncrypt + KeyInit + BlockSizeUser<BlockSize = U16>,
{
    let (nonce, ciphertext) =
        value.split_first_chunk::<GCM_NONCE_BYTES>().ok_or(DecryptFailure::Changed)?;
    let cipher = AesGcm::<C, U12>::new_from_slice(key).map_err(|_| DecryptFailure::WrongKey)?;
    let payload = Payload { msg: ciphertext, aad: etcd_key };
    cipher.decrypt(nonce.into(), payload).or_else(|_| {
        // Decrypt the first block without authentication, to tell a wrong key from a changed value.
        // The text is XORed with the encrypted counter, which starts at 2.
        let mut block = [0; BLOCK_BYTES];
        block[..GCM_NONCE_BYTES].copy_from_slice(nonce);
        block[BLOCK_BYTES - 1] = 2;
        let cipher = C::new_from_slice(key).map_err(|_| DecryptFailure::WrongKey)?;
        cipher.encrypt_block((&mut block).into());
        let first_block: Vec<u8> =
            block.iter().zip(ciphertext).map(|(key, byte)| key ^ byte).collect();
        Err(classify_failure(&first_block))
    })
}

/// Decrypts a value in NaCl's secretbox format. The first 32 bytes of the key stream are the key
/// for the authentication tag, which precedes the text.
fn secretbox(key: &[u8], value: &[u8]) -> Result<Vec<u8>, DecryptFailure> {
    let (nonce, sealed) =
        value.split_first_chunk::<SECRETBOX_NONCE_BYTES>().ok_or(DecryptFailure::Changed)?;
    let (tag, ciphertext) =
        sealed.split_first_chunk::<BLOCK_BYTES>().ok_or(DecryptFailure::Changed)?;

    let mut stream = XSalsa20::new_from_slices(key, nonce).map_err(|_| DecryptFailure::WrongKey)?;
    let mut mac_key = poly1305::Key::default();
    stream.apply_keystream(&mut mac_key);
    let is_authentic = Poly1305::new(&mac_key).compute_unpadded(ciphertext).as_slice() == tag;
    let mut plain = ciphertext.to_vec();
    stream.apply_keystream(&mut plain);
    if is_authentic { Ok(plain) } else { Err(classify_failure(&plain)) }
}
