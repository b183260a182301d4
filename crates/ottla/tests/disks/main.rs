//! Full disks and stray replicas, with real processes.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod full_disk;
mod full_follower;
mod strays;
