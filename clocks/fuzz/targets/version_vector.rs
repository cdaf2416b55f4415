//! Decodes two instances of [`VersionVector`], and compares them.

use quorate_clocks::VersionVector;
use quorate_clocks_fuzz::{halves, read, related};

pub fn run(bytes: &[u8]) {
    let (first, second) = halves(bytes);
    let read = |bytes| {
        read(bytes, VersionVector::from_bytes, |value: &VersionVector| {
            value.to_bytes()
        })
    };
    if let (Some(mut a), Some(b)) = (read(first), read(second)) {
        related(&a);
        assert_eq!(a.relation(&b), b.relation(&a).reverse());
        let common = a.meet(&b);
        let before = a.clone();
        a.merge(&b);
        assert!(a.includes(&b) && a.includes(&before));
        assert!(b.includes(&common) && before.includes(&common));
        assert_eq!(a.meet(&b), b);
    }
}
