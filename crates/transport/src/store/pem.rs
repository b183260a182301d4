//! PEM texts with certificates and with plain or encrypted private keys.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use der::Decode;
use pkcs12::pbe_params::EncryptedPrivateKeyInfo;
use rustls::pki_types::PrivateKeyDer;

use super::{CertificateStoreError, KeyStoreOrTrustStore, StoreContents, pbe};

pub(super) fn read(
    bytes: &[u8],
    access: KeyStoreOrTrustStore<'_>,
) -> Result<StoreContents, CertificateStoreError> {
    // Concatenated files can have a byte order mark in the middle, and can lack the line break between two blocks.
    let text = decode_text(bytes)
        .replace('\u{feff}', "")
        .replace("----------BEGIN ", "-----\n-----BEGIN ");
    let mut contents = StoreContents::default();
    let mut lines = text.split(['\n', '\r']).map(str::trim);
    while let Some(line) = lines.next() {
        let Some(label) = line
            .strip_prefix("-----BEGIN ")
            .and_then(|rest| rest.strip_suffix("-----"))
        else {
            continue;
        };
        let (end, mut body) = (format!("-----END {label}-----"), Vec::new());
        loop {
            match lines.next() {
                Some(line) if line.starts_with(&end) => break,
                Some(line) => body.extend(line.split_whitespace()),
                None => return Err(CertificateStoreError::Damaged(format!("{end} is missing"))),
            }
        }
        add_block(&mut contents, label, &body, access)?;
    }
    contents.trusted.clone_from(&contents.certificates);
    Ok(contents)
}

/// Decodes a PEM file as UTF-8, or as UTF-16 if it has a UTF-16 byte order mark. Windows PowerShell writes redirected
/// output as UTF-16.
fn decode_text(bytes: &[u8]) -> String {
    let unit: fn([u8; 2]) -> u16 = match bytes {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => return String::from_utf8_lossy(bytes).into_owned(),
    };
    let units: Vec<u16> = bytes.as_chunks().0.iter().copied().map(unit).collect();
    String::from_utf16_lossy(&units)
}

fn add_block(
    contents: &mut StoreContents,
    label: &str,
    words: &[&str],
    access: KeyStoreOrTrustStore<'_>,
) -> Result<(), CertificateStoreError> {
    let damaged = |part: &str| CertificateStoreError::Damaged(format!("invalid {part} in a {label} block"));
    let decode = |words: &[&str]| STANDARD.decode(words.concat()).map_err(|_| damaged("Base64"));
    let key: fn(Vec<u8>) -> PrivateKeyDer<'static> = match label {
        "CERTIFICATE" => {
            contents.certificates.push(decode(words)?.into());
            return Ok(());
        }
        _ if matches!(access, KeyStoreOrTrustStore::Trust { .. }) => return Ok(()),
        "ENCRYPTED PRIVATE KEY" => {
            let info = EncryptedPrivateKeyInfo::from_der(&decode(words)?)?;
            contents.add_encrypted_key(access, |password| pbe::decrypt_key(&info, password));
            return Ok(());
        }
        "PRIVATE KEY" => |der| PrivateKeyDer::Pkcs8(der.into()),
        "RSA PRIVATE KEY" => |der| PrivateKeyDer::Pkcs1(der.into()),
        "EC PRIVATE KEY" => |der| PrivateKeyDer::Sec1(der.into()),
        _ => return Ok(()),
    };
    if let ["Proc-Type:", "4,ENCRYPTED", "DEK-Info:", info, data @ ..] = words {
        let parts = info
            .split_once(',')
            .and_then(|(cipher, iv)| Some((cipher, from_hex(iv)?)));
        let ((cipher, iv), data) = (parts.ok_or_else(|| damaged("DEK-Info"))?, decode(data)?);
        contents.add_encrypted_key(access, |password| {
            Ok(pbe::decrypt_traditional(cipher, &iv, &data, password)?.map(key))
        });
    } else {
        contents.keys.push(Ok(key(decode(words)?)));
    }
    Ok(())
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let byte = |at| u8::from_str_radix(text.get(at..at + 2)?, 16).ok();
    (0..text.len()).step_by(2).map(byte).collect()
}

/// Encodes data as one PEM block.
pub(crate) fn encode(label: &str, der: &[u8]) -> String {
    let lines: Vec<String> = der.chunks(48).map(|line| STANDARD.encode(line)).collect();
    format!(
        "-----BEGIN {label}-----\n{}\n-----END {label}-----\n",
        lines.join("\n")
    )
}
