//! `ottla tokens`: create, list, renew and expire delegation tokens.
//!
//! A token is named by its id, so that its HMAC never stands on a command line.

use std::process::ExitCode;

use anyhow::{Context, ensure};
use base64::{Engine, engine::general_purpose::STANDARD};
use kafka_client::{ClientError, KafkaClient, wire};
use kafka_protocol::messages::CreateDelegationTokenRequest;
use kafka_protocol::messages::create_delegation_token_request::CreatableRenewers;
use kafka_protocol::messages::describe_delegation_token_response::DescribedDelegationToken;
use protocol::ErrorCode;

use super::{ConnectionArgs, OutputFormat, OutputTable, block_on, or_none, timestamp};

/// The arguments of `ottla tokens`.
#[derive(Debug, clap::Args)]
pub struct TokensArgs {
    #[command(subcommand)]
    action: TokensCommand,
    #[command(flatten)]
    target: ConnectionArgs,
}

#[derive(Debug, clap::Subcommand)]
enum TokensCommand {
    /// Create a token, and print its id and HMAC, which are its user name and password.
    #[command(after_help = "Example:\n  ottla tokens create --renewer User:scheduler --max-lifetime 2d")]
    Create {
        /// The principal whose rights the token has. Default: the caller.
        #[arg(long, value_name = "PRINCIPAL", value_parser = user_name)]
        owner: Option<String>,
        /// A further principal that may renew and expire the token. Can be repeated.
        #[arg(long, value_name = "PRINCIPAL", value_parser = user_name)]
        renewer: Vec<String>,
        /// How long the token can be renewed, such as 2d. Default and maximum: delegation.token.max.lifetime.ms.
        #[arg(long, value_name = "DURATION", value_parser = timestamp::duration)]
        max_lifetime: Option<i64>,
    },
    /// List the tokens that you may describe, without their HMACs.
    #[command(after_help = "Example:\n  ottla tokens list")]
    List,
    /// Renew a token for delegation.token.expiry.time.ms, within its lifetime.
    #[command(after_help = "Example:\n  ottla tokens renew TOKEN_ID")]
    Renew {
        /// The token's id.
        id: String,
    },
    /// Expire a token now.
    #[command(after_help = "Example:\n  ottla tokens expire TOKEN_ID")]
    Expire {
        /// The token's id.
        id: String,
    },
}

fn user_name(principal: &str) -> anyhow::Result<String> {
    let name = principal.strip_prefix("User:").filter(|name| !name.is_empty());
    Ok(name
        .context("expected a principal such as User:alice")?
        .to_owned())
}

impl TokensArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        let client = self.target.kafka_client()?;
        block_on(self.action.run(&client, self.target.output))?.map_err(with_advice)?;
        Ok(ExitCode::SUCCESS)
    }
}

impl TokensCommand {
    async fn run(self, client: &KafkaClient, format: OutputFormat) -> anyhow::Result<()> {
        match self {
            Self::Create {
                owner,
                renewer,
                max_lifetime,
            } => {
                // The protocol would read 0 as the longest lifetime.
                ensure!(max_lifetime != Some(0), "--max-lifetime must be above 0");
                let renewers = renewer.iter().map(|name| {
                    CreatableRenewers::default()
                        .with_principal_type(wire("User"))
                        .with_principal_name(wire(name))
                });
                let request = CreateDelegationTokenRequest::default()
                    .with_owner_principal_type(owner.is_some().then(|| wire("User")))
                    .with_owner_principal_name(owner.as_deref().map(wire))
                    .with_renewers(renewers.collect())
                    .with_max_lifetime_ms(max_lifetime.unwrap_or(-1));
                let token = client.create_token(&request).await?;
                let mut rows = OutputTable::new(["id", "hmac", "owner", "expires", "renewable until"]);
                rows.push([
                    token.token_id.as_str().into(),
                    STANDARD.encode(&token.hmac).into(),
                    principal(&token.principal_type, &token.principal_name).into(),
                    timestamp::format(token.expiry_timestamp_ms).into(),
                    timestamp::format(token.max_timestamp_ms).into(),
                ]);
                rows.print(format);
            }
            Self::List => {
                let mut rows = OutputTable::new(["id", "owner", "renewers", "expires", "renewable until"]);
                for token in client.tokens().await? {
                    let renewers = token
                        .renewers
                        .iter()
                        .map(|renewer| principal(&renewer.principal_type, &renewer.principal_name));
                    rows.push([
                        token.token_id.as_str().into(),
                        principal(&token.principal_type, &token.principal_name).into(),
                        or_none(renewers.collect::<Vec<_>>().join(";")),
                        timestamp::format(token.expiry_timestamp).into(),
                        timestamp::format(token.max_timestamp).into(),
                    ]);
                }
                rows.print(format);
            }
            Self::Renew { id } => {
                let expiry = client.renew_token(find(client, &id).await?.hmac).await?;
                format.print_result(format_args!("renewed until {}", timestamp::format(expiry)));
            }
            Self::Expire { id } => {
                client.expire_token(find(client, &id).await?.hmac).await?;
                format.print_result("expired");
            }
        }
        Ok(())
    }
}

fn principal(kind: &str, name: &str) -> String {
    format!("{kind}:{name}")
}

async fn find(client: &KafkaClient, id: &str) -> anyhow::Result<DescribedDelegationToken> {
    let mut tokens = client.tokens().await?.into_iter();
    tokens
        .find(|token| token.token_id.as_str() == id)
        .with_context(|| {
            format!("token {id:?} does not exist, or you may not describe it: see `ottla tokens list`")
        })
}

/// Responses about tokens have only an error code.
fn with_advice(failure: anyhow::Error) -> anyhow::Error {
    let Some(ClientError::Rejected { error, .. }) = failure.downcast_ref::<ClientError>() else {
        return failure;
    };
    let advice = match error.error_code() {
        Some(ErrorCode::DelegationTokenAuthDisabled) => "set delegation.token.secret.key on all brokers",
        Some(ErrorCode::DelegationTokenRequestNotAllowed) => {
            "pass --command-config a file with a user's own credentials"
        }
        Some(ErrorCode::DelegationTokenOwnerMismatch) => "log in as the token's owner, requester or renewer",
        _ => return failure,
    };
    anyhow::anyhow!("{failure}: {advice}")
}
