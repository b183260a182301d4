//! Resolves which quota applies to a client, and which clients share it.

use super::{QuotaEntity, QuotaEntityName, QuotaKey, QuotaSet};

/// The set of clients that share one quota limit, identified by user and client id.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct QuotaScope {
    /// The user, or `None` for all users.
    pub user: Option<String>,
    /// The client id, or `None` for all client ids.
    pub client_id: Option<String>,
}

/// A quota that applies to a client.
#[derive(Clone, Debug, PartialEq)]
pub struct EffectiveQuota {
    /// The clients that share this quota.
    pub scope: QuotaScope,
    /// The allowed amount per second.
    pub rate: f64,
}

/// The quota entities in order of precedence, as (user, client id). Each part is the exact name (`true`), the default
/// (`false`) or absent.
const PRECEDENCE: [(Option<bool>, Option<bool>); 8] = [
    (Some(true), Some(true)),
    (Some(true), Some(false)),
    (Some(true), None),
    (Some(false), Some(true)),
    (Some(false), Some(false)),
    (Some(false), None),
    (None, Some(true)),
    (None, Some(false)),
];

/// Returns the limit that applies to a client. `user` is the principal's name without its type.
pub fn limit(quotas: &QuotaSet, key: QuotaKey, user: &str, client_id: &str) -> Option<EffectiveQuota> {
    if quotas.is_empty() {
        return None;
    }
    let part = |named: Option<bool>, name: &str| {
        named.map(|named| {
            if named {
                QuotaEntityName::Exactly(name.to_owned())
            } else {
                QuotaEntityName::Default
            }
        })
    };
    PRECEDENCE.into_iter().find_map(|(by_user, by_client)| {
        let entity = QuotaEntity {
            user: part(by_user, user),
            client_id: part(by_client, client_id),
            ip: None,
        };
        let rate = *quotas.get(&entity)?.get(&key)?;
        Some(EffectiveQuota {
            scope: QuotaScope {
                user: by_user.map(|_| user.to_owned()),
                client_id: by_client.map(|_| client_id.to_owned()),
            },
            rate,
        })
    })
}

/// The maximum number of new connections per second from an address.
pub fn connection_rate(quotas: &QuotaSet, address: &str) -> Option<f64> {
    let of = |ip| {
        let entity = QuotaEntity {
            ip: Some(ip),
            ..QuotaEntity::default()
        };
        quotas
            .get(&entity)?
            .get(&QuotaKey::ConnectionCreationRate)
            .copied()
    };
    if quotas.is_empty() {
        return None;
    }
    of(QuotaEntityName::Exactly(address.to_owned())).or_else(|| of(QuotaEntityName::Default))
}

#[cfg(test)]
mod tests {
    use imbl::OrdMap;

    use super::*;

    const KEY: QuotaKey = QuotaKey::ProducerByteRate;

    fn entity(user: Option<&str>, client_id: Option<&str>) -> QuotaEntity {
        let name = |name: &str| match name {
            "" => QuotaEntityName::Default,
            name => QuotaEntityName::Exactly(name.to_owned()),
        };
        QuotaEntity {
            user: user.map(name),
            client_id: client_id.map(name),
            ip: None,
        }
    }

    /// The precedence in Kafka's documentation. Each quota is removed after it is found, to reveal the next.
    #[test]
    fn the_most_specific_quota_applies() {
        let places = [
            (Some("alice"), Some("app")),
            (Some("alice"), Some("")),
            (Some("alice"), None),
            (Some(""), Some("app")),
            (Some(""), Some("")),
            (Some(""), None),
            (None, Some("app")),
            (None, Some("")),
        ];
        let rates = places.into_iter().zip(1..);
        let mut quotas: QuotaSet = rates
            .map(|((user, client), rate)| (entity(user, client), OrdMap::unit(KEY, f64::from(rate))))
            .collect();
        for ((user, client), rate) in places.into_iter().zip(1..) {
            let found = limit(&quotas, KEY, "alice", "app").expect("one is left");
            assert_eq!(found.rate as i32, rate);
            let scope = (found.scope.user.as_deref(), found.scope.client_id.as_deref());
            assert_eq!(scope, (user.map(|_| "alice"), client.map(|_| "app")));
            quotas.remove(&entity(user, client));
        }
        assert_eq!(limit(&quotas, KEY, "alice", "app"), None);
    }

    #[test]
    fn quotas_of_other_clients_and_keys_do_not_apply() {
        let quotas: QuotaSet = [
            (entity(Some("bob"), None), OrdMap::unit(KEY, 1.0)),
            (
                entity(Some("alice"), None),
                OrdMap::unit(QuotaKey::ConsumerByteRate, 1.0),
            ),
        ]
        .into_iter()
        .collect();
        assert_eq!(limit(&quotas, KEY, "alice", "app"), None);
        let by_address = |ip: QuotaEntityName, rate| {
            let entity = QuotaEntity {
                ip: Some(ip),
                ..QuotaEntity::default()
            };
            (entity, OrdMap::unit(QuotaKey::ConnectionCreationRate, rate))
        };
        let quotas: QuotaSet = [
            by_address(QuotaEntityName::Default, 5.0),
            by_address(QuotaEntityName::Exactly("10.0.0.1".to_owned()), 7.0),
        ]
        .into_iter()
        .collect();
        assert_eq!(connection_rate(&quotas, "10.0.0.1"), Some(7.0));
        assert_eq!(connection_rate(&quotas, "10.0.0.2"), Some(5.0));
    }
}
