//! The syntax of `kafka-configs --add-config`.

use anyhow::{Context, ensure};

/// Parses `key=value,key=[value,with,commas]`. Errors never quote a value, because it may be a password.
pub(super) fn parse_config_list(text: &str) -> anyhow::Result<Vec<(String, String)>> {
    let mut entries = Vec::new();
    let mut rest = text.trim();
    while !rest.is_empty() {
        let position = entries.len() + 1;
        let entry = rest
            .split_once('=')
            .filter(|(key, _)| !key.is_empty() && !key.contains(','));
        let (key, tail) = entry.with_context(|| {
            format!("entry {position} is not key=value; put a value with commas in square brackets")
        })?;
        let (value, tail) = match tail.trim_start().strip_prefix('[') {
            Some(inner) => {
                // The value ends at the first bracket that also ends the entry.
                let mut ends = inner
                    .match_indices(']')
                    .map(|(at, _)| (&inner[..at], inner[at + 1..].trim_start()));
                let end = ends.find(|(_, tail)| tail.is_empty() || tail.starts_with(','));
                let (value, tail) =
                    end.with_context(|| format!("entry {position} has no closing bracket"))?;
                (value, tail.strip_prefix(',').unwrap_or(tail))
            }
            None => tail.split_once(',').unwrap_or((tail, "")),
        };
        entries.push((key.trim().to_owned(), value.trim().to_owned()));
        rest = tail.trim_start();
    }
    ensure!(
        !entries.is_empty(),
        "the list of configurations is empty; expected key=value"
    );
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brackets_protect_commas_and_equals_signs() {
        let entries =
            parse_config_list("a=1, b=[x,y] ,SCRAM-SHA-256=[iterations=8192,password=p]w],c=").unwrap();
        let entries: Vec<_> = entries
            .iter()
            .map(|(key, value)| (key.as_str(), value.as_str()))
            .collect();
        assert_eq!(
            entries,
            [
                ("a", "1"),
                ("b", "x,y"),
                ("SCRAM-SHA-256", "iterations=8192,password=p]w"),
                ("c", "")
            ]
        );
    }

    #[test]
    fn malformed_lists_are_rejected_without_quoting_them() {
        for text in ["", "secret", "=secret", "a=x,secret,b=1", "a=[secret"] {
            let error = parse_config_list(text).unwrap_err().to_string();
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
