//! Opening a log: reads and checks all files, and changes them only if there is no damage.

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;

use quorate_raft_core::{DiskRecord, Entries, HardState, Index, Position, Snapshot};

use crate::disk::LockedDirectory;
use crate::end::{self, End, EndFile};
use crate::files::OpenFile;
use crate::format::{
    BadSegment, SEGMENT_HEADER_BYTES, SEGMENT_PREFIX, SegmentHeader, UNFINISHED_SUFFIX, VERSION,
    is_spare, segment_name, segment_number,
};
use crate::index::{LogIndex, SPAN_BYTES};
use crate::kept::Kept;
use crate::owner::{self, Owner};
use crate::record::Record;
use crate::replay::Replay;
use crate::scan::{Found, Scanner};
use crate::segment::{Active, Opening, Segment, begin};
use crate::small_file::{BadFile, SmallFile};
use crate::snapshot::{self, BadSnapshot, Origin};
use crate::spares::MAX_SPARES;
use crate::{LogOptions, OpenError, aside, directories, discard, own_disk};

#[derive(Debug)]
pub(crate) struct Recovery {
    pub(crate) owner: Option<Owner>,
    pub(crate) disk_record: Option<DiskRecord>,
    pub(crate) hard_state: HardState,
    pub(crate) index: LogIndex,
    /// The newest entries, for the memory of the Raft core.
    pub(crate) tail: Entries,
    /// The sequence number of the next record.
    pub(crate) sequence: u64,
    pub(crate) segments: VecDeque<Segment>,
    pub(crate) active: Active,
    pub(crate) end: EndFile,
    /// Whether the last segment says that there is a file `end`.
    pub(crate) has_end: bool,
    pub(crate) spares: Vec<String>,
    pub(crate) kept: Kept,
    pub(crate) snapshot: Option<Snapshot>,
    pub(crate) snapshots: Vec<Position>,
    pub(crate) torn_bytes: u64,
    pub(crate) damaged_snapshots: Vec<PathBuf>,
}

/// Gets the entries of each intact record, in order, with the number of its segment and the offset
/// of its end.
pub(crate) type Visitor<'a> = &'a mut dyn FnMut(&Entries, u64, u64);

/// Rebuilds the state of a log from its directory.
///
/// After a crash, the result contains every write whose sync succeeded, and maybe later ones. The
/// member cannot tell them apart and will acknowledge them all, so all are durable when this
/// returns.
pub(crate) fn recover(
    disk: &LockedDirectory,
    options: &LogOptions,
    visit: Visitor<'_>,
) -> Result<Recovery, OpenError> {
    let reader = Reader { disk };
    let span_bytes = options.scaled(SPAN_BYTES);
    let names = discard::names(disk).map_err(reader.failed("list the directory", ""))?;
    // Phase 1 only reads. If it finds damage, the files stay as they are, for the operator.
    if names.iter().any(|name| name == aside::UNFINISHED) {
        let what = "a part of a damaged log was moved there";
        return Err(reader.corrupt(aside::UNFINISHED, 0, what, Index::ZERO));
    }
    let headers = reader.segment_headers(&names)?;
    let mut replay = Replay::new(options.tail_bytes, span_bytes);
    let mut segments = VecDeque::new();
    let mut last = None;
    for (at, header) in headers.iter().enumerate() {
        // The next header says where this segment ends. Only the end of the last segment is
        // unknown.
        let until = headers.get(at + 1).map(|next| next.first_sequence);
        let replayed = reader.replay_segment(*header, until, &mut replay, visit)?;
        segments.push_back(replayed.segment);
        last = Some(replayed);
    }
    let Some(last) = last else {
        return reader.begin(&names, options, span_bytes);
    };
    // The segments decide which snapshot counts, so they are replayed first.
    let snapshots = reader.snapshots(&names, &replay.index, last.segment)?;
    let intact = replay.index.last().index;
    let owner = reader.small_file(&names, owner::FILE, Owner::read, intact)?;
    let disk_record = reader.small_file(&names, own_disk::FILE, own_disk::read, intact)?;
    reader.check_end(&names, &headers, &replay, last.segment)?;
    // Phase 2 repairs the end of the log, and removes leftovers. Each step can be repeated, so a
    // crash during this phase is harmless.
    let file = last.file;
    let room = last.room;
    let end = last.segment.end;
    let name = segment_name(last.segment.number);
    debug_assert!(last.batch_at < end && end <= room);
    rewrite(&*file, last.batch_at, end)
        .and_then(|()| erase(&*file, end, room))
        .and_then(|()| file.sync())
        .map_err(reader.failed("rewrite the end of", &name))?;
    let mut spares: Vec<_> = names.iter().filter(|name| is_spare(name)).collect();
    let free = disk.files.free_bytes(&disk.path(""));
    let is_full = free.is_ok_and(|bytes| bytes < options.scaled(ROOM_TO_START));
    let excess = spares.split_off(if is_full {
        0
    } else {
        spares.len().min(MAX_SPARES)
    });
    let unfinished = names.iter().filter(|name| is_unfinished(name));
    let obsolete = snapshots.obsolete.iter().map(|&old| snapshot::name(old));
    let removed: Vec<String> = excess
        .into_iter()
        .chain(unfinished)
        .cloned()
        .chain(obsolete)
        .collect();
    let sync_names = || {
        disk.sync_names()
            .map_err(reader.failed("sync the directory", ""))
    };
    // A killed process may have left names that are not durable. The newest snapshot must have its
    // name before an older one is removed.
    sync_names()?;
    for name in &removed {
        disk.remove(name).map_err(reader.failed("remove", name))?;
    }
    if !removed.is_empty() {
        // A removed snapshot must not come back when the log has grown to its position.
        sync_names()?;
    }
    Ok(Recovery {
        end: reader.save_end(End {
            sequence: replay.sequence,
            last: replay.index.last(),
            term: replay.hard_state.term,
        })?,
        has_end: headers.last().is_some_and(|header| header.has_end),
        owner,
        disk_record,
        hard_state: replay.hard_state,
        index: replay.index,
        tail: replay.tail.into_entries(),
        sequence: replay.sequence,
        segments,
        active: Active {
            file,
            path: disk.path(&name),
            room,
        },
        spares: spares.into_iter().cloned().collect(),
        kept: Kept::find(disk, &names),
        snapshot: snapshots.newest,
        snapshots: snapshots.kept,
        torn_bytes: last.torn,
        damaged_snapshots: snapshots.damaged,
    })
}

