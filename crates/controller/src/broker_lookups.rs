//! Keeps the brokers' IP addresses current on every controller. While the name server is slow, a probe uses the last
//! known address, and a refusal at an address that the broker has left would fence it.

use std::sync::Arc;
use std::time::Duration;

use metadata::ClusterImage;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// How often each name is looked up again. A name server may return the old address for a while after a registration.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);

/// Calls `look_up` with the address of each new registration, and with all addresses in turn, until `images` closes.
pub(crate) async fn run(mut images: watch::Receiver<Arc<ClusterImage>>, mut look_up: impl FnMut(&str)) {
    let mut known = ClusterImage::default().brokers;
    let (mut turn, mut refreshed) = (0, Instant::now());
    loop {
        let brokers = images.borrow_and_update().brokers.clone();
        for broker in brokers.values() {
            if known.get(&broker.id).is_none_or(|old| old.epoch != broker.epoch) {
                look_up(&broker.internal_address);
            }
        }
        known = brokers;
        let count = known.len().max(1);
        tokio::select! {
            biased;
            () = sleep_until(refreshed + REFRESH_INTERVAL / count as u32) => {
                (turn, refreshed) = ((turn + 1) % count, Instant::now());
                if let Some(broker) = known.values().nth(turn) {
                    look_up(&broker.internal_address);
                }
            }
            changed = images.changed() => if changed.is_err() { return },
        }
    }
}

#[cfg(test)]
mod tests {
    use metadata::BrokerRegistration;
    use protocol::{BrokerEpoch, BrokerId, IncarnationId};
    use tokio::sync::mpsc;

    use super::*;

    fn image(epoch: BrokerEpoch) -> Arc<ClusterImage> {
        let broker = BrokerRegistration {
            id: BrokerId(1),
            epoch,
            incarnation: IncarnationId::default(),
            endpoints: Vec::new(),
            internal_address: "broker.test:1".to_owned(),
            rack: None,
            log_dirs: Vec::new(),
            fenced: false,
            in_controlled_shutdown: false,
            version: String::new(),
        };
        let mut image = ClusterImage::default();
        image.brokers.insert(broker.id, Arc::new(broker));
        Arc::new(image)
    }

    #[tokio::test(start_paused = true)]
    async fn a_broker_is_looked_up_at_each_registration_and_then_periodically() {
        let images = watch::Sender::new(Arc::new(ClusterImage::default()));
        let (sender, mut lookups) = mpsc::unbounded_channel();
        let started = Instant::now();
        tokio::spawn(run(images.subscribe(), move |_| {
            sender.send(started.elapsed().as_secs()).unwrap();
        }));
        for (epoch, second) in [(1, 0), (2, 0), (2, 30), (2, 60)] {
            images.send_replace(image(BrokerEpoch(epoch)));
            assert_eq!(lookups.recv().await, Some(second));
        }
    }
}
