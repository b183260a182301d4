//! The controller's decisions, one after another on an image, without a controller.

mod access;
mod alter_partitions;
mod balancer;
mod brokers;
mod cluster;
mod configs;
mod directories;
mod full_disks;
mod guard_rails;
mod healing;
mod histories;
mod lockout;
mod lost_and_found;
mod placement;
mod reassignments;
mod recovered;
mod topics;
