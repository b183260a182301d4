//! The setting with which a cluster makes its Kafka clients wait, and then sends them to another cluster.

use protocol::grpc::v1::MetadataRecord;

use super::node_keys;
use crate::{ClusterImage, ConfigResource, records};

/// The name of the setting.
pub const TURNED_AWAY_KEY: &str = node_keys::OTTLA_CLIENTS_TURNED_AWAY.name;

/// What the brokers refuse their Kafka clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TurnedAway {
    /// Nothing.
    #[default]
    Nobody,
    /// The start of a transaction. A transaction cannot move to another cluster, so the open ones must end before the clients leave.
    NewTransactions,
    /// Every request, because the clients belong to another cluster.
    Everybody,
    /// Every request, until it is known which cluster will serve the clients. They wait meanwhile.
    UntilPromoted,
}

impl TurnedAway {
    /// The setting's value.
    pub const fn value(self) -> &'static str {
        match self {
            Self::Nobody => "false",
            Self::NewTransactions => "new-transactions",
            Self::Everybody => "true",
            Self::UntilPromoted => "until-promoted",
        }
    }

    /// Reads the setting's value. An empty one turns nobody away.
    pub fn from_value(value: &str) -> Self {
        [Self::NewTransactions, Self::Everybody, Self::UntilPromoted]
            .into_iter()
            .find(|known| known.value().eq_ignore_ascii_case(value.trim()))
            .unwrap_or_default()
    }

    /// Whether brokers serve no Kafka client.
    pub fn affects_all_requests(self) -> bool {
        matches!(self, Self::Everybody | Self::UntilPromoted)
    }

    /// Whether transaction coordinators make new transactions wait. They still do while clients are turned away, because a broker
    /// with older metadata may be serving a producer.
    pub fn holds_new_transactions(self) -> bool {
        self != Self::Nobody
    }
}

impl ClusterImage {
    /// What the brokers refuse their Kafka clients.
    pub fn turned_away(&self) -> TurnedAway {
        self.config(&ConfigResource::ClusterDefault, TURNED_AWAY_KEY)
            .map_or(TurnedAway::Nobody, TurnedAway::from_value)
    }

    /// The link whose source took this cluster's place in a reversal or failback, if there is exactly one.
    pub fn link_to_new_primary(&self) -> Option<&str> {
        let mut links = self
            .mirrors
            .links
            .keys()
            .filter(|link| self.mirrors.has_demoted_topics(link));
        links
            .next()
            .filter(|_| links.next().is_none())
            .map(String::as_str)
    }
}

/// The record that removes the setting, if it is set.
pub fn admit_clients_record(image: &ClusterImage) -> Option<MetadataRecord> {
    let cluster = ConfigResource::ClusterDefault;
    image.config(&cluster, TURNED_AWAY_KEY)?;
    Some(records::config_record(&cluster, TURNED_AWAY_KEY, None))
}

/// The record that sends the clients to another cluster, if they are waiting.
pub fn release_clients_record(image: &ClusterImage) -> Option<MetadataRecord> {
    let value = Some(TurnedAway::Everybody.value());
    (image.turned_away() == TurnedAway::UntilPromoted)
        .then(|| records::config_record(&ConfigResource::ClusterDefault, TURNED_AWAY_KEY, value))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configs::{ConfigScope, validate};

    #[test]
    fn the_value_may_have_any_case_and_spaces() {
        let record = records::config_record(&ConfigResource::ClusterDefault, TURNED_AWAY_KEY, Some(" TRUE "));
        let image = ClusterImage::default().speculate(&[record]).expect("fits");
        assert_eq!(image.turned_away(), TurnedAway::Everybody);
    }

    #[test]
    fn every_state_has_a_valid_value_which_only_the_cluster_can_have() {
        use TurnedAway::{Everybody, NewTransactions, Nobody, UntilPromoted};

        let scopes = [
            ConfigScope::ClusterDefault,
            ConfigScope::Broker,
            ConfigScope::Node,
        ];
        for state in [Nobody, NewTransactions, Everybody, UntilPromoted] {
            assert_eq!(TurnedAway::from_value(state.value()), state);
            let accepted = scopes.map(|scope| validate(scope, TURNED_AWAY_KEY, state.value()).is_ok());
            assert_eq!(accepted, [true, false, false], "{state:?}");
        }
        assert!(validate(ConfigScope::ClusterDefault, TURNED_AWAY_KEY, "yes").is_err());
    }
}
