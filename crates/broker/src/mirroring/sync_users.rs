//! The part of a link's sync that removes the users which an Ottla source has removed.

use kafka_client::ScramUser;
use metadata::ClusterImage;
use mirror::link::differences::Differences;
use mirror::link::users::{ClusterLogins, plan_users};
use protocol::grpc::v1::{AlterScramCredentialsRequest, MirrorDifferenceKind as Kind, ScramCredentialRecord};
use security::scram::ScramMechanism;
use tokio::time::Instant;

use super::sync::LinkSync;
use super::{CONTROLLER_TIMEOUT, MirrorOperationError, OperationResult};
use crate::clients::access_policy::listeners_access_policy;

impl LinkSync<'_> {
    /// Removes the users that `source` no longer lists, names those that stay, and notes the users that both clusters have.
    pub(super) async fn follow_user_removals(
        &self,
        source: &[ScramUser],
        has_lost_topics: bool,
        differences: &mut Differences,
    ) {
        let (image, link) = (self.manager.image(), &self.link.name);
        let logins = ClusterLogins {
            authorizer: self.manager.broker.authorizer.at(&image),
            node_users: self.manager.broker.config.node_security.login_users(),
        };
        let link_user = self.client.settings().user();
        let mut plan = plan_users(&image, link, link_user, source, has_lost_topics, &logins);
        let mut note_kept = |user: &str, why: &str| {
            let message = format!(
                "the source no longer has it, but it stays here ({why}); `ottla users remove` removes it"
            );
            differences.add(Kind::User, user, None, &message);
        };
        for (user, why) in &plan.kept {
            note_kept(user, why);
        }
        let mut needs_retry = false;
        for user in &plan.removed {
            match self.remove_user(&image, user).await {
                Ok(()) => {
                    tracing::info!(
                        link,
                        user,
                        "removed a user that the mirror link's source has removed"
                    );
                    plan.shared.retain(|shared| shared != user);
                }
                Err(error) => {
                    note_kept(user, &error.to_string());
                    if matches!(error, MirrorOperationError::Controller(_)) {
                        needs_retry = true;
                        break;
                    }
                }
            }
        }
        if plan.unwatched > 0 {
            let message = format!(
                "the link cannot watch {} of the users, because there are too many; remove users in both clusters",
                plan.unwatched
            );
            differences.note(Kind::User, &message);
        }
        differences.needs_retry |= needs_retry;
        differences.shared_users = plan.shared;
    }

    /// Makes the same request as `ottla users remove`, so the controller protects the last administrator and expires the tokens.
    async fn remove_user(&self, image: &ClusterImage, user: &str) -> OperationResult<()> {
        let (config, controller) = (&self.manager.broker.config, &self.manager.broker.controller);
        let mechanisms = ScramMechanism::ALL.into_iter();
        let existing = mechanisms.filter(|&mechanism| {
            image
                .scram_credentials
                .contains_key(&(user.to_owned(), mechanism))
        });
        let changes = existing.map(|mechanism| ScramCredentialRecord {
            user: user.to_owned(),
            mechanism: mechanism.code().into(),
            credential: None,
        });
        let request = AlterScramCredentialsRequest {
            changes: changes.collect(),
            timeout_ms: 0,
            policy: Some(listeners_access_policy(
                self.manager.broker.authorizer.at(image).as_deref(),
                &config.listeners,
                image,
                None,
            )),
        };
        let reply = controller
            .alter_scram_credentials(request, Instant::now() + CONTROLLER_TIMEOUT)
            .await?;
        let mut errors = reply.users.into_iter().filter_map(|user| user.error);
        let rejection = errors.find(|error| error.code != 0);
        rejection.map_or(Ok(()), |error| Err(MirrorOperationError::Rejected(error.message)))
    }
}
