//! Tells the default of `App::apply` whether the compiler builds unused methods, as it does for
//! some coverage tools.

#[allow(
    clippy::disallowed_methods,
    reason = "Cargo passes its flags in a variable"
)]
fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-check-cfg=cfg(links_dead_code)");
    let flags = std::env::var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default();
    if flags.replace('_', "-").contains("link-dead-code") {
        println!("cargo::rustc-cfg=links_dead_code");
    }
}
