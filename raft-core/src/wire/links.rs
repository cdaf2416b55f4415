//! A [`LinkReport`]: a flag, the conditions 4, the number of nodes 4, and 8 for each id.

use alloc::vec::Vec;

use bytes::{BufMut, BytesMut};
use quorate_clocks::NodeId;

use super::fields::take_flag;
use super::{Reader, WireError};
use crate::LinkReport;

pub(super) fn report_len(report: &LinkReport) -> usize {
    9 + 8 * report.unheard.len()
}

pub(super) fn put_report(report: &LinkReport, out: &mut BytesMut) {
    out.put_u8(u8::from(report.is_receiving));
    out.put_u32_le(report.conditions);
    out.put_u32_le(report.unheard.len() as u32);
    for id in &report.unheard {
        out.put_u64_le(id.0);
    }
}

pub(super) fn take_report(from: &mut Reader<'_>) -> Result<LinkReport, WireError> {
    let is_receiving = take_flag(from)?;
    let conditions = from.u32()?;
    // The list grows with the bytes that are there, whatever its number claims.
    let mut unheard = Vec::new();
    for _ in 0..from.u32()? {
        unheard.push(NodeId(from.u64()?));
    }
    Ok(LinkReport {
        is_receiving,
        conditions,
        unheard,
    })
}