/// Whether a crash left this file of the log unfinished.
pub(crate) fn is_unfinished(name: &str) -> bool {
    let prefixes = [
        SEGMENT_PREFIX,
        snapshot::PREFIX,
        owner::FILE.name,
        own_disk::FILE.name,
        end::FILE.name,
    ];
    name.ends_with(UNFINISHED_SUFFIX) && prefixes.iter().any(|prefix| name.starts_with(prefix))
}

const PIECE_BYTES: usize = 64 << 10;

/// With less free space, spare files give way to the small files that each start writes.
const ROOM_TO_START: u64 = 1 << 20;

/// Writes the last batch again.
///
/// If it was never synced, or its sync failed, it may exist only in the operating system's cache,
/// marked as written (Rebello and others, ATC 2020). The member will rely on the batch, and only a
/// new write lets a sync save it.
fn rewrite(file: &dyn OpenFile, from: u64, to: u64) -> io::Result<()> {
    let mut piece = vec![0; PIECE_BYTES];
    in_pieces(from, to, |at, count| {
        let piece = piece.get_mut(..count).unwrap_or_default();
        file.read_exact_at(piece, at)?;
        file.write_all_at(piece, at)
    })
}

/// Overwrites a torn end with zeros, so that it is never read as a record later.
///
/// Writes zeros over zeros, too: an earlier attempt may have reached only the operating system's
/// cache.
fn erase(file: &dyn OpenFile, from: u64, to: u64) -> io::Result<()> {
    let zeros = vec![0; PIECE_BYTES];
    in_pieces(from, to, |at, count| {
        file.write_all_at(zeros.get(..count).unwrap_or_default(), at)
    })
}

fn in_pieces(
    mut from: u64,
    to: u64,
    mut each: impl FnMut(u64, usize) -> io::Result<()>,
) -> io::Result<()> {
    while from < to {
        // Only a write of a whole sector replaces an unreadable one.
        let count = (to - from).min(PIECE_BYTES as u64 - from % PIECE_BYTES as u64) as usize;
        each(from, count)?;
        from += count as u64;
    }
    Ok(())
}

/// A segment whose records have been replayed.
struct Replayed {
    segment: Segment,
    file: Box<dyn OpenFile>,
    /// Offset of the last batch.
    batch_at: u64,
    /// Bytes of torn records.
    torn: u64,
    /// The length of the file.
    room: u64,
}

#[derive(Default)]
struct Snapshots {
    newest: Option<Snapshot>,
    kept: Vec<Position>,
    obsolete: Vec<Position>,
    damaged: Vec<PathBuf>,
}

