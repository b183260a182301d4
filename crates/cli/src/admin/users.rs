//! `ottla users`: manages SCRAM credentials.

use std::{path::PathBuf, process::ExitCode};

use protocol::grpc::v1::{ListUsersRequest, RemoveUserRequest, ScramKeys, SetPasswordRequest};
use security::scram::{ITERATIONS, ScramMechanism};

use super::{ConnectionArgs, check, output::OutputTable, response_of};
use crate::passwords;
use crate::printable::print_line;

/// Arguments of `ottla users`.
#[derive(Debug, clap::Args)]
pub struct UsersArgs {
    #[command(subcommand)]
    action: UsersCommand,
    #[command(flatten)]
    target: ConnectionArgs,
}

#[derive(Debug, clap::Subcommand)]
enum UsersCommand {
    /// List users that have SCRAM credentials.
    #[command(after_help = "Example:\n  ottla users list")]
    List,
    /// Set or replace a user's password. The command prompts for it, or reads one line from standard input.
    ///
    /// The password does not leave this machine. The cluster receives only the SCRAM credentials derived from it.
    #[command(after_help = "Example:\n  ottla users set-password alice")]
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
    /// Delete a user's SCRAM credentials. Open connections remain until they must reauthenticate.
    #[command(after_help = "Example:\n  ottla users remove alice")]
    Remove {
        /// The user's name.
        user: String,
    },
}

impl UsersArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        match self.action {
            UsersCommand::List => list(&self.target),
            UsersCommand::SetPassword {
                user,
                password_file,
                mechanism,
                iterations,
            } => {
                passwords::checked(iterations)?;
                let password = passwords::read(password_file.as_deref(), &user)?;
                let mechanisms =
                    mechanism.map_or_else(|| ScramMechanism::ALL.to_vec(), |mechanism| vec![mechanism]);
                let keys = mechanisms.into_iter().map(|mechanism| {
                    let credential = passwords::credential(mechanism, iterations, &password)?;
                    Ok(ScramKeys {
                        mechanism: mechanism.name().to_owned(),
                        salt: credential.salt.into(),
                        iterations,
                        stored_key: credential.stored_key.into(),
                        server_key: credential.server_key.into(),
                    })
                });
                let request = SetPasswordRequest {
                    user,
                    keys: keys.collect::<anyhow::Result<_>>()?,
                    keep_other_mechanisms: false,
                };
                self.target.run(async |mut client| {
                    check(response_of(client.set_password(request).await)?.error.as_ref())?;
                    print_line!("the password is set");
                    Ok(ExitCode::SUCCESS)
                })
            }
            UsersCommand::Remove { user } => self.target.run(async |mut client| {
                let request = RemoveUserRequest {
                    user: user.clone(),
                    mechanisms: Vec::new(),
                };
                check(response_of(client.remove_user(request).await)?.error.as_ref())?;
                print_line!("{user} no longer has a password");
                Ok(ExitCode::SUCCESS)
            }),
        }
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
