//! Session tokens: each has one encoding, and can be merged.

use quorate_consistency::session::{Token, VectorToken};

pub fn run(bytes: &[u8]) {
    let prefixed = [b"v1.", bytes].concat();
    if let Ok(token) = VectorToken::from_bytes(&prefixed) {
        assert_eq!(token.to_bytes(), prefixed, "a token with two encodings");
        assert_eq!(token.to_string().parse(), Ok(token));
    }
    if let Ok(text) = core::str::from_utf8(bytes)
        && let Ok(token) = text.parse::<Token>()
    {
        assert_eq!(token.to_string(), text, "a token with two texts");
    }
    let (one, other) = bytes.split_at(bytes.len() / 2);
    let Ok(token) = Token::from_bytes(one) else {
        return;
    };
    assert_eq!(token.to_bytes(), one, "a token with two encodings");
    assert_eq!(token.to_string().parse(), Ok(token.clone()));
    let mut small = token.clone();
    let _ = small.fit(one.len() / 2);
    assert_eq!(Token::from_bytes(&small.to_bytes()), Ok(small));
    if let Ok(other) = Token::from_bytes(other) {
        let mut joined = token.clone();
        let mut reversed = other.clone();
        let taken = joined.merge(&other).is_ok();
        assert_eq!(reversed.merge(&token).is_ok(), taken);
        if taken {
            assert_eq!(joined, reversed, "a join with two outcomes");
            let before = joined.clone();
            assert!(joined.merge(&token).is_ok() && joined.merge(&other).is_ok());
            assert_eq!(joined, before, "a join that is not idempotent");
        }
    }
}
