//! Password-based decryption: PBES2 and PBES1 (RFC 8018), the schemes of PKCS12 (RFC 7292), and OpenSSL's traditional PEM
//! encryption. The obsolete ciphers only read existing files and never protect a connection.
//!
//! Each function returns `None` for a wrong password. Padding alone would accept one wrong password in 256, so the result
//! must also be one DER value.

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, KeyInit, KeyIvInit, StreamCipher};
use der::asn1::ObjectIdentifier;
use der::{AnyRef, Decode, Encode};
use md5::Md5;
use pkcs5::pbes2;
use pkcs12::cms::cert::x509::spki::AlgorithmIdentifierOwned;
use pkcs12::kdf::{Pkcs12KeyType, derive_key};
use pkcs12::pbe_params::{EncryptedPrivateKeyInfo, Pkcs12PbeParams};
use rustls::pki_types::PrivateKeyDer;
use sha1::{Digest, Sha1};

use super::CertificateStoreError;

const MD5_DES: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.5.3");
const SHA1_DES: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.5.10");
/// The maximum iteration count for key derivation, as in Java. It keeps a corrupt count from blocking the node for
/// hours.
const MAX_ITERATIONS: i64 = 5_000_000;
/// The limit for scrypt's N × r × p, which bounds its memory at 256 MiB.
const MAX_SCRYPT_COST: u64 = 1 << 21;

/// Decrypts with a key and an initialization vector.
type Cipher = fn(&[u8], &[u8], &[u8]) -> Option<Vec<u8>>;

pub(super) fn decrypt_key(
    info: &EncryptedPrivateKeyInfo,
    password: &str,
) -> Result<Option<PrivateKeyDer<'static>>, CertificateStoreError> {
    let plain = decrypt(
        &info.encryption_algorithm,
        info.encrypted_data.as_bytes(),
        password,
    )?;
    Ok(plain.map(|key| PrivateKeyDer::Pkcs8(key.into())))
}

pub(super) fn decrypt(
    algorithm: &AlgorithmIdentifierOwned,
    data: &[u8],
    password: &str,
) -> Result<Option<Vec<u8>>, CertificateStoreError> {
    let parameters = algorithm.parameters.to_der()?;
    let (cipher, key_length): (Cipher, _) = match algorithm.oid {
        pbes2::PBES2_OID => return pbes2(&parameters, data, password),
        MD5_DES => return pbes1::<Md5>(&parameters, data, password),
        SHA1_DES => return pbes1::<Sha1>(&parameters, data, password),
        pkcs12::PKCS_12_PBE_WITH_SHAAND3_KEY_TRIPLE_DES_CBC => (cbc::<des::TdesEde3>, 24),
        pkcs12::PKCS_12_PBE_WITH_SHAAND2_KEY_TRIPLE_DES_CBC => (cbc::<des::TdesEde2>, 16),
        pkcs12::PKCS_12_PBE_WITH_SHAAND128_BIT_RC2_CBC => (cbc::<rc2::Rc2>, 16),
        pkcs12::PKCS_12_PBEWITH_SHAAND40_BIT_RC2_CBC => (cbc::<rc2::Rc2>, 5),
        pkcs12::PKCS_12_PBE_WITH_SHAAND128_BIT_RC4 => (rc4, 16),
        pkcs12::PKCS_12_PBE_WITH_SHAAND40_BIT_RC4 => (rc4, 5),
        other => {
            return Err(CertificateStoreError::Unsupported(format!(
                "the encryption algorithm {other}"
            )));
        }
    };
    let Pkcs12PbeParams { salt, iterations } = Pkcs12PbeParams::from_der(&parameters)?;
    check_iterations(iterations.into())?;
    for password in pkcs12_encodings(password) {
        let derive = |kind, length| derive_key::<Sha1>(&password, salt.as_bytes(), kind, iterations, length);
        let key = derive(Pkcs12KeyType::EncryptionKey, key_length)?;
        if let Some(plain) = cipher(&key, &derive(Pkcs12KeyType::Iv, 8)?, data) {
            return Ok(Some(plain));
        }
    }
    Ok(None)
}

