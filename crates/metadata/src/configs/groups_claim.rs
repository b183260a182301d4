//! The setting that turns on ACLs for groups. It exists only in the metadata, so that all nodes enforce the same denies.

use super::{ConfigError, node_keys};
use crate::{ClusterImage, ConfigResource};

/// The name of the setting.
pub const GROUPS_CLAIM_KEY: &str = node_keys::OTTLA_ACL_GROUPS_CLAIM.name;
const MAX_CLAIM_BYTES: usize = 255;

impl ClusterImage {
    /// The claim that lists a token's groups, or `None` if ACLs for groups match no client.
    pub fn groups_claim(&self) -> Option<&str> {
        let claim = self.config(&ConfigResource::ClusterDefault, GROUPS_CLAIM_KEY)?;
        Some(claim.trim())
    }
}

/// Rejects a value that would match no claim.
pub fn check_groups_claim(image: &ClusterImage) -> Result<(), ConfigError> {
    let Some(claim) = image.config(&ConfigResource::ClusterDefault, GROUPS_CLAIM_KEY) else {
        return Ok(());
    };
    let claim = claim.trim();
    // Strimzi's setting for the same purpose takes a JSONPath.
    let is_query = claim.starts_with("$.") || claim.contains(['[', ',', '"']);
    if is_query || claim.is_empty() || claim.len() > MAX_CLAIM_BYTES || claim.contains(char::is_control) {
        return Err(ConfigError::InvalidValue {
            key: GROUPS_CLAIM_KEY.to_owned(),
            value: claim.chars().take(MAX_CLAIM_BYTES).collect(),
            why: format!(
                "must name one claim in at most {MAX_CLAIM_BYTES} bytes, without quotes or JSONPath, such as groups or \
                 realm_access.roles"
            ),
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configs::{ConfigScope, validate};

    fn image(claim: &str) -> ClusterImage {
        let mut image = ClusterImage::default();
        let settings = image.configs.entry(ConfigResource::ClusterDefault).or_default();
        settings.insert(GROUPS_CLAIM_KEY.to_owned(), claim.to_owned());
        image
    }

    #[test]
    fn the_value_names_one_claim() {
        for claim in ["groups", "cognito:groups", "https://example.com/claims.roles"] {
            assert_eq!(check_groups_claim(&image(claim)), Ok(()));
        }
        assert_eq!(image(" groups ").groups_claim(), Some("groups"));
        let long = "a".repeat(MAX_CLAIM_BYTES + 1);
        for claim in [" ", "$.groups", "['a.b']", "groups,roles", "a\nb", long.as_str()] {
            assert!(check_groups_claim(&image(claim)).is_err(), "{claim}");
        }
    }

    #[test]
    fn no_node_has_a_value_of_its_own() {
        let scopes = [
            ConfigScope::ClusterDefault,
            ConfigScope::Broker,
            ConfigScope::Node,
        ];
        let accepted = scopes.map(|scope| validate(scope, GROUPS_CLAIM_KEY, "groups").is_ok());
        assert_eq!(accepted, [true, false, false]);
    }
}
