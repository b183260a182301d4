//! Converts between a decimal's text and its unscaled value in big-endian two's complement.

use crate::json_schema::numbers;

/// The most digits, and the largest scale. The conversions take quadratic time.
pub(super) const MAX_DIGITS: usize = 1000;

fn negate(bytes: &mut [u8]) {
    let mut carry = true;
    for byte in bytes.iter_mut().rev() {
        (*byte, carry) = (!*byte).overflowing_add(carry.into());
    }
}

/// The shortest encoding of at least `size` bytes. `None` if `text` is no decimal, or would be rounded.
pub(super) fn to_bytes(text: &str, scale: usize, size: usize) -> Option<Vec<u8>> {
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let fraction = fraction.trim_end_matches('0');
    if whole.is_empty()
        || fraction.len() > scale
        || whole.trim_start_matches('0').len() > MAX_DIGITS.checked_sub(scale)?
    {
        return None;
    }
    let digits = format!("{}{fraction:0<scale$}", whole.trim_start_matches('0'));
    let mut bytes = vec![0_u8; digits.len() / 2 + 1];
    for digit in digits.chars() {
        let mut carry = digit.to_digit(10)?;
        for byte in bytes.iter_mut().rev() {
            carry += u32::from(*byte) * 10;
            *byte = carry as u8;
            carry >>= 8;
        }
    }
    if text.starts_with('-') {
        negate(&mut bytes);
    }
    let sign = |byte: u8| if byte < 0x80 { 0 } else { 0xFF };
    let redundant = bytes
        .windows(2)
        .take_while(|pair| pair[0] == sign(pair[1]))
        .count();
    let mut padded = vec![sign(bytes[0]); size.saturating_sub(bytes.len() - redundant)];
    padded.extend(&bytes[redundant..]);
    Some(padded)
}

/// Like [`to_bytes`], for a JSON number, which may have an exponent.
pub(super) fn number_to_bytes(text: &str, scale: usize, size: usize) -> Option<Vec<u8>> {
    let (digits, exponent) = numbers::decimal(text);
    let sign = if text.starts_with('-') { "-" } else { "" };
    to_bytes(
        &format!("{sign}0{digits}"),
        scale.checked_add_signed(exponent as isize)?,
        size,
    )
}

/// The text with `scale` places. `None` if there are no bytes, or too many digits.
pub(crate) fn to_text(bytes: &[u8], scale: usize) -> Option<String> {
    const LIMB: u64 = 1_000_000_000;
    if bytes.len() > MAX_DIGITS / 2 || scale > MAX_DIGITS {
        return None;
    }
    let (is_negative, mut magnitude) = (*bytes.first()? >= 0x80, bytes.to_vec());
    if is_negative {
        negate(&mut magnitude);
    }
    // Nine digits each, the least significant first.
    let mut limbs: Vec<u64> = Vec::new();
    for chunk in magnitude.chunks(3) {
        let mut carry = chunk
            .iter()
            .fold(0, |number, &byte| number << 8 | u64::from(byte));
        for limb in &mut limbs {
            carry += *limb << (8 * chunk.len());
            (*limb, carry) = (carry % LIMB, carry / LIMB);
        }
        limbs.extend((carry > 0).then_some(carry));
    }
    let digits = limbs
        .iter()
        .rev()
        .map(|limb| format!("{limb:09}"))
        .collect::<Vec<_>>()
        .concat();
    let digits = digits.trim_start_matches('0');
    let padded = format!("{digits:0>0$}", scale + 1);
    let (whole, fraction) = padded.split_at(padded.len() - scale);
    let (sign, point) = (
        if is_negative { "-" } else { "" },
        if scale > 0 { "." } else { "" },
    );
    (digits.len() <= MAX_DIGITS).then(|| format!("{sign}{whole}{point}{fraction}"))
}