fn pbes2(parameters: &[u8], data: &[u8], password: &str) -> Result<Option<Vec<u8>>, CertificateStoreError> {
    let parameters = pbes2::Parameters::from_der(parameters)
        .map_err(|error| CertificateStoreError::Unsupported(format!("a variant of PBES2 ({error})")))?;
    if let Some(pbkdf2) = parameters.kdf.pbkdf2() {
        check_iterations(pbkdf2.iteration_count.into())?;
    }
    if let Some(scrypt) = parameters.kdf.scrypt() {
        let factors = u64::from(scrypt.block_size) * u64::from(scrypt.parallelization);
        let cost = scrypt.cost_parameter.saturating_mul(factors);
        if !(1..=MAX_SCRYPT_COST).contains(&cost) {
            return Err(CertificateStoreError::Unsupported(format!(
                "scrypt with a cost of {cost}"
            )));
        }
    }
    Ok(parameters
        .decrypt(password, data)
        .ok()
        .filter(|plain| is_der(plain)))
}

/// Decrypts data with PBES1, which was the default of `openssl pkcs8 -topk8` before OpenSSL 1.1.
fn pbes1<D: Digest>(
    parameters: &[u8],
    data: &[u8],
    password: &str,
) -> Result<Option<Vec<u8>>, CertificateStoreError> {
    let Pkcs12PbeParams { salt, iterations } = Pkcs12PbeParams::from_der(parameters)?;
    check_iterations(iterations.into())?;
    let first = D::new()
        .chain_update(password)
        .chain_update(salt.as_bytes())
        .finalize();
    let derived = (1..iterations).fold(first, |digest, _| D::digest(digest));
    Ok(cbc::<des::Des>(&derived[..8], &derived[8..16], data))
}

/// Decrypts a PEM block with the header `DEK-Info: name,iv`. The key is derived by OpenSSL's `EVP_BytesToKey`.
pub(super) fn decrypt_traditional(
    name: &str,
    iv: &[u8],
    data: &[u8],
    password: &str,
) -> Result<Option<Vec<u8>>, CertificateStoreError> {
    let (cipher, key_length): (Cipher, _) = match name {
        "AES-128-CBC" => (cbc::<aes::Aes128>, 16),
        "AES-192-CBC" => (cbc::<aes::Aes192>, 24),
        "AES-256-CBC" => (cbc::<aes::Aes256>, 32),
        "DES-EDE3-CBC" => (cbc::<des::TdesEde3>, 24),
        other => {
            return Err(CertificateStoreError::Unsupported(format!(
                "the cipher {other:?}"
            )));
        }
    };
    let salt = &iv[..iv.len().min(8)];
    let digest = |previous: &[u8]| Md5::digest([previous, password.as_bytes(), salt].concat()).to_vec();
    let mut key = digest(&[]);
    key.extend(digest(&key));
    Ok(cipher(&key[..key_length], iv, data))
}

fn cbc<C: BlockCipherDecrypt + KeyInit>(key: &[u8], iv: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    let decryptor = cbc::Decryptor::<C>::new_from_slices(key, iv).ok()?;
    decryptor
        .decrypt_padded_vec::<Pkcs7>(data)
        .ok()
        .filter(|plain| is_der(plain))
}

/// Decrypts with RC4, which has no initialization vector. Common instructions for Kafka's PEM key stores choose RC4,
/// because older Java versions cannot read PBES2.
fn rc4(key: &[u8], _iv: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    let mut plain = data.to_vec();
    rc4::Rc4::new_from_slice(key).ok()?.apply_keystream(&mut plain);
    is_der(&plain).then_some(plain)
}

fn is_der(plain: &[u8]) -> bool {
    plain.first() == Some(&0x30) && AnyRef::from_der(plain).is_ok()
}

pub(super) fn check_iterations(count: i64) -> Result<(), CertificateStoreError> {
    if (1..=MAX_ITERATIONS).contains(&count) {
        Ok(())
    } else {
        Err(CertificateStoreError::Unsupported(format!(
            "{count} key derivation rounds"
        )))
    }
}

/// Encodes a password as UTF-16, as Java represents characters.
pub(super) fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// Returns the encodings of a password to try. PKCS12 terminates a password with a null character, but some writers
/// omit it if the password is empty.
pub(super) fn pkcs12_encodings(password: &str) -> impl Iterator<Item = Vec<u8>> {
    let terminated = [utf16(password), vec![0, 0]].concat();
    [terminated].into_iter().chain(password.is_empty().then(Vec::new))
}
