//! Writes properties files that people will edit, and changes single keys in them.

use std::fmt::Write;

/// One line. Only what Java's syntax requires is escaped, so that addresses stay readable.
pub(super) fn line(key: &str, value: &str) -> String {
    let mut line = format!("{key}=");
    for unit in value.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ b' '..=b'~') if byte != b'\\' => line.push(byte.into()),
            _ => write!(line, "\\u{unit:04x}").expect("a string accepts any text"),
        }
    }
    line + "\n"
}

pub(super) fn lines(settings: &[(&str, String)]) -> String {
    settings.iter().map(|(key, value)| line(key, value)).collect()
}

/// Gives each key its value, and keeps all other lines. The bytes need not be UTF-8.
pub(super) fn with_values(text: &[u8], settings: &[(&str, String)]) -> Vec<u8> {
    let mut missing: Vec<_> = settings.iter().collect();
    let (mut result, mut is_continued, mut is_replaced) = (Vec::new(), false, false);
    for old in text.split_inclusive(|&byte| byte == b'\n') {
        let trimmed = old.trim_ascii();
        if !is_continued {
            let key = trimmed.split(|byte| b"=: \t".contains(byte)).next();
            let setting = settings.iter().find(|(name, _)| key == Some(name.as_bytes()));
            is_replaced = setting.is_some();
            if let Some((key, value)) = setting {
                result.extend(line(key, value).bytes());
                missing.retain(|(name, _)| name != key);
            }
        }
        if !is_replaced {
            result.extend(old);
        }
        let is_comment = !is_continued && matches!(trimmed.first(), Some(b'#' | b'!'));
        is_continued =
            !is_comment && trimmed.iter().rev().take_while(|&&byte| byte == b'\\').count() % 2 == 1;
    }
    for (key, value) in missing {
        if result.last().is_some_and(|&byte| byte != b'\n') {
            result.push(b'\n');
        }
        result.extend(line(key, value).bytes());
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_read_back_as_it_was_written() {
        let path = "/home/jürgen/a b\\c\n";
        let read = java_properties::read(line("key", path).as_bytes()).expect("valid");
        assert_eq!(read["key"], path);
    }

    #[test]
    fn only_the_named_keys_change() {
        for (text, expected) in [
            ("# a=1 \\\na = 1,\\\n  2\nab=3\n", "# a=1 \\\na=new\nab=3\n"),
            ("b=\\\na=1", "b=\\\na=1\na=new\n"),
            ("", "a=new\n"),
        ] {
            let changed = with_values(text.as_bytes(), &[("a", "new".to_owned())]);
            assert_eq!(String::from_utf8_lossy(&changed), expected);
        }
    }
}
