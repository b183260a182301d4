//! Verifies the passwords, tokens and Kerberos tickets that logins present.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use metadata::DelegationToken;
use metadata::configs::{NodeDefaults, password_change_grace};
use protocol::grpc::v1::SigningKeyStatus;
use protocol::{wall_ms, wall_time};
use rand::RngExt;
use rand::distr::Alphanumeric;
use security::delegation::DelegationTokenKey;
use security::kerberos::{KerberosError, SecurityContext};
use security::sasl::{
    CredentialLookupRequest, CredentialLookupResult, DelegationTokenLogin, KeySet, OAuthBearerSettings,
    PasswordCheckResult, SaslSettings, Token, TokenError, verify_token,
};
use security::{Secret, scram};
use server::login_failures::LoginFailures;
use tokio::sync::{Semaphore, watch};
use tokio::time::sleep;

use super::kerberos::{KerberosAcceptor, KeytabFileError};
use super::provider_keys::{JwksCache, JwksUnavailable};
use broker::control_plane::session::MetadataImageStore;

/// The length of a SCRAM nonce in characters, which gives more than 128 random bits.
const NONCE: usize = 24;

/// Why a listener cannot verify logins.
#[derive(Debug, thiserror::Error)]
pub enum VerifierSetupError {
    #[error(transparent)]
    Jwks(#[from] JwksUnavailable),
    #[error("cannot use the keytab {}: {}", .0.display(), .1)]
    Keytab(PathBuf, KeytabFileError),
}

/// Verifies credentials for one listener.
#[derive(Debug)]
pub struct CredentialVerifier {
    settings: Arc<SaslSettings>,
    images: MetadataImageStore,
    keys: Option<JwksCache>,
    kerberos: Option<Arc<KerberosAcceptor>>,
    delegation_token_key: Option<DelegationTokenKey>,
    node_defaults: NodeDefaults,
    failures: LoginFailures,
    /// Limits concurrent password hashing to half of the cores. A hash takes milliseconds, and a burst of logins must
    /// not starve other clients.
    hashing: Semaphore,
}

impl CredentialVerifier {
    /// Creates the verifier. Fails if OAUTHBEARER is configured with an invalid key URL or an unusable key file, or if
    /// the Kerberos keytab is unusable.
    pub fn new(
        settings: SaslSettings,
        images: MetadataImageStore,
        delegation_token_key: Option<DelegationTokenKey>,
        node_defaults: NodeDefaults,
    ) -> Result<Self, VerifierSetupError> {
        let keys = settings.oauth.as_ref().map(JwksCache::new).transpose()?;
        let kerberos = settings.kerberos.as_ref().map(|kerberos| {
            KerberosAcceptor::new(kerberos.clone())
                .map_err(|error| VerifierSetupError::Keytab(kerberos.keytab.clone(), error))
        });
        let kerberos = kerberos.transpose()?.map(Arc::new);
        if let Some(kerberos) = &kerberos {
            transport::report_rejected_files(kerberos, KerberosAcceptor::rejection);
        }
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Ok(Self {
            settings: Arc::new(settings),
            images,
            keys,
            kerberos,
            delegation_token_key,
            node_defaults,
            failures: LoginFailures::default(),
            hashing: Semaphore::new((cores / 2).max(1)),
        })
    }

    pub fn settings(&self) -> &Arc<SaslSettings> {
        &self.settings
    }

    /// The state of the identity provider's keys, if the listener has OAUTHBEARER.
    pub fn signing_key_status(&self) -> Option<watch::Receiver<SigningKeyStatus>> {
        self.keys.as_ref().map(JwksCache::status)
    }

    /// The node's metadata.
    pub fn images(&self) -> &MetadataImageStore {
        &self.images
    }

    pub(super) fn password_change_grace(&self) -> Duration {
        password_change_grace(&self.images.current(), &self.node_defaults)
    }

    /// Delays the response to a failed login, whatever the cause, to slow down guessing.
    pub async fn delay_rejection(&self, address: IpAddr) {
        let delay = self.settings.failure_delay;
        sleep(self.failures.note(address, delay, Instant::now())).await;
    }

    pub async fn resolve_lookup(&self, lookup: CredentialLookupRequest) -> CredentialLookupResult {
        match lookup {
            CredentialLookupRequest::Credential { user, mechanism } => CredentialLookupResult::Credential {
                credential: scram::credential_for(&self.images.current().scram_credentials, &user, mechanism),
                nonce: nonce(),
            },
            CredentialLookupRequest::DelegationToken { id, mechanism } => {
                CredentialLookupResult::DelegationToken(self.delegation_token(id, mechanism).await)
            }
            CredentialLookupRequest::Password { user, password } => CredentialLookupResult::Password(
                self.check_with(SaslSettings::check_password, user, password)
                    .await,
            ),
            CredentialLookupRequest::Token(token) => {
                CredentialLookupResult::Token(self.check_token(&token).await)
            }
            CredentialLookupRequest::Ticket(token) => {
                CredentialLookupResult::Ticket(self.check_ticket(token).await.map(Box::new))
            }
        }
    }

