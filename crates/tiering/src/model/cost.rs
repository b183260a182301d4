//! Counts the writes of a slow partition over simulated days, at the default upload interval and object sizes.

use std::time::Duration;

use protocol::LeaderEpoch;
use protocol::grpc::v1::RestoreTieredTopic;
use tokio::time::{Instant, sleep_until};

use super::simulate;
use super::site::{Disks, Site, SiteLog, check_store};
use super::world::World;
use crate::archiver::PartitionArchiver;
use crate::context::ObjectSizes;
use crate::housekeeping::StoreCheck;
use crate::ownership::Renewal;
use crate::plan::Urgency;

/// The archiver runs three times per upload interval, so records also expire between two uploads.
const STEP: Duration = Duration::from_secs(300);
const STEPS_PER_DAY: u32 = 288;

/// The writes on the last of `days` days.
async fn daily_writes(config: (&str, &str), days: u32) -> usize {
    let world = World::new(0);
    let mut disks = Disks::formatted(&world);
    world.lock().has_faults = false;
    disks.create_topic(
        &[config, ("local.retention.bytes", "0")],
        &RestoreTieredTopic::default(),
    );
    let resource = metadata::ConfigResource::ClusterDefault;
    disks.commit(&[metadata::records::config_record(
        &resource,
        "ottla.tier.delete.delay.ms",
        None,
    )]);
    disks.is_leading = true;
    let mut archiver = PartitionArchiver::new(disks.tp(0));
    let site = Site::idle(&world, disks, ObjectSizes::default());
    check_store(&site.tier, &mut StoreCheck::default()).await;
    for _ in 0..4 {
        Renewal::default().run(&site.tier).await.unwrap();
    }
    let (log, began) = (SiteLog(site.disks.clone(), 0), Instant::now());
    for step in 0..days * STEPS_PER_DAY {
        sleep_until(began + STEP * step).await;
        if step % STEPS_PER_DAY == 0 {
            world.lock().writes = 0;
        }
        if step % 3 == 0 {
            site.disks.lock().replicas[0]
                .records
                .append(None, &[1], world.now(), LeaderEpoch(0));
        }
        let urgency = Urgency {
            flush: step % 3 == 2,
            low_space: false,
        };
        while archiver.run(&site.tier, &log, urgency).await.unwrap() {}
    }
    world.lock().writes
}

#[test]
fn a_slow_partition_makes_at_most_200_writes_a_day() {
    // The second retention keeps more segments than a manifest lists, as the default of seven days does.
    for (config, days) in [
        (("retention.ms", "86400000"), 3),
        (("retention.ms", "259200000"), 5),
        (("cleanup.policy", "compact"), 2),
    ] {
        let writes = simulate(daily_writes(config, days));
        println!("{config:?}: {writes} writes a day");
        assert!((192..=200).contains(&writes));
    }
}
