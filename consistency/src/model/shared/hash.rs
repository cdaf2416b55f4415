//! Constants for hashes that are combined from parts.

/// The factor for each position of a sequence. It is odd, so that it has an inverse modulo 2^64.
pub(super) const BASE: u64 = 0xD6E8_FEB8_6659_FD93;

/// The inverse of [`BASE`] modulo 2^64.
pub(super) const INVERSE: u64 = inverse(BASE);

/// Uses Newton's method. Each round doubles the number of correct bits, and an odd number starts
/// with 3.
const fn inverse(of: u64) -> u64 {
    let mut inverse = of;
    let mut round = 0;
    while round < 5 {
        inverse = inverse.wrapping_mul(2_u64.wrapping_sub(of.wrapping_mul(inverse)));
        round += 1;
    }
    inverse
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn to_multiply_and_to_divide_is_to_do_nothing() {
        assert_eq!(BASE.wrapping_mul(INVERSE), 1);
    }
}