    /// The delegation token with this id and its remaining lifetime, or the reason why it is not valid now.
    pub fn valid_delegation_token(&self, id: &str) -> Result<(Arc<DelegationToken>, Duration), &'static str> {
        let image = self.images.current();
        let token = image
            .delegation_tokens
            .get(id)
            .ok_or("the token does not exist")?;
        let now_ms = wall_ms();
        if token.is_expired(now_ms) {
            return Err("the token has expired");
        }
        let valid_for = Duration::from_millis(token.expiry_ms.min(token.max_ms).abs_diff(now_ms));
        Ok((Arc::clone(token), valid_for))
    }

    async fn delegation_token(
        &self,
        id: String,
        mechanism: scram::ScramMechanism,
    ) -> Result<DelegationTokenLogin, &'static str> {
        let key = self
            .delegation_token_key
            .clone()
            .ok_or("delegation.token.secret.key is not set on this broker")?;
        let (token, valid_for) = self.valid_delegation_token(&id)?;
        let _permit = self
            .hashing
            .acquire()
            .await
            .expect("the semaphore is never closed");
        let derive = move || key.credential(&id, mechanism, nonce().into_bytes());
        let credential = tokio::task::spawn_blocking(derive).await;
        Ok(DelegationTokenLogin {
            credential: credential.expect("deriving a credential does not panic"),
            nonce: nonce(),
            owner: token.owner.name().to_owned(),
            group_source: token.group_source(),
            valid_for,
        })
    }

    async fn check_ticket(&self, token: Vec<u8>) -> Result<SecurityContext, KerberosError> {
        let acceptor = self.kerberos.clone().ok_or(KerberosError::OtherMechanism)?;
        let _permit = self
            .hashing
            .acquire()
            .await
            .expect("the semaphore is never closed");
        tokio::task::spawn_blocking(move || acceptor.accept(&token, wall_time()))
            .await
            .expect("checking a ticket does not panic")
    }

    /// Whether any mechanism of the listener would accept this password.
    pub(crate) async fn check_basic_password(&self, user: String, password: Secret) -> PasswordCheckResult {
        self.check_with(SaslSettings::check_basic_password, user, password)
            .await
    }

    async fn check_with(
        &self,
        check: fn(&SaslSettings, &scram::ScramCredentials, &str, &Secret) -> PasswordCheckResult,
        user: String,
        password: Secret,
    ) -> PasswordCheckResult {
        let _turn = self
            .hashing
            .acquire()
            .await
            .expect("the semaphore is never closed");
        let (settings, image) = (Arc::clone(&self.settings), self.images.current());
        let check = move || check(&settings, &image.scram_credentials, &user, &password);
        tokio::task::spawn_blocking(check)
            .await
            .expect("checking a password does not panic")
    }

    /// Verifies an OAuth bearer token (a JWT) and returns its claims.
    pub(crate) async fn check_token(&self, token: &Secret) -> Result<Token, TokenError> {
        let (Some(keys), Some(settings)) = (&self.keys, &self.settings.oauth) else {
            return Err(TokenError::UnknownKey(None));
        };
        match self.verify(token, &keys.current(), settings) {
            // The provider may have begun to sign with another key.
            Err(TokenError::UnknownKey(_)) => {
                let keys = keys.newest().await.map_err(|cause| {
                    // Only with single sign-on is the provider's address public.
                    TokenError::Unverifiable(match settings.oidc {
                        Some(_) => cause,
                        None => "`ottla doctor` and the broker's log have the cause".to_owned(),
                    })
                })?;
                self.verify(token, &keys, settings)
            }
            verified => verified,
        }
    }

    /// Whether a previously accepted token is still valid. Does not wait for the identity provider.
    pub(super) fn is_token_still_valid(&self, token: &Secret) -> bool {
        let both = self.keys.as_ref().zip(self.settings.oauth.as_ref());
        both.is_some_and(|(keys, settings)| self.verify(token, &keys.current(), settings).is_ok())
    }

    fn verify(
        &self,
        token: &Secret,
        keys: &KeySet,
        settings: &OAuthBearerSettings,
    ) -> Result<Token, TokenError> {
        let token = verify_token(token.expose(), keys, settings, wall_time())?;
        let users = &self.images.current().scram_credentials;
        settings.reserved_names.check(&token.subject, users)?;
        Ok(token)
    }
}

/// Returns a new random nonce.
pub(super) fn nonce() -> String {
    let letters = rand::rng().sample_iter(Alphanumeric);
    letters.take(NONCE).map(char::from).collect()
}
