//! The layer for `Idempotency-Key` behind tonic and HTTP/2.

mod calls;
mod peers;
mod resets;
#[allow(dead_code, reason = "the docs of the layer show this file")]
#[path = "../../docs/tonic_method.rs"]
mod tonic_method;
#[path = "../../tests/layer/work.rs"]
mod work;
#[allow(dead_code, reason = "the tests of the layer use the rest")]
#[path = "../../tests/layer/world.rs"]
mod world;
