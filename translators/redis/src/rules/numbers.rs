//! Converts hexadecimal numbers, which some releases reject, to decimal.

use bytes::Bytes;

use super::{
    Rewriting, commands,
    rule::{Rule, rule},
};
use crate::{
    releases::{
        Pair, Since,
        since::{never, redis, valkey},
    },
    resp::Command,
};

/// Releases that reject hexadecimal floats. `HEX_RANGES_REFUSED` lists those that reject them as range bounds.
pub const HEX_REFUSED: Since = valkey(9, 1);
pub const HEX_RANGES_REFUSED: Since = redis(8, 0).valkey(9, 1);

/// Creates the rule that converts a command's hexadecimal numbers to decimal. The command's `floats` function identifies which
/// arguments to check.
pub const fn hexadecimal(form: &'static str, refused_from: Since, arguments_min: u64) -> Rule {
    let rule =
        rule("hex-number", form, never()).measured().refused_from(refused_from).arguments(arguments_min);
    rule.when(has_hexadecimal).replaced_by("the same with decimal numbers", to_decimal)
}

fn has_hexadecimal(of: &Command, _: &Pair) -> bool {
    places(of).into_iter().any(|at| of.get(at).is_some_and(|number| decimal(number).is_some()))
}

fn to_decimal(of: &Command, to: &mut Rewriting<'_>) {
    let mut rewritten = of.clone();
    for at in places(of) {
        if let Some(number) = rewritten.get_mut(at)
            && let Some(decimal) = decimal(number)
        {
            *number = decimal;
        }
    }
    to.emit(rewritten);
}

/// Parses argument `at` as a decimal or hexadecimal float.
pub(super) fn float(of: &Command, at: usize) -> Option<f64> {
    let number = of.get(at)?;
    std::str::from_utf8(decimal(number).as_ref().unwrap_or(number)).ok()?.parse().ok()
}

/// Returns the indices of a command's floating-point arguments.
fn places(of: &Command) -> Vec<usize> {
    of.first().and_then(|name| commands::find(name)).map(|spec| (spec.floats)(of)).unwrap_or_default()
}

/// Converts a hexadecimal number such as `0x1F`, `-0x.8` or `(0x1p3` to decimal. Returns `None` if it isn't hexadecimal.
fn decimal(number: &[u8]) -> Option<Bytes> {
    let text = std::str::from_utf8(number).ok()?;
    let (open, text) = text.strip_prefix('(').map_or(("", text), |rest| ("(", rest));
    let (sign, text) = text.strip_prefix('-').map_or(("", text), |rest| ("-", rest));
    let text = text.strip_prefix('+').unwrap_or(text);
    let digits = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X"))?;
    let (digits, exponent) = digits.split_once(['p', 'P']).unwrap_or((digits, "0"));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let digits = whole.bytes().chain(fraction.bytes()).map(|digit| char::from(digit).to_digit(16));
    let value =
        digits.map(|digit| digit.map(f64::from)).try_fold(0.0, |value, digit| Some(value * 16.0 + digit?))?;
    let exponent = exponent.parse::<i32>().ok()? - 4 * i32::try_from(fraction.len()).ok()?;
    Some(format!("{open}{sign}{}", value * f64::from(exponent).exp2()).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_hexadecimal_numbers_have_a_decimal_form() {
        let decimal = |number: &str| {
            decimal(number.as_bytes()).map(|number| String::from_utf8(number.to_vec()).unwrap())
        };
        for (number, expected) in
            [("0x10", "16"), ("-0X1f.8", "-31.5"), ("(0x1p3", "(8"), ("+0x.8p-1", "0.25")]
        {
            assert_eq!(decimal(number).as_deref(), Some(expected), "{number}");
        }
        for number in ["10", "1e5", "inf", "0xinf", "member", "0x1p", "-"] {
            assert_eq!(decimal(number), None, "{number}");
        }
    }
}
