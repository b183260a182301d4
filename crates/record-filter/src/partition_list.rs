//! Partitions as a user types them, such as `0, 2-4`.

use std::collections::BTreeSet;

/// Parses a list of partitions and ranges for a topic with `count` partitions. An empty list means all of them.
pub fn parse_partition_list(text: &str, count: usize) -> Result<BTreeSet<i32>, String> {
    let count = i32::try_from(count).unwrap_or(i32::MAX);
    if text.trim().is_empty() {
        return Ok((0..count).collect());
    }
    let mut ranges = Vec::new();
    for item in text.split(',').map(str::trim) {
        let number = |digits: &str| {
            let digits = Some(digits.trim()).filter(|digits| !digits.starts_with(['+', '-']));
            digits
                .and_then(|digits| digits.parse::<i32>().ok())
                .ok_or_else(|| {
                    format!("{item:.40?} is not a partition or a range; write a list such as 0, 2-4")
                })
        };
        let (first, last) = item.split_once('-').unwrap_or((item, item));
        let (first, last) = (number(first)?, number(last)?);
        if first > last {
            return Err(format!("the range {first}-{last} is empty; write {last}-{first}"));
        }
        if last >= count {
            return Err(format!(
                "there is no partition {last}: the partitions are 0 to {}",
                count - 1
            ));
        }
        ranges.push((first, last));
    }
    // Overlapping ranges are walked once.
    ranges.sort_unstable();
    let mut partitions = BTreeSet::new();
    for (first, last) in ranges {
        let first = partitions.last().map_or(first, |&highest| first.max(highest));
        partitions.extend(first..=last);
    }
    Ok(partitions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_taken_whole_or_rejected() {
        let parse = |text| parse_partition_list(text, 6).map(Vec::from_iter);
        assert_eq!(parse(" "), Ok(vec![0, 1, 2, 3, 4, 5]));
        assert_eq!(parse("5, 0,2 - 3,3"), Ok(vec![0, 2, 3, 5]));
        assert_eq!(parse("0-4,1-2"), Ok(vec![0, 1, 2, 3, 4]));
        for text in [
            "1-0",
            "0, 2-1",
            "6",
            "0-2000000000",
            "-1",
            "1,",
            "a",
            "1 2",
            "0--0",
            "99999999999",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
