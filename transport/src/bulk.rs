//! Transfers of data that does not fit into a message or into memory, such as snapshots, files and
//! backups.
//!
//! A transfer must survive broken connections, restarts and slow disks without starting again. And
//! a faulty sender must not fill the receiver's disk or memory.
//!
//! Both sides run a [`Bulk`], which is a [`Machine`](crate::Machine):
//!
//! 1. The sender [offers](Bulk::offer) a transfer. The receiver's application
//!    [accepts](Bulk::accept) it, and says how many bytes it already has.
//! 2. The sender's application [supplies](Bulk::supply) chunk after chunk, when
//!    [`BulkEvent::Wanted`] asks for one. So the sender never holds all the data. If a chunk is
//!    lost, it is requested again.
//! 3. The receiver writes each chunk to its disk ([`BulkWrite`]) and acknowledges it when it is
//!    durable. A window limits the chunks that are not durable yet. So a slow disk slows the sender
//!    down, and memory stays bounded.
//!
//! After a broken connection, the sender continues by itself. After a restart of either side, the
//! applications offer and accept again, and the transfer continues after the last durable chunk.
//! For that, the receiver saves the sender's id, the [`Manifest`] and [`Bulk::received`] beside the
//! data. The length of its file is not enough, because chunks are written out of order.
//!
//! Invalid offsets, lengths and checksums are [counted](BulkCounts) and dropped. A chunk is sent
//! again only if the receiver reports that it is missing, never because the receiver is slow.
//!
//! ```
//! # // Inside a function, the file's `//!` is no crate attribute, so rustdoc compiles this together with the other examples.
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
#![doc = include_str!("../examples/send_file.rs")]
//! # main()
//! # }
//! ```

mod config;
mod error;
mod event;
mod incoming;
mod machine;
mod message;
mod outgoing;

pub use config::{BulkConfig, BulkConfigError, CHUNK_LIMIT_BYTES, WINDOW_LIMIT_CHUNKS};
pub use error::{AcceptError, OfferError, SupplyError};
pub use event::{BulkCounts, BulkEvent, BulkWrite, SendFailure};
pub use machine::Bulk;
pub use message::{BulkMessage, Manifest, TransferId};
