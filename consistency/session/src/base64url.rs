//! Base64 with the URL-safe alphabet and without padding (RFC 4648, section 5).

use alloc::string::String;
use alloc::vec::Vec;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

/// The length of the text for `bytes` bytes.
pub(crate) const fn encoded_len(bytes: usize) -> usize {
    bytes / 3 * 4 + (bytes % 3 * 4).div_ceil(3)
}

pub fn encode(bytes: &[u8], out: &mut String) {
    out.reserve(encoded_len(bytes.len()));
    URL_SAFE_NO_PAD.encode_string(bytes, out);
}

/// Decodes a text. Fails with the position of the first character that [`encode`] would not write.
pub fn decode(text: &str) -> Result<Vec<u8>, usize> {
    URL_SAFE_NO_PAD.decode(text).map_err(|_| {
        // If all characters are in the alphabet, the last one has bits that belong to no byte.
        let is_foreign = |it: char| !it.is_ascii_alphanumeric() && it != '-' && it != '_';
        text.find(is_foreign).unwrap_or(text.len() - 1)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn test_vectors_of_rfc_4648_section_10() {
        for (bytes, text) in [
            (&b""[..], ""),
            (b"f", "Zg"),
            (b"fo", "Zm8"),
            (b"foo", "Zm9v"),
            (b"foob", "Zm9vYg"),
            (b"fooba", "Zm9vYmE"),
            (b"foobar", "Zm9vYmFy"),
            (&[0xFB, 0xFF], "-_8"),
        ] {
            let mut out = String::new();
            encode(bytes, &mut out);
            assert_eq!(out, text);
            assert_eq!(out.len(), encoded_len(bytes.len()));
            assert_eq!(decode(text).as_deref(), Ok(bytes));
        }
    }

    #[test]
    fn errors_have_the_position_of_the_wrong_character() {
        assert_eq!(decode("Zg=="), Err(2));
        assert_eq!(decode("Zh"), Err(1));
        assert_eq!(decode("Zm9vA"), Err(4));
        assert_eq!(decode("Zm+v"), Err(2));
        assert_eq!(decode("Z m9="), Err(1));
        assert_eq!(decode("Zm9v\n"), Err(4));
    }

    proptest! {
        #[test]
        fn each_byte_string_has_one_text(
            bytes in prop::collection::vec(any::<u8>(), 0..40),
            text in "[A-Za-z0-9_-]{0,12}",
        ) {
            let mut encoded = String::new();
            encode(&bytes, &mut encoded);
            prop_assert_eq!(decode(&encoded), Ok(bytes));
            if let Ok(bytes) = decode(&text) {
                let mut again = String::new();
                encode(&bytes, &mut again);
                prop_assert_eq!(again, text);
            }
        }
    }
}
