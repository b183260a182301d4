//! A decimal number that is followed by a unit.

/// Parses the quantity at the start of `text`. Returns it in the base unit, and the remaining text. `factor_of` converts a
/// unit's name to the base unit. A remainder below the base unit is dropped, unless nothing would be left.
pub(crate) fn split_quantity(text: &str, factor_of: fn(&str) -> Option<i64>) -> Option<(i64, &str)> {
    let (number, rest) = text.split_at(text.find(|sign: char| !sign.is_ascii_digit() && sign != '.')?);
    let rest = rest.trim_start();
    let (unit, rest) = rest.split_at(rest.bytes().take_while(u8::is_ascii_alphabetic).count());
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    // In many countries, 1.000 is a thousand.
    if fraction.len() == 3 && whole != "0" {
        return None;
    }
    let digits: i128 = format!("{whole}{fraction}").parse().ok()?;
    let scale = 10_i128.checked_pow(fraction.len().try_into().ok()?)?;
    let value = i64::try_from(digits.checked_mul(factor_of(unit)?.into())? / scale).ok()?;
    (value > 0 || digits == 0).then_some((value, rest.trim_start()))
}
