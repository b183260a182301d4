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

#[cfg(test)]
mod tests {
    use super::{size, timestamp};

    /// The table in `docs/command-line.md`.
    #[test]
    fn each_documented_form_has_its_meaning() {
        let check = |parse: fn(&str) -> anyhow::Result<i64>, forms: &[(&str, i64)], rejected: &[&str]| {
            for &(text, expected) in forms {
                assert_eq!(parse(text).ok(), Some(expected), "{text}");
            }
            for text in rejected {
                let error = parse(text).expect_err(text).to_string();
                assert!(error.contains(text), "{error}");
            }
        };
        check(
            timestamp::duration,
            &[
                ("250ms", 250),
                ("90s", 90_000),
                ("2h30m", 9_000_000),
                ("1.5h", 5_400_000),
                ("7d", 604_800_000),
                ("2w", 1_209_600_000),
                ("7 days", 604_800_000),
                ("P7D", 604_800_000),
            ],
            &["3M", "3mo", "1 month", "P1M", "1y", "P1Y"],
        );
        check(
            size::parse,
            &[
                ("512KiB", 512 << 10),
                ("10GiB", 10 << 30),
                ("10Gi", 10 << 30),
                ("10GB", 10_000_000_000),
            ],
            &["10G", "1.000MB", "1.000 MB", "1,000MB", "1.5"],
        );
        check(
            timestamp::time,
            &[
                ("2026-12-30", 1_798_588_800_000),
                ("2026-12-30 13:00", 1_798_635_600_000),
                ("2026-12-30T13:00:00+01:00", 1_798_632_000_000),
                ("1798632000000", 1_798_632_000_000),
            ],
            &[
                "01/02/2026",
                "1798632000",
                "1798632000000000",
                "1798632000000000000",
            ],
        );
    }
}
