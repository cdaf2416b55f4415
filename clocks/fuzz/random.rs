//! Runs fuzz targets on random bytes, for the tests of each crate.

use quorate_clocks::SplitMix64;
use quorate_test_kit::scaled;

type Target = fn(&[u8]);

pub(crate) fn run(targets: &[(&str, Target)]) {
    let mut random = SplitMix64::new(1);
    for (name, run) in targets {
        println!("{name}");
        for _ in 0..scaled(3_000) {
            let words = random.next_u64() % 32;
            let bytes: Vec<u8> = (0..words)
                .flat_map(|_| random.next_u64().to_le_bytes())
                .collect();
            run(&bytes);
        }
    }
}
