//! PEM texts with certificates and with plain or encrypted private keys.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use data_encoding::HEXLOWER_PERMISSIVE;
use der::Decode;
use encoding_rs::UTF_8;
use pem::{EncodeConfig, LineEnding, Pem};
use pkcs12::pbe_params::EncryptedPrivateKeyInfo;
use rustls::pki_types::PrivateKeyDer;

use super::{CertificateStoreError, KeyStoreOrTrustStore, StoreContents, pbe};

pub(super) fn read(
    bytes: &[u8],
    access: KeyStoreOrTrustStore<'_>,
) -> Result<StoreContents, CertificateStoreError> {
    // A byte order mark selects UTF-16, which Windows PowerShell writes.
    let (text, ..) = UTF_8.decode(bytes);
    // Concatenated files can have a byte order mark in the middle, and can lack the line break between two blocks.
    let text = text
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
            .and_then(|(cipher, iv)| Some((cipher, HEXLOWER_PERMISSIVE.decode(iv.as_bytes()).ok()?)));
        let ((cipher, iv), data) = (parts.ok_or_else(|| damaged("DEK-Info"))?, decode(data)?);
        contents.add_encrypted_key(access, |password| {
            Ok(pbe::decrypt_traditional(cipher, &iv, &data, password)?.map(key))
        });
    } else {
        contents.keys.push(Ok(key(decode(words)?)));
    }
    Ok(())
}

/// Encodes data as one PEM block.
pub(crate) fn encode(label: &str, der: &[u8]) -> String {
    let config = EncodeConfig::new().set_line_ending(LineEnding::LF);
    pem::encode_config(&Pem::new(label, der), config)
}
