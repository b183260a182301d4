//! The integration tests. They are modules of one binary, because each further binary adds to the build time.

mod contention;
mod directories;
mod full_disks;
mod network;
mod one_broker;
mod overload;
mod reassignment;
mod replaced_disks;
mod strays;
mod streams;
mod support;
mod transactions;
mod two_brokers;
