//! `ottla login` and `ottla logout`: single sign-on with the OAuth device flow.

mod discovery;
mod provider;
mod selection;
mod store;

use std::process::ExitCode;

use anyhow::{Context, ensure};
use protocol::grpc::v1::DescribeListenerRequest;

use super::login::{LoginCredentials, bearer};
use super::{ClientConfig, ConnectionArgs, OutputTable, admin_client, block_on, response_of};
use crate::printable::eprint_line;
pub(super) use selection::without_sasl;
use selection::{ClusterAddress, has_other_login};
pub(crate) use store::StoredLogin;
use store::{LoginRecord, LoginStore};

/// The largest response of the provider, and of a broker that is asked for its provider.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// The arguments of `ottla login` and `ottla logout`.
#[derive(Debug, clap::Args)]
pub struct SignInArgs {
    #[command(flatten)]
    target: ConnectionArgs,
}

impl SignInArgs {
    /// Runs `ottla login`. The tokens are stored only after a broker has accepted them.
    pub fn login(self) -> anyhow::Result<ExitCode> {
        let store = LoginStore::of_user()?;
        let properties = self.target.file_properties()?;
        ensure!(
            !has_other_login(&properties),
            "the --command-config file has a login of its own, which commands would use instead: pass a file with only \
             security.protocol and the ssl.* settings"
        );
        let cluster = ClusterAddress::of(&self.target, &properties)?;
        let mut config = ClientConfig::of(&without_sasl(properties)?)?;
        let oidc = block_on(discovery::oidc_settings(&self.target, &cluster, &config))??.context(
            "this port has no single sign-on: its listener needs the mechanism OAUTHBEARER, ottla.oidc.issuer and \
             ottla.oidc.client.id",
        )?;
        let (client, tokens) = provider::sign_in(&oidc)?;

        config.login = LoginCredentials::Header(bearer(&tokens.access)?, None);
        let listener = block_on(async {
            let mut admin = admin_client(self.target.channel_with(config).await?);
            response_of(admin.describe_listener(DescribeListenerRequest {}).await)
        })??;
        if tokens.refresh.is_none() {
            eprint_line!(
                "ottla: the provider sent no refresh token, so this login cannot be renewed: allow refresh tokens for the \
                 client, and add offline_access to ottla.oidc.scope if the provider needs it"
            );
        }
        let mut rows = OutputTable::new(["principal", "bootstrap server", "issuer"]);
        rows.push([
            listener.principal.into(),
            cluster.servers().into(),
            oidc.issuer.into(),
        ]);
        store.insert(&LoginRecord {
            cluster,
            client,
            tokens,
        })?;
        rows.print(self.target.output);
        Ok(ExitCode::SUCCESS)
    }

    /// Runs `ottla logout`, which needs no broker.
    pub fn logout(self) -> anyhow::Result<ExitCode> {
        let cluster = ClusterAddress::of(&self.target, &self.target.file_properties()?)?;
        let removed = LoginStore::of_user()?.remove(&cluster)?;
        if removed.is_empty() {
            eprint_line!("ottla: no login is stored for {}", cluster.servers());
        }
        let mut rows = OutputTable::new(["bootstrap server", "revoked"]);
        let mut code = ExitCode::SUCCESS;
        for record in removed {
            let revoked = record.client.revoke(&record.tokens);
            if let Err(error) = &revoked {
                eprint_line!(
                    "ottla: the tokens are deleted but not revoked, so end the session at the provider: {error:#}"
                );
                code = ExitCode::FAILURE;
            }
            rows.push([record.cluster.servers().into(), revoked.unwrap_or(false).into()]);
        }
        rows.print(self.target.output);
        Ok(code)
    }
}
