//! Formats sizes, counts and durations for people, rounded as the web console rounds them.

pub(super) fn bytes(bytes: u64) -> String {
    const UNITS: [&str; 6] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
    let (mut value, mut unit) = (bytes as f64, 0);
    while value >= 1023.5 && unit < UNITS.len() - 1 {
        value /= 1024.0;
        unit += 1;
    }
    let decimals = usize::from(unit > 0 && value < 9.95);
    format!("{value:.decimals$} {}", UNITS[unit])
}

pub(super) fn count(count: u64) -> String {
    indicatif::HumanCount(count).to_string()
}

pub(super) fn duration(seconds: f64) -> String {
    match seconds {
        ..100.0 => format!("{seconds:.0} s"),
        ..6_000.0 => format!("{:.0} min", seconds / 60.0),
        ..172_800.0 => format!("{:.0} h", seconds / 3_600.0),
        _ => format!("{:.0} days", seconds / 86_400.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statistics_are_formatted_compactly() {
        assert_eq!(
            [0, 1536, (1 << 20) - 1, 50 << 30].map(bytes),
            ["0 B", "1.5 KiB", "1.0 MiB", "50 GiB"]
        );
        assert_eq!(
            [95.0, 600.0, 7199.0, 259_000.0].map(duration),
            ["95 s", "10 min", "2 h", "3 days"]
        );
    }
}
