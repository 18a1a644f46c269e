//! Converts decimal numbers to integers. No float is involved.

/// A number without its fraction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct WholePart {
    /// Saturates, far outside of 64 bits.
    pub(super) whole: i128,
    /// True if the fraction was zero.
    pub(super) is_exact: bool,
}

/// Returns a number such as `-1.5e3`, times ten to the power of `scale`. Returns `None` for any other text.
pub(super) fn scaled(text: &str, scale: u32) -> Option<WholePart> {
    if let Ok(whole) = text.parse::<i64>() {
        let whole = i128::from(whole);
        let whole = if scale == 0 { whole } else { whole.saturating_mul(power_of_ten(scale.into())) };
        return Some(WholePart { whole, is_exact: true });
    }
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let unsigned = mantissa.strip_prefix('-').unwrap_or(mantissa);
    let (before, behind) = unsigned.split_once('.').unwrap_or((unsigned, "0"));
    let parts = [before, behind, exponent.strip_prefix(['+', '-']).unwrap_or(exponent)];
    if !parts.iter().all(|part| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit())) {
        return None;
    }
    let exponent = exponent.parse().unwrap_or(if exponent.starts_with('-') { i32::MIN } else { i32::MAX });
    // Digits that are still before the point.
    let mut left = before.len() as i64 + i64::from(exponent) + i64::from(scale);
    let (mut whole, mut is_exact) = (0_i128, true);
    for digit in before.bytes().chain(behind.bytes()).map(|byte| i128::from(byte - b'0')) {
        match left > 0 {
            true => whole = whole.saturating_mul(10).saturating_add(digit),
            false => is_exact &= digit == 0,
        }
        left -= 1;
    }
    let whole = whole.saturating_mul(power_of_ten(left));
    Some(WholePart { whole: if mantissa.starts_with('-') { -whole } else { whole }, is_exact })
}

fn power_of_ten(exponent: i64) -> i128 {
    10_i128.pow(exponent.clamp(0, 38) as u32)
}
