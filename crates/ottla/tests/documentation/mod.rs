//! The manual, the alert rules and the dashboard agree with the product.

mod generated_pages;
mod links;
mod monitoring;
