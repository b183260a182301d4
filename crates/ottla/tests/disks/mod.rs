//! Full disks and stray replicas, with real processes.

mod full_disk;
mod full_follower;
mod strays;
