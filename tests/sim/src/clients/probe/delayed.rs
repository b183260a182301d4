//! The requests of a group's members on a topic with a delivery delay.

use protocol::batch::BatchIterator;

use super::{Probe, TOPIC, fetch_request};
use crate::clients::{consumer::Isolation, offsets};

impl Probe {
    /// The offset at which a member starts after a rebalance, if its group has committed nothing.
    pub(crate) async fn latest(&mut self, leader: i32) -> i64 {
        self.list_offset(leader, offsets::LATEST).await
    }

    /// The latest offset that a mirror link gets.
    pub(crate) async fn latest_for_mirror(&mut self, leader: i32) -> i64 {
        let name = std::mem::replace(&mut self.client.name, "ottla-mirror".to_owned());
        let end = self.latest(leader).await;
        self.client.name = name;
        end
    }

    pub(crate) async fn log_start(&mut self, leader: i32) -> i64 {
        self.list_offset(leader, offsets::EARLIEST).await
    }

    async fn list_offset(&mut self, leader: i32, timestamp: i64) -> i64 {
        let isolation = self.client.pick(&[Isolation::Uncommitted, Isolation::Committed]);
        let request = offsets::list_request(TOPIC, 0, -1, timestamp, isolation);
        let response = self
            .insist(leader, 7, &request, |r| r.topics[0].partitions[0].error_code)
            .await;
        response.topics[0].partitions[0].offset
    }

    /// Reads all deliverable records from `position` on, and returns the next position.
    pub(crate) async fn consume(&mut self, broker: i32, mut position: i64) -> i64 {
        loop {
            let request = fetch_request(position);
            let response = self
                .insist(broker, 12, &request, |r| r.responses[0].partitions[0].error_code)
                .await;
            let records = response.responses[0].partitions[0]
                .records
                .clone()
                .unwrap_or_default();
            match BatchIterator::new(records).map_while(Result::ok).last() {
                Some((header, _)) => position = header.next_offset().0,
                None => return position,
            }
        }
    }
}