struct Reader<'a> {
    disk: &'a LockedDirectory,
}

impl Reader<'_> {
    fn failed(&self, doing: &'static str, name: &str) -> impl Fn(io::Error) -> OpenError + use<> {
        let path = self.disk.path(name);
        move |source| directories::failed(doing, &path)(source)
    }

    fn unknown_version(&self, name: &str, version: u32, newest: u32) -> OpenError {
        OpenError::UnknownVersion {
            path: self.disk.path(name),
            version,
            newest,
        }
    }

    fn corrupt(
        &self,
        name: &str,
        offset: u64,
        what: impl Into<String>,
        intact: Index,
    ) -> OpenError {
        OpenError::Corrupt {
            path: self.disk.path(name),
            offset,
            what: what.into(),
            intact,
        }
    }

    /// Creates a log in a directory without segments.
    fn begin(
        &self,
        names: &[String],
        options: &LogOptions,
        span_bytes: u64,
    ) -> Result<Recovery, OpenError> {
        let name = segment_name(1);
        // The first segment is durable before any of these files is written.
        let end = self.small_file(names, end::FILE, End::read, Index::ZERO)?;
        let is_used = end.is_some_and(|end| end != End::default());
        let rest = names.iter().find(|name| {
            is_used && *name == end::FILE.name
                || is_spare(name)
                || snapshot::position(name).is_some()
                || *name == owner::FILE.name
        });
        if let Some(rest) = rest {
            let what = format!("the directory has the file {rest}, but no segments");
            return Err(self.corrupt(&name, 0, what, Index::ZERO));
        }
        if options.must_exist {
            let path = self.disk.path("");
            return Err(OpenError::Missing { path });
        }
        for name in names.iter().filter(|name| is_unfinished(name)) {
            self.disk
                .remove(name)
                .map_err(self.failed("remove", name))?;
        }
        let opening = Opening {
            number: 1,
            sequence: 1,
            hard_state: HardState::default(),
            last: Position::ZERO,
        };
        let end = self.save_end(End::default())?;
        // A killed process may have left it without a durable name.
        (self.disk.sync_names()).map_err(self.failed("sync the directory", ""))?;
        let (segment, active) =
            begin(self.disk, opening, None).map_err(self.failed("begin", &name))?;
        Ok(Recovery {
            end,
            has_end: true,
            owner: None,
            disk_record: None,
            hard_state: opening.hard_state,
            index: LogIndex::new(opening.last, span_bytes),
            tail: Entries::new(),
            sequence: 2,
            segments: VecDeque::from([segment]),
            active,
            spares: Vec::new(),
            kept: Kept::find(self.disk, names),
            snapshot: None,
            snapshots: Vec::new(),
            torn_bytes: 0,
            damaged_snapshots: Vec::new(),
        })
    }

    fn save_end(&self, end: End) -> Result<EndFile, OpenError> {
        EndFile::open(self.disk, end).map_err(self.failed("write", end::FILE.name))
    }

    /// Fails unless the log is as long as the file `end` says.
    fn check_end(
        &self,
        names: &[String],
        headers: &[SegmentHeader],
        replay: &Replay,
        last: Segment,
    ) -> Result<(), OpenError> {
        let intact = replay.intact();
        match self.small_file(names, end::FILE, End::read, intact)? {
            Some(end) if end.sequence > replay.sequence => {
                let what = format!(
                    "the log ends here, but later records were durable, with entries up to {}",
                    end.last
                );
                Err(self.corrupt(&segment_name(last.number), last.end, what, intact))
            }
            None if headers.iter().any(|header| header.has_end) => {
                Err(self.corrupt(end::FILE.name, 0, "the file is missing", intact))
            }
            _ => Ok(()),
        }
    }

    /// Reads a small file, if it exists.
    fn small_file<T>(
        &self,
        names: &[String],
        file: SmallFile,
        read: impl FnOnce(&LockedDirectory) -> Result<T, BadFile>,
        intact: Index,
    ) -> Result<Option<T>, OpenError> {
        if !names.iter().any(|name| name == file.name) {
            return Ok(None);
        }
        match read(self.disk) {
            Ok(content) => Ok(Some(content)),
            Err(BadFile::Io(source)) => Err(self.failed("read", file.name)(source)),
            Err(BadFile::Version(version)) => {
                Err(self.unknown_version(file.name, version, file.version))
            }
            Err(BadFile::Damaged(what)) => Err(self.corrupt(file.name, 0, what, intact)),
        }
    }

    /// Reads the headers of all segments. Their numbers must have no gaps.
    fn segment_headers(&self, names: &[String]) -> Result<Vec<SegmentHeader>, OpenError> {
        let mut numbers: Vec<u64> = names
            .iter()
            .filter_map(|name| segment_number(name))
            .collect();
        numbers.sort_unstable();
        let mut headers: Vec<SegmentHeader> = Vec::with_capacity(numbers.len());
        for number in numbers {
            let expected = headers
                .last()
                .map_or(number, |before| before.number.saturating_add(1));
            if number != expected {
                let what = format!("the segment is missing, but segment {number} exists");
                return Err(self.corrupt(&segment_name(expected), 0, what, Index::ZERO));
            }
            headers.push(self.segment_header(number)?);
        }
        Ok(headers)
    }

    fn segment_header(&self, number: u64) -> Result<SegmentHeader, OpenError> {
        let name = segment_name(number);
        let corrupt = |what| Err(self.corrupt(&name, 0, what, Index::ZERO));
        let file = self.disk.open(&name).map_err(self.failed("open", &name))?;
        let len = file.size().map_err(self.failed("read", &name))?;
        if len < SEGMENT_HEADER_BYTES as u64 {
            return corrupt("the file is shorter than its header".to_owned());
        }
        let mut header = [0; SEGMENT_HEADER_BYTES];
        file.read_to_check(&mut header, 0)
            .map_err(self.failed("read", &name))?;
        match SegmentHeader::decode(&header) {
            Ok(header) if header.number == number => Ok(header),
            Ok(header) => corrupt(format!(
                "the file has the header of segment {}",
                header.number
            )),
            Err(BadSegment::Damaged) => {
                corrupt("the header does not match its checksum".to_owned())
            }
            Err(BadSegment::Version(version)) => Err(self.unknown_version(&name, version, VERSION)),
        }
    }

    /// Replays a segment, up to the record before the sequence number `until`, or to the end of the
    /// log.
    fn replay_segment(
        &self,
        header: SegmentHeader,
        until: Option<u64>,
        replay: &mut Replay,
        visit: Visitor<'_>,
    ) -> Result<Replayed, OpenError> {
        let name = segment_name(header.number);
        let failed = self.failed("read", &name);
        let file = self.disk.open(&name).map_err(self.failed("open", &name))?;
        let mut scanner = Scanner::new(&*file, u64::MAX).map_err(&failed)?;
        let mut offset = SEGMENT_HEADER_BYTES as u64;
        let mut batch_at = offset;
        let mut torn = 0;
        if !replay.begins(header.first_sequence) {
            let what = "its first record does not follow the last one of the segment before";
            return Err(self.corrupt(&name, 0, what, replay.intact()));
        }
        while until != Some(replay.sequence) {
            let found = scanner.record(offset, header.salt).map_err(&failed)?;
            match found {
                // The salt excludes records from an earlier use of the file. The sequence number
                // excludes a record that is intact, but in the wrong place.
                Found::Record(found, body)
                    if found.sequence == replay.sequence && found.batch <= found.sequence =>
                {
                    let opens = found.sequence == header.first_sequence;
                    let applied = Record::decode(body).and_then(|record| {
                        replay.apply(&record, header.number, offset, opens)?;
                        visit(&record.entries, header.number, offset + found.record_len());
                        Ok(())
                    });
                    applied.map_err(|what| self.corrupt(&name, offset, what, replay.intact()))?;
                    if found.batch == found.sequence {
                        batch_at = offset;
                    }
                    offset += found.record_len();
                }
                // Only the end of the last segment can be torn. The first record of a segment is
                // durable before the segment gets its name, and all other records before the next
                // segment begins.
                _ if replay.sequence == header.first_sequence || until.is_some() => {
                    let what = "a record does not match its checksum, or is missing";
                    return Err(self.corrupt(&name, offset, what, replay.intact()));
                }
                _ => {
                    torn = self.torn_bytes(&mut scanner, header, offset, replay)?;
                    break;
                }
            }
        }
        let room = scanner.len();
        let segment = Segment {
            number: header.number,
            salt: header.salt,
            end: offset,
        };
        Ok(Replayed {
            segment,
            file,
            batch_at,
            torn,
            room,
        })
    }

    /// Tells a torn end from damage, when the record at `offset` in the last segment is unreadable.
    /// Returns the number of torn bytes.
    ///
    /// A torn record was never acknowledged, and can be dropped. Dropping a damaged one can lose a
    /// committed entry. Both fail their checksum (Alagappan and others, *Protocol-Aware Recovery
    /// for Consensus-Based Storage*, TOS 2018). The test by batch numbers is our own.
    fn torn_bytes(
        &self,
        scanner: &mut Scanner<'_>,
        header: SegmentHeader,
        offset: u64,
        replay: &Replay,
    ) -> Result<u64, OpenError> {
        let name = segment_name(header.number);
        let failed = self.failed("read", &name);
        let mut end = offset;
        let mut from = offset;
        // The length of the unreadable record cannot be trusted, so search every byte for headers.
        while let Some((at, found)) = scanner
            .next_header(from, Some(header.salt))
            .map_err(&failed)?
        {
            // A batch is written only after the batch before it is durable. So a later batch proves
            // that the unreadable record was synced. A record of the same batch proves nothing,
            // because the sectors of one write reach the disk in any order.
            if found.batch > replay.sequence {
                let what = format!(
                    "a record does not match its checksum, although a later record at byte {at} \
                     proves that it was durable"
                );
                return Err(self.corrupt(&name, offset, what, replay.intact()));
            }
            end = end.max(at.saturating_add(found.record_len()));
            from = at + 1;
        }
        // Nothing proves damage, except perhaps the file `end`.
        if header.recycled {
            // A reused file is not filled with zeros, so count only the bytes of known records.
            Ok(end.min(scanner.len()) - offset)
        } else {
            let end = scanner.end_of_data(offset).map_err(&failed)?;
            Ok(end - offset)
        }
    }

    /// Finds the newest intact snapshot whose position is in the log.
    ///
    /// A snapshot at another position came from the leader, and the record that names it was lost
    /// in a crash. It is removed.
    fn snapshots(
        &self,
        names: &[String],
        index: &LogIndex,
        last: Segment,
    ) -> Result<Snapshots, OpenError> {
        let mut positions: Vec<Position> = names
            .iter()
            .filter_map(|name| snapshot::position(name))
            .collect();
        positions.sort_unstable_by_key(|position| (position.index, position.term));
        let mut found = Snapshots::default();
        let mut missing = "there is no snapshot".to_owned();
        for &position in positions.iter().rev() {
            if position.index > index.last().index {
                self.check_not_own(position, index, last)?;
            }
            if found.newest.is_some() || !index.holds(position) {
                found.obsolete.push(position);
                continue;
            }
            let name = snapshot::name(position);
            match snapshot::read(self.disk, position) {
                Ok(snapshot) => {
                    found.newest = Some(snapshot);
                    found.kept.push(position);
                }
                Err(BadSnapshot::Io(source)) => return Err(self.failed("read", &name)(source)),
                Err(BadSnapshot::Version(version)) => {
                    return Err(self.unknown_version(&name, version, VERSION));
                }
                // Try the next older snapshot. It is as good if the log still has the entries after
                // it.
                Err(BadSnapshot::Damaged { offset, what }) => {
                    missing = format!("{name} is damaged at byte {offset}: {what}");
                    found.kept.push(position);
                    found.damaged.push(self.disk.path(&name));
                }
            }
        }
        // Entries before the start of the log exist only in a snapshot.
        if found.newest.is_none() && index.start().index > Index::ZERO {
            return Err(OpenError::SnapshotMissing {
                path: self.disk.path(""),
                start: index.start(),
                what: missing,
            });
        }
        Ok(found)
    }

    /// Fails if a snapshot beyond the end of the log is this member's own.
    ///
    /// A member takes snapshots only of durable entries. So the log has lost its end, even if the
    /// end looks torn.
    fn check_not_own(
        &self,
        position: Position,
        index: &LogIndex,
        last: Segment,
    ) -> Result<(), OpenError> {
        match snapshot::origin(self.disk, position) {
            Ok(Origin::Own) => {
                let what = format!(
                    "the log ends here, but a snapshot proves that entries up to {position} were \
                     durable"
                );
                let name = segment_name(last.number);
                Err(self.corrupt(&name, last.end, what, index.last().index))
            }
            Err(BadSnapshot::Io(source)) => {
                Err(self.failed("read", &snapshot::name(position))(source))
            }
            Err(BadSnapshot::Version(version)) => {
                Err(self.unknown_version(&snapshot::name(position), version, VERSION))
            }
            // A damaged snapshot proves nothing.
            Ok(Origin::Installed) | Err(BadSnapshot::Damaged { .. }) => Ok(()),
        }
    }
}
