//! A listener's TLS settings (`ssl.*`), as Kafka writes them.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use security::{
    PrincipalMapping, Secret,
    tls::{ClientAuth, KeyStore, Renewal, TlsSettings, TlsVersion, TrustStore},
};

use super::reader::Reader;

/// Reads the TLS settings of `reader`'s listener. `own` reads only the keys set for that listener.
pub(super) fn tls(reader: &Reader<'_>, client_auth: ClientAuth) -> anyhow::Result<TlsSettings> {
    let trust = trust_store(reader)?;
    ensure!(
        client_auth == ClientAuth::None || trust.is_some(),
        "{}={} needs the CAs that clients' certificates come from: set ssl.truststore.location",
        reader.called("ssl.client.auth"),
        reader.or_default("ssl.client.auth")?
    );
    Ok(TlsSettings {
        keys: key_store(reader)?,
        trust,
        client_auth,
        versions: versions(reader)?,
        cipher_suites: reader.list("ssl.cipher.suites"),
        principal_rules: principal_rules(reader)?,
        renewal: Renewal {
            may_change_name: reader.flag("ssl.allow.dn.changes")?,
            may_drop_names: reader.flag("ssl.allow.san.changes")?,
        },
    })
}

/// `ssl.client.auth`.
pub(super) fn client_auth(reader: &Reader<'_>) -> anyhow::Result<ClientAuth> {
    Ok(match reader.or_default("ssl.client.auth")?.trim() {
        "required" => ClientAuth::Required,
        "requested" => ClientAuth::Requested,
        _ => ClientAuth::None,
    })
}

fn principal_rules(reader: &Reader<'_>) -> anyhow::Result<String> {
    let key = "ssl.principal.mapping.rules";
    let rules = reader.or_default(key)?;
    PrincipalMapping::parse(&rules).with_context(|| reader.called(key))?;
    Ok(rules)
}

fn versions(reader: &Reader<'_>) -> anyhow::Result<Vec<TlsVersion>> {
    let key = "ssl.enabled.protocols";
    let named = reader.list_or_default(key)?.into_iter().map(|name| {
        let known = TlsVersion::ALL.into_iter().find(|version| version.name() == name);
        known.with_context(|| {
            format!(
                "{}: {name} is not served, only TLSv1.2 and TLSv1.3",
                reader.called(key)
            )
        })
    });
    named.collect()
}

fn key_store(reader: &Reader<'_>) -> anyhow::Result<KeyStore> {
    let inline = (
        reader.secret("ssl.keystore.key"),
        reader.secret("ssl.keystore.certificate.chain"),
    );
    let location = reader.text("ssl.keystore.location").map(PathBuf::from);
    check_store(reader, "keystore", location.as_deref())?;
    ensure!(
        reader.secret("ssl.key.password").is_none(),
        "{}: encrypted keys cannot be read; decrypt the key with `openssl pkcs8 -in KEY.pem -out PLAIN.pem`, and \
         protect the file by its permissions",
        reader.called("ssl.key.password")
    );
    match (location, inline) {
        (Some(file), (None, None)) => Ok(KeyStore::File(file)),
        (None, (Some(key), Some(chain))) => Ok(KeyStore::Inline {
            key: key.clone(),
            chain: chain.clone(),
        }),
        (Some(_), _) => bail!("set either ssl.keystore.location or ssl.keystore.key, not both"),
        (None, _) => bail!(
            "this needs a key and its certificate: set ssl.keystore.location to a PEM file with both, or \
             ssl.keystore.key and ssl.keystore.certificate.chain"
        ),
    }
}

fn trust_store(reader: &Reader<'_>) -> anyhow::Result<Option<TrustStore>> {
    let location = reader.text("ssl.truststore.location").map(PathBuf::from);
    let inline: Option<&Secret> = reader.secret("ssl.truststore.certificates");
    if location.is_none() && inline.is_none() {
        return Ok(None);
    }
    check_store(reader, "truststore", location.as_deref())?;
    match (location, inline) {
        (Some(_), Some(_)) => {
            bail!("set either ssl.truststore.location or ssl.truststore.certificates, not both")
        }
        (Some(file), None) => Ok(Some(TrustStore::File(file))),
        (None, inline) => Ok(inline.cloned().map(TrustStore::Inline)),
    }
}

/// Stores must be PEM, which has no password. Kafka's default is JKS, so the type must be set explicitly.
fn check_store(reader: &Reader<'_>, store: &str, location: Option<&Path>) -> anyhow::Result<()> {
    let (kind, password) = (format!("ssl.{store}.type"), format!("ssl.{store}.password"));
    let given = reader.or_default(&kind)?;
    if !given.trim().eq_ignore_ascii_case("PEM") {
        let file = location.map_or_else(|| "STORE".to_owned(), |file| file.display().to_string());
        let convert = match given.trim().to_ascii_uppercase().as_str() {
            "JKS" => format!(
                "`keytool -importkeystore -srckeystore {file} -destkeystore STORE.p12 -deststoretype PKCS12` and \
                 `openssl pkcs12 -in STORE.p12 -nodes -out STORE.pem`"
            ),
            _ => format!("`openssl pkcs12 -in {file} -nodes -out STORE.pem`"),
        };
        bail!(
            "{}={given}: only PEM stores can be read. Set it to PEM; {convert} convert another one",
            reader.called(&kind)
        );
    }
    ensure!(
        reader.secret(&password).is_none(),
        "{}: a PEM file has no password; remove it, and protect the file by its permissions",
        reader.called(&password)
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::reader::tests::properties;

    fn read(settings: &[(&str, &str)]) -> anyhow::Result<TlsSettings> {
        let properties = properties(settings);
        let reader = Reader::new(&properties);
        tls(&reader, client_auth(&reader)?)
    }

    #[test]
    fn pem_is_taken_from_files_or_inline() {
        let pem = ("ssl.keystore.type", "PEM");
        let file = read(&[pem, ("ssl.keystore.location", "/k.pem")]).expect("valid");
        assert_eq!(file.keys, KeyStore::File("/k.pem".into()));
        assert_eq!(file.versions, TlsVersion::ALL);
        let inline = [
            pem,
            ("ssl.keystore.key", "K"),
            ("ssl.keystore.certificate.chain", "C"),
        ];
        assert!(matches!(
            read(&inline).expect("valid").keys,
            KeyStore::Inline { .. }
        ));
        let both = [&inline[..], &[("ssl.keystore.location", "/k.pem")]].concat();
        assert!(read(&both).expect_err("both").to_string().contains("not both"));
    }

    #[test]
    fn what_cannot_be_read_is_refused_with_what_to_do() {
        let pem = ("ssl.keystore.type", "PEM");
        let file = ("ssl.keystore.location", "/store.jks");
        for (settings, needle) in [
            (vec![pem], "ssl.keystore.location"),
            (vec![file], "keytool -importkeystore -srckeystore /store.jks"),
            (
                vec![file, ("ssl.keystore.type", "PKCS12")],
                "openssl pkcs12 -in /store.jks",
            ),
            (
                vec![pem, file, ("ssl.keystore.password", "MARKER")],
                "no password",
            ),
            (vec![pem, file, ("ssl.key.password", "MARKER")], "openssl pkcs8"),
            (
                vec![pem, file, ("ssl.client.auth", "required")],
                "ssl.truststore.location",
            ),
            (vec![pem, file, ("ssl.enabled.protocols", "TLSv1.1")], "TLSv1.1"),
        ] {
            let error = format!("{:#}", read(&settings).expect_err(needle));
            assert!(error.contains(needle) && !error.contains("MARKER"), "{error}");
        }
    }
}
