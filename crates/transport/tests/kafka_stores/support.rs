use std::path::PathBuf;
use std::process::Command;
use std::{fs, io};

use der::asn1::{Any, BitString};
use der::{Decode, Encode, Tag, Tagged};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use security::Secret;
use security::tls::{
    CertificateRenewalPolicy, ClientAuth, ClientTlsSettings, KeyStore, StorePasswords, TlsSettings,
    TlsVersion, TrustStore,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use transport::{Certificate, ClientTls, ServerTls};

pub(crate) const PASSWORD: &str = "store-secret";
pub(crate) const CA: &str = "basicConstraints=critical,CA:TRUE";
pub(crate) const LOCALHOST: &str = "subjectAltName=DNS:localhost";
const EC: &str = "ec -pkeyopt ec_paramgen_curve:P-256";

/// A directory with a root CA in `ca.crt`.
pub(crate) struct Pki(tempfile::TempDir);

impl Pki {
    pub(crate) fn new() -> Self {
        let pki = Self(tempfile::tempdir().expect("a directory"));
        pki.issue("ca", "ca", CA);
        pki
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.path(name)).expect(name)
    }

    pub(crate) fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        fs::write(self.path(name), bytes).expect(name);
    }

    /// Concatenates the files that `parts` lists.
    pub(crate) fn join(&self, name: &str, parts: &str) {
        self.write(
            name,
            parts
                .split(' ')
                .flat_map(|part| self.read(part))
                .collect::<Vec<_>>(),
        );
    }

    pub(crate) fn run(&self, line: &str) {
        let mut words = line.split_whitespace();
        let mut command = Command::new(words.next().expect("a program"));
        let output = command.args(words).current_dir(&self.0).output().expect(line);
        assert!(output.status.success(), "{line}: {output:?}");
    }

    pub(crate) fn keytool(&self, arguments: &str) {
        self.run(&format!(
            "keytool -J-XX:TieredStopAtLevel=1 -noprompt -storepass {PASSWORD} {arguments}"
        ));
    }

    /// Writes `name.key`, `name.crt`, and `name.pem` with both. Without extensions, the certificate has version 1.
    pub(crate) fn issue(&self, name: &str, issuer: &str, extensions: &str) {
        self.issue_with(name, issuer, extensions, EC, 2);
    }

    pub(crate) fn issue_with(&self, name: &str, issuer: &str, extensions: &str, key: &str, days: i32) {
        let common_name = name.split('~').next().expect("a name");
        self.run(&format!(
            "openssl req -newkey {key} -nodes -subj /CN={common_name} -keyout {name}.key -out request"
        ));
        let signer = if name == issuer {
            format!("-signkey {name}.key")
        } else {
            format!("-CA {issuer}.crt -CAkey {issuer}.key -CAcreateserial")
        };
        let mut line = format!("openssl x509 -req -in request {signer} -days {days} -out {name}.crt");
        if !extensions.is_empty() {
            self.write("extensions", extensions.replace(' ', "\n"));
            line.push_str(" -extfile extensions");
        }
        self.run(&line);
        if extensions.is_empty() {
            // OpenSSL 3.2 and later always write version 3.
            self.rewrite(name, issuer, |fields| {
                fields.retain(|field| !field.tag().is_context_specific());
            });
        }
        self.join(&format!("{name}.pem"), &format!("{name}.key {name}.crt"));
    }

    pub(crate) fn issue_expired(&self, name: &str, issuer: &str, extensions: &str) {
        self.issue(name, issuer, extensions);
        let dates = [b"200101000000Z", b"210101000000Z"]
            .map(|date| Any::new(Tag::UtcTime, &date[..]).expect("a date"));
        let validity = if extensions.is_empty() { 3 } else { 4 };
        self.rewrite(name, issuer, |fields| {
            fields[validity] = Any::encode_from(&dates.to_vec()).expect("DER");
        });
        self.join(&format!("{name}.pem"), &format!("{name}.key {name}.crt"));
    }

    /// Changes the fields of `name.crt`, and signs it again.
    fn rewrite(&self, name: &str, issuer: &str, change: impl FnOnce(&mut Vec<Any>)) {
        let file = format!("{name}.crt");
        let der = CertificateDer::from_pem_slice(&self.read(&file)).expect("PEM");
        let mut parts = Vec::<Any>::from_der(&der).expect("a certificate");
        let mut fields = parts[0].decode_as().expect("fields");
        change(&mut fields);
        parts[0] = Any::encode_from(&fields).expect("DER");
        self.write("body", parts[0].to_der().expect("DER"));
        self.run(&format!(
            "openssl dgst -sha256 -sign {issuer}.key -out signature body"
        ));
        parts[2] =
            Any::encode_from(&BitString::from_bytes(&self.read("signature")).expect("bits")).expect("DER");
        self.write("der", parts.to_der().expect("DER"));
        self.run(&format!("openssl x509 -inform DER -in der -out {file}"));
    }

    pub(crate) fn settings(&self, keys: &str, trust: &str) -> TlsSettings {
        TlsSettings {
            keys: KeyStore::File(self.path(keys)),
            trust: Some(TrustStore::File(self.path(trust))),
            passwords: passwords(),
            verify_host_name: true,
            client_auth: ClientAuth::Required,
            versions: TlsVersion::ALL.to_vec(),
            cipher_suites: Vec::new(),
            principal_rules: "DEFAULT".to_owned(),
            renewal: CertificateRenewalPolicy::default(),
        }
    }

    pub(crate) fn server(&self, keys: &str, trust: &str) -> ServerTls {
        ServerTls::new(self.settings(keys, trust)).expect(keys)
    }

    pub(crate) fn client_settings(&self, keys: &str, trust: &str) -> ClientTlsSettings {
        ClientTlsSettings {
            keys: Some(KeyStore::File(self.path(keys))),
            trust: TrustStore::File(self.path(trust)),
            passwords: passwords(),
            verify_host_name: true,
        }
    }

    pub(crate) fn client(&self, keys: &str, trust: &str) -> ClientTls {
        ClientTls::with_settings(&self.client_settings(keys, trust)).expect(keys)
    }
}

fn passwords() -> StorePasswords {
    StorePasswords {
        key_store: Some(Secret::new(PASSWORD)),
        key: Some(Secret::new("key-secret")),
        trust_store: Some(Secret::new(PASSWORD)),
    }
}

/// Connects to `server` as `host`. Returns the client's subject and the length of the server's chain.
pub(crate) async fn handshake(
    server: &ServerTls,
    client: &ClientTls,
    host: &str,
) -> io::Result<(String, usize)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let accept = async {
        let mut stream = server.accept(listener.accept().await?.0).await?;
        stream.shutdown().await?;
        let chain = stream.get_ref().1.peer_certificates().expect("required");
        io::Result::Ok(Certificate::read(&chain[0]).expect("readable").subject)
    };
    let connect = async {
        let stream = TcpStream::connect(listener.local_addr()?).await?;
        let mut stream = client.connect(host, stream).await?;
        stream.read_to_end(&mut Vec::new()).await?;
        io::Result::Ok(stream.get_ref().1.peer_certificates().expect("a chain").len())
    };
    let (subject, chain_length) = tokio::join!(accept, connect);
    Ok((subject?, chain_length?))
}
