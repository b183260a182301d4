//! Times, durations and sizes as people write them, such as `2026-12-30 13:00`, `7d` and `10GiB`.
//!
//! **Owns** their conversion from and to Kafka's plain numbers. A conversion is exact, and ambiguous text is an error.
//!
//! **Never** reads a clock or a time zone. A time without a zone is UTC on every machine.

mod quantity;
pub mod setting;
pub mod size;
pub mod stored_time;
pub mod timestamp;
