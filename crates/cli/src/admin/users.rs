//! `ottla users`: manages SCRAM credentials.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    process::ExitCode,
};

use anyhow::Context;
use protocol::grpc::v1::review_change_request::Change;
use protocol::grpc::v1::{ListUsersRequest, RemoveUserRequest, ScramKeys, ScramLogin, SetPasswordRequest};
use security::Secret;
use security::scram::{ITERATIONS, ScramCredential, ScramMechanism};

use super::{AuthenticatedAdminClient, ConnectionArgs, check, output::OutputTable, response_of, review};
use crate::passwords;

/// The subcommands of `ottla users` that only send requests.
#[derive(Debug, clap::Subcommand)]
pub enum UsersCommand {
    /// List users that have SCRAM credentials.
    #[command(after_help = "Example:\n  ottla users list")]
    List,
    /// Create a user, or replace its password. The command prompts for it, or reads one line from standard input.
    ///
    /// The password does not leave this machine. The cluster receives only the SCRAM credentials derived from it.
    /// Connections that used another password are closed an hour later (ottla.password.change.grace.ms).
    #[command(after_help = "Example:\n  ottla users set-password alice")]
    #[command(visible_alias = "create")]
    SetPassword {
        /// The user name, such as alice (User:alice in ACLs).
        user: String,
        /// Read the password from the first line of this file.
        #[arg(long, value_name = "FILE")]
        password_file: Option<PathBuf>,
        /// Only for this mechanism, SCRAM-SHA-256 or SCRAM-SHA-512. Default: both.
        #[arg(long, value_name = "MECHANISM", value_parser = passwords::mechanism)]
        mechanism: Option<ScramMechanism>,
        /// The SCRAM iteration count, 4096 to 16384. A higher count slows down both password guessing and logins.
        #[arg(long, default_value_t = *ITERATIONS.start())]
        iterations: u32,
    },
    /// Delete a user's SCRAM credentials, close its connections, and expire its delegation tokens.
    #[command(after_help = "Example:\n  ottla users remove alice")]
    Remove {
        /// The user's name.
        user: String,
    },
}

impl UsersCommand {
    /// Runs the command and returns its exit code.
    pub fn run(self, target: &ConnectionArgs) -> anyhow::Result<ExitCode> {
        match self {
            Self::List => list(target),
            Self::SetPassword {
                user,
                password_file,
                mechanism,
                iterations,
            } => {
                passwords::checked(iterations)?;
                let password = passwords::read(password_file.as_deref(), &user)?;
                let mechanisms =
                    mechanism.map_or_else(|| ScramMechanism::ALL.to_vec(), |mechanism| vec![mechanism]);
                let logins: Vec<_> = mechanisms
                    .into_iter()
                    .map(|mechanism| (mechanism, iterations))
                    .collect();
                target.run(async |mut client| {
                    review::warn(&mut client, Change::User(user.clone())).await;
                    let stored = stored_logins(&mut client, &user).await?;
                    let request = password_request(user, &password, &logins, &stored)?;
                    check(response_of(client.set_password(request).await)?.error.as_ref())?;
                    target.output.print_result("the password is set");
                    Ok(ExitCode::SUCCESS)
                })
            }
            Self::Remove { user } => target.run(async |mut client| {
                let request = RemoveUserRequest {
                    user: user.clone(),
                    mechanisms: Vec::new(),
                    is_repeated: false,
                };
                check(response_of(client.remove_user(request).await)?.error.as_ref())?;
                target
                    .output
                    .print_result(format_args!("{user} no longer has a password"));
                Ok(ExitCode::SUCCESS)
            }),
        }
    }
}

/// The options for adding users whose credentials come from another cluster.
#[derive(Debug, clap::Args)]
pub struct ScramUserImport {
    /// Also replace the credentials of users that exist already.
    #[arg(long)]
    overwrite: bool,
    /// Only list what would be imported.
    #[arg(long)]
    dry_run: bool,
}

