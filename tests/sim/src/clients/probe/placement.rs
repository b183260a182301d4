//! Where a broker's metadata puts the replicas of all topics, and the changes of that for which only a fault is a reason.

use std::collections::BTreeMap;

use kafka_protocol::messages::{BrokerId, MetadataRequest};

use super::{Probe, TOPIC};

#[derive(Clone, Debug, Default)]
pub(crate) struct Placement {
    /// The brokers that are not fenced.
    pub(crate) brokers: Vec<i32>,
    /// The partitions by topic and index.
    pub(crate) partitions: BTreeMap<(String, i32), Replicas>,
}

#[derive(Clone, Debug)]
pub(crate) struct Replicas {
    pub(crate) leader: i32,
    /// The first one is the preferred leader. During a reassignment, it lists both the old and the new ones.
    pub(crate) assigned: Vec<i32>,
    pub(crate) isr: Vec<i32>,
}

impl Probe {
    /// Takes note of where the cluster has moved the topic's replicas.
    pub(crate) fn follow(&mut self, placement: &Placement) {
        let replicas = placement.of_topic(TOPIC).next().expect("the topic exists");
        self.replicas.clone_from(&replicas.assigned);
    }

    /// Reads a broker's metadata once.
    pub(crate) async fn placement(&mut self, broker: i32) -> Option<Placement> {
        let request = MetadataRequest::default().with_topics(None);
        let metadata = self.client.call(broker, 12, &request).await.ok()?;
        let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect();
        let mut partitions = BTreeMap::new();
        for topic in &metadata.topics {
            for partition in &topic.partitions {
                let replicas = Replicas {
                    leader: partition.leader_id.0,
                    assigned: ids(&partition.replica_nodes),
                    isr: ids(&partition.isr_nodes),
                };
                let name = topic.name.as_ref()?.to_string();
                partitions.insert((name, partition.partition_index), replicas);
            }
        }
        Some(Placement {
            brokers: metadata.brokers.iter().map(|it| it.node_id.0).collect(),
            partitions,
        })
    }
}

impl Placement {
    pub(crate) fn of_topic(&self, topic: &str) -> impl Iterator<Item = &Replicas> {
        let partitions = self.partitions.iter();
        partitions.filter_map(move |((name, _), replicas)| (name == topic).then_some(replicas))
    }

    /// Whether every replica of every partition is in sync.
    pub(crate) fn is_in_sync(&self) -> bool {
        self.partitions
            .values()
            .all(|it| it.isr.len() == it.assigned.len())
    }

    /// The check and the description of a change up to `later` that treats a broker other than `faulty` as broken.
    pub(crate) fn blames_healthy_broker(&self, later: &Self, faulty: Option<i32>) -> Option<(&str, String)> {
        let is_healthy = |broker: i32| broker >= 0 && Some(broker) != faulty;
        let is_fenced = |broker: &&i32| is_healthy(**broker) && !later.brokers.contains(broker);
        if let Some(broker) = self.brokers.iter().find(is_fenced) {
            return Some(("healthy-broker-fenced", format!("broker {broker} is fenced")));
        }
        self.partitions.iter().find_map(|(key, old)| {
            let new = later.partitions.get(key)?;
            let stays = |broker: i32| is_healthy(broker) && new.assigned.contains(&broker);
            // Between two observations, one move can remove a replica and the next add it again, in another place.
            let place =
                |replicas: &Replicas, id: &i32| replicas.assigned.iter().position(|other| other == id);
            let may_be_added_again =
                |id: &i32| new.assigned.len() >= old.assigned.len() && place(old, id) != place(new, id);
            let has_left = |id: &i32| stays(*id) && !new.isr.contains(id) && !may_be_added_again(id);
            let check = if old.isr.iter().any(has_left) {
                "healthy-replica-leaves-isr"
            } else if stays(old.leader) && ![old.leader, new.assigned[0]].contains(&new.leader) {
                "healthy-leader-replaced"
            } else {
                return None;
            };
            Some((check, format!("{}-{} had {old:?}, and has {new:?}", key.0, key.1)))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn placement(brokers: &[i32], leader: i32, assigned: &[i32], isr: &[i32]) -> Placement {
        let replicas = Replicas {
            leader,
            assigned: assigned.to_vec(),
            isr: isr.to_vec(),
        };
        Placement {
            brokers: brokers.to_vec(),
            partitions: [(("topic".to_owned(), 0), replicas)].into(),
        }
    }

    #[test]
    fn only_faults_reassignments_and_preferred_elections_explain_a_change() {
        let all = &[1, 2, 3];
        let before = placement(all, 2, all, all);
        let check = |later, faulty| before.blames_healthy_broker(&later, faulty).map(|it| it.0);
        let without_second = || placement(&[1, 3], 3, all, &[1, 3]);
        assert_eq!(check(without_second(), Some(2)), None);
        assert_eq!(check(without_second(), Some(3)), Some("healthy-broker-fenced"));
        assert_eq!(check(placement(all, 1, all, all), None), None);
        assert_eq!(check(placement(all, 3, &[1, 3], &[1, 3]), None), None);
        assert_eq!(check(placement(all, 2, &[1, 2, 4, 3], &[1, 2]), None), None);
        assert_eq!(
            check(placement(all, 2, &[2, 3], &[2]), None),
            Some("healthy-replica-leaves-isr")
        );
        assert_eq!(
            check(placement(all, 3, all, all), None),
            Some("healthy-leader-replaced")
        );
        assert_eq!(
            check(placement(all, 2, all, &[1, 2]), None),
            Some("healthy-replica-leaves-isr")
        );
    }
}
