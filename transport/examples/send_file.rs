//! Sends a file to another node in chunks, and continues after the receiver restarts.

use quorate_transport::bulk::{Bulk, BulkConfig, BulkEvent, Manifest, TransferId};
use quorate_transport::{Bytes, Instant, NodeId};

const SENDER: NodeId = NodeId(1);
const RECEIVER: NodeId = NodeId(2);
/// Names this data for good. Other data needs another id, also after a restart.
const FILE: TransferId = TransferId(42);

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let file = Bytes::from_iter((0..100_500_u32).map(|at| (at / 1_000) as u8));
    let mut copy = vec![0; file.len()];
    let durable = transfer(&file, &mut copy, 0, 50_000)?;
    println!("the receiver restarts with {durable} bytes");
    transfer(&file, &mut copy, durable, 100_500)?;
    assert_eq!(copy, file);
    Ok(())
}

/// Continues after the first `durable` bytes, until there are at least `enough`. Returns how many
/// there are.
fn transfer(
    file: &Bytes,
    copy: &mut [u8],
    mut durable: u64,
    enough: u64,
) -> Result<u64, Box<dyn std::error::Error>> {
    let config = BulkConfig {
        chunk_bytes: 1_000,
        ..BulkConfig::default()
    };
    // These seeds only spread retries, so they may repeat after a restart.
    let mut sender = Bulk::new(config.clone(), SENDER.0)?;
    let mut receiver = Bulk::new(config, RECEIVER.0)?;
    let now = Instant::ORIGIN; // a real driver reads the clock, and calls `handle_timeout`

    let length = file.len() as u64;
    sender.offer(
        RECEIVER,
        Manifest {
            id: FILE,
            length,
            tag: 0,
        },
        now,
    )?;
    while durable < enough {
        // Usually, a transport carries these messages.
        while let Some(transmit) = sender.poll_transmit() {
            receiver.handle_message(SENDER, transmit.message, now);
        }
        while let Some(transmit) = receiver.poll_transmit() {
            sender.handle_message(RECEIVER, transmit.message, now);
        }
        while let Some(event) = sender.poll_event().or_else(|| receiver.poll_event()) {
            match event {
                BulkEvent::Offered { from, manifest } => {
                    receiver.accept(from, manifest.id, durable, now)?;
                }
                BulkEvent::Wanted {
                    to,
                    id,
                    offset,
                    length,
                } => {
                    let start = offset as usize;
                    let chunk = file.slice(start..start + length as usize);
                    sender.supply(to, id, offset, chunk)?;
                }
                other => println!("{other:?}"),
            }
        }
        while let Some(write) = receiver.poll_write() {
            let start = write.what.offset as usize;
            copy[start..start + write.what.bytes.len()].copy_from_slice(&write.what.bytes);
            receiver.handle_written(write.receipt, now);
        }
        durable = receiver.received(SENDER, FILE).unwrap_or(durable);
    }
    Ok(durable)
}
