//! The manual, the alert rules and the dashboard agree with the product.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod generated_pages;
mod links;
mod monitoring;