impl ScramUserImport {
    /// Sets each user's credentials, and prints what happens to the user.
    pub fn run<'a>(
        self,
        target: &ConnectionArgs,
        credentials: impl Iterator<Item = (&'a str, ScramMechanism, &'a ScramCredential)>,
    ) -> anyhow::Result<ExitCode> {
        let mut users: BTreeMap<String, Vec<ScramKeys>> = BTreeMap::new();
        for (user, mechanism, credential) in credentials {
            users
                .entry(user.to_owned())
                .or_default()
                .push(scram_keys(mechanism, credential));
        }
        target.run(async |mut client| {
            let existing = response_of(client.list_users(ListUsersRequest {}).await)?.users;
            let existing: BTreeSet<String> = existing.into_iter().map(|user| user.name).collect();
            let mut rows = OutputTable::new(["user", "result"]);
            for (user, keys) in users {
                let result = if existing.contains(&user) && !self.overwrite {
                    "exists already"
                } else if self.dry_run {
                    "would be imported"
                } else {
                    let request = SetPasswordRequest {
                        user: user.clone(),
                        keys,
                        ..SetPasswordRequest::default()
                    };
                    let response = response_of(client.set_password(request).await)?;
                    check(response.error.as_ref()).with_context(|| format!("cannot import user {user:?}"))?;
                    "imported"
                };
                rows.push([user.into(), result.to_owned().into()]);
            }
            rows.print(target.output);
            Ok(ExitCode::SUCCESS)
        })
    }
}

/// The user's stored credentials. There are none for a caller who may set passwords without listing the users.
pub(crate) async fn stored_logins(
    client: &mut AuthenticatedAdminClient,
    user: &str,
) -> anyhow::Result<Vec<ScramLogin>> {
    let users = match client.list_users(ListUsersRequest {}).await {
        Err(status) if status.code() == tonic::Code::PermissionDenied => Vec::new(),
        result => response_of(result)?.users,
    };
    let found = users.into_iter().find(|found| found.name == user);
    Ok(found.map_or_default(|found| found.logins))
}

/// The request that sets `password` for each mechanism and iteration count in `logins`. The `stored` salts let the cluster
/// recognize a password that has not changed, and leave its connections open.
pub(crate) fn password_request(
    user: String,
    password: &Secret,
    logins: &[(ScramMechanism, u32)],
    stored: &[ScramLogin],
) -> anyhow::Result<SetPasswordRequest> {
    let mut request = SetPasswordRequest {
        user,
        ..SetPasswordRequest::default()
    };
    for &(mechanism, iterations) in logins {
        request.keys.push(scram_keys(
            mechanism,
            &passwords::credential(mechanism, iterations, password)?,
        ));
        for login in stored
            .iter()
            .filter(|login| login.mechanism == mechanism.name() && !login.salt.is_empty())
        {
            let credential =
                passwords::credential_with(mechanism, login.salt.to_vec(), iterations, password)?;
            request
                .keys_with_stored_salts
                .push(scram_keys(mechanism, &credential));
        }
    }
    Ok(request)
}

fn scram_keys(mechanism: ScramMechanism, credential: &ScramCredential) -> ScramKeys {
    ScramKeys {
        mechanism: mechanism.name().to_owned(),
        salt: credential.salt.clone().into(),
        iterations: credential.iterations,
        stored_key: credential.stored_key.clone().into(),
        server_key: credential.server_key.clone().into(),
    }
}

fn list(target: &ConnectionArgs) -> anyhow::Result<ExitCode> {
    target.run(async |mut client| {
        let reply = response_of(client.list_users(ListUsersRequest {}).await)?;
        let mut rows = OutputTable::new(["user", "mechanism", "iterations"]);
        for user in reply.users {
            for login in user.logins {
                rows.push([
                    user.name.clone().into(),
                    login.mechanism.into(),
                    login.iterations.into(),
                ]);
            }
        }
        rows.print(target.output);
        Ok(ExitCode::SUCCESS)
    })
}
