//! A tag as bytes. The kind and the fields of the tagged body follow it.
//!
//! | part | bytes |
//! |---|---|
//! | the disk | 8 |
//! | its standing: 0 member, 1 unnamed, 2 empty, 3 backs | 1 |
//! | the cluster or the backed initial member, and the backed disk | 8, 8: zeros where absent |

use bytes::{BufMut, BytesMut};
use quorate_clocks::NodeId;
use quorate_clocks::codec::Reader;
use quorate_transport::WireError;

use super::fields::invalid;
use crate::{Standing, Tag};

pub(super) const TAG_BYTES: usize = 25;

pub(super) fn put_tag(tag: Tag, out: &mut BytesMut) {
    let (kind, first, second) = match tag.standing {
        Standing::Member(cluster) => (0, cluster, 0),
        Standing::Unnamed => (1, 0, 0),
        Standing::Empty => (2, 0, 0),
        Standing::Backs(founder, disk) => (3, founder.0, disk),
    };
    out.put_u64_le(tag.disk);
    out.put_u8(kind);
    out.put_u64_le(first);
    out.put_u64_le(second);
}

pub(super) fn take_tag(from: &mut Reader<'_>) -> Result<Tag, WireError> {
    let disk = from.u64()?;
    let standing = match (from.u8()?, from.u64()?, from.u64()?) {
        (0, cluster, 0) => Standing::Member(cluster),
        (1, 0, 0) => Standing::Unnamed,
        (2, 0, 0) => Standing::Empty,
        (3, founder, disk) => Standing::Backs(NodeId(founder), disk),
        other => return Err(invalid(alloc::format!("a tag has the standing {other:?}"))),
    };
    Ok(Tag { disk, standing })
}
