//! Quota entities and quota keys.

use std::net::IpAddr;

use imbl::OrdMap;

/// The value of one component (user, client id or IP address) of a quota entity: a name, or the default.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaEntityName {
    /// The default, which applies unless a more specific quota is set.
    Default,
    /// Exactly this user, client id or address.
    Exactly(String),
}

/// The entity that a quota applies to: a user, a client id, both together, or an IP address.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QuotaEntity {
    /// The principal's name, without its kind.
    pub user: Option<QuotaEntityName>,
    /// The client id.
    pub client_id: Option<QuotaEntityName>,
    /// The client's IP address. It cannot be combined with the other parts.
    pub ip: Option<QuotaEntityName>,
}

/// The resource that a quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaKey {
    /// Produced bytes per second.
    ProducerByteRate,
    /// Fetched bytes per second.
    ConsumerByteRate,
    /// Request handling time, as a percentage of one thread.
    RequestPercentage,
    /// Partitions created or deleted per second.
    ControllerMutationRate,
    /// New connections per second from one address.
    ConnectionCreationRate,
}

impl QuotaKey {
    /// All quota keys.
    pub const ALL: [Self; 5] = [
        Self::ProducerByteRate,
        Self::ConsumerByteRate,
        Self::RequestPercentage,
        Self::ControllerMutationRate,
        Self::ConnectionCreationRate,
    ];

    /// The key's name in Kafka's tools and in the metadata log.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::ProducerByteRate => "producer_byte_rate",
            Self::ConsumerByteRate => "consumer_byte_rate",
            Self::RequestPercentage => "request_percentage",
            Self::ControllerMutationRate => "controller_mutation_rate",
            Self::ConnectionCreationRate => "connection_creation_rate",
        }
    }

    /// Returns the quota key with this name.
    pub fn from_text(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|key| key.as_str() == text)
    }
}

/// The largest fractional part that is tolerated in a quota that must be an integer, as in Kafka. Clients compute these
/// values in floating point.
const TOLERANCE: f64 = 1e-6;

/// A cluster's quotas, by entity. Entities without quotas are omitted.
pub type QuotaSet = OrdMap<QuotaEntity, OrdMap<QuotaKey, f64>>;

/// Why a quota is invalid.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum InvalidQuota {
    /// The entity has no user, client id or IP address.
    #[error("the entity is empty: it needs a user, a client-id or an ip")]
    EmptyEntity,
    /// An IP address is combined with a user or client id.
    #[error("an ip cannot be combined with a user or client-id in one entity")]
    Mixed,
    /// The entity's name is not an IP address.
    #[error("{0:?} is not an IP address")]
    NotAnAddress(String),
    /// The quota key does not apply to this kind of entity. Connection rates are set per IP address, and all other
    /// quotas per user or client id.
    #[error("the quota {0} does not apply to this type of entity")]
    Key(&'static str),
    /// A byte or connection rate is not an integer.
    #[error("{key}={value} is not a whole number")]
    Fraction {
        /// The name of the quota key.
        key: &'static str,
        /// The rejected value.
        value: f64,
    },
    /// The value is not a positive, finite number.
    #[error("{key}={value} must be greater than 0")]
    Value {
        /// The name of the quota key.
        key: &'static str,
        /// The rejected value.
        value: f64,
    },
}

impl QuotaEntity {
    /// Validates the entity.
    pub fn check(&self) -> Result<(), InvalidQuota> {
        match (&self.user, &self.client_id, &self.ip) {
            (None, None, None) => Err(InvalidQuota::EmptyEntity),
            (None, None, Some(QuotaEntityName::Exactly(ip))) if ip.parse::<IpAddr>().is_err() => {
                Err(InvalidQuota::NotAnAddress(ip.clone()))
            }
            (None, None, Some(_)) | (_, _, None) => Ok(()),
            (_, _, Some(_)) => Err(InvalidQuota::Mixed),
        }
    }
}

impl QuotaKey {
    /// Validates this key and `value` for `entity`.
    pub fn check(self, entity: &QuotaEntity, value: f64) -> Result<(), InvalidQuota> {
        if (self == Self::ConnectionCreationRate) != entity.ip.is_some() {
            return Err(InvalidQuota::Key(self.as_str()));
        }
        let key = self.as_str();
        // This also rejects NaN.
        if !(value > 0.0 && value.is_finite()) {
            return Err(InvalidQuota::Value { key, value });
        }
        match self {
            Self::RequestPercentage | Self::ControllerMutationRate => Ok(()),
            _ if value.fract() > TOLERANCE => Err(InvalidQuota::Fraction { key, value }),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(name: &str) -> QuotaEntityName {
        QuotaEntityName::Exactly(name.to_owned())
    }

    #[test]
    fn invalid_entities_are_rejected() {
        let entity = |user, ip| QuotaEntity {
            user,
            client_id: None,
            ip,
        };
        assert_eq!(entity(Some(name("alice")), None).check(), Ok(()));
        assert_eq!(entity(None, Some(name("::1"))).check(), Ok(()));
        assert_eq!(entity(None, Some(QuotaEntityName::Default)).check(), Ok(()));
        assert_eq!(entity(None, None).check(), Err(InvalidQuota::EmptyEntity));
        let mixed = entity(Some(name("alice")), Some(name("::1")));
        assert_eq!(mixed.check(), Err(InvalidQuota::Mixed));
        let no_address = InvalidQuota::NotAnAddress("host".to_owned());
        assert_eq!(entity(None, Some(name("host"))).check(), Err(no_address));
    }

    #[test]
    fn each_quota_key_validates_its_entity_and_value() {
        let user = QuotaEntity {
            user: Some(name("alice")),
            ..QuotaEntity::default()
        };
        let address = QuotaEntity {
            ip: Some(name("::1")),
            ..QuotaEntity::default()
        };
        for (key, entity, value, is_right) in [
            (QuotaKey::ProducerByteRate, &user, 1024.0, true),
            (QuotaKey::ProducerByteRate, &user, 1_024.000_000_1, true),
            (QuotaKey::ProducerByteRate, &user, 0.5, false),
            (QuotaKey::ProducerByteRate, &user, 0.0, false),
            (QuotaKey::ProducerByteRate, &user, f64::NAN, false),
            (QuotaKey::ProducerByteRate, &user, f64::INFINITY, false),
            (QuotaKey::RequestPercentage, &user, 0.5, true),
            (QuotaKey::RequestPercentage, &address, 0.5, false),
            (QuotaKey::ConnectionCreationRate, &user, 5.0, false),
            (QuotaKey::ConnectionCreationRate, &address, 5.0, true),
        ] {
            let found = key.check(entity, value);
            assert_eq!(found.is_ok(), is_right, "{key:?}={value}: {found:?}");
        }
    }
}
