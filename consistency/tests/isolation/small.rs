//! Small histories with known answers, from the theory of Adya and from bugs of other checkers.
//!
//! `A:` is a process, `;` separates its transactions, `/` separates processes that run at the same
//! time, and at `>` all before it had returned. `ax1` appends 1 to x, `wx1` writes it, `rx12` reads
//! the list [1 2], `rx1` the value 1 or the list [1], and `rx-` nothing. A transaction with `!`
//! failed, and one with `?` has no answer.

/// What a history is called, the history, and the strongest isolation that it keeps: in any order,
/// with sessions and in real time, or once if they are equal.
pub(crate) const SMALL: [(&str, &str, &str); 80] = [
    ("G0", "A: ax1 ay1 / B: ax2 ay2 > C: rx12 ry21", "-"),
    (
        "G0: half a transaction overtaken",
        "A: ax1 ax2 / B: ax3 > C: rx13",
        "-",
    ),
    ("G1a", "A: ax1! > B: rx1", "RU"),
    ("dirty update", "A: ax1! / B: ax2 > C: rx12", "RU"),
    (
        "dirty update past an unknown one",
        "A: ax1! / B: ax2? / C: ax3 > D: rx123",
        "RU",
    ),
    ("G1b", "A: ax1 ax2 / B: rx1", "RU"),
    (
        "own intermediate state: fine",
        "A: ax1 rx1 ax2 > B: rx12",
        "SER",
    ),
    ("G1c", "A: ax1 ry1 / B: ax2 ay1 > C: rx12", "RU"),
    ("G-single", "A: ax1 ay1 / B: ax2 ry- > C: rx12", "PC"),
    ("read skew, new then old", "A: ax1 ay1 / B: rx1 ry-", "RC"),
    ("read skew, old then new", "A: ax1 ay1 / B: ry- rx1", "MV"),
    (
        "read skew past a later writer",
        "A: ax1 / B: ax2 ay1 / C: ry1 rx- > D: rx12",
        "RC",
    ),
    ("write skew", "A: rx- ay1 / B: ry- ax1", "SI"),
    (
        "write skew, both append to z",
        "A: rx- ay1 az1 / B: ry- ax1 az2",
        "PC",
    ),
    (
        "read-only anomaly",
        "A: rx- ry- ax1 / B: ry- ay1 / C: rx- ry1",
        "SI",
    ),
    (
        "long fork",
        "A: ax1 / B: ay1 / C: rx1 ry- / D: ry1 rx-",
        "PSI",
    ),
    (
        "lost update, never read",
        "A: ax1 > B: rx1 ax2 / C: rx1 ax3",
        "PC",
    ),
    (
        "lost update, read",
        "A: ax1 > B: rx1 ax2 / C: rx1 ax3 > D: rx123",
        "PC",
    ),
    (
        "one transaction appends twice: fine",
        "A: rx- ax1 ax2 rx12 > B: rx12",
        "SER",
    ),
    (
        "G-nonadjacent",
        "A: ax1 at1 / B: rx1 ry- / C: ay1 az1 / D: rz1 rt-",
        "PSI",
    ),
    (
        "five, with two rw in a row",
        "A: rx1 ry- / B: ay1 rz- / C: az1 at1 / D: rt1 ru- / E: au1 ax1",
        "SI",
    ),
    (
        "SI without G-single",
        "A: ax2 / B: ay1 rx- / C: rz- ry- ax5 / D: az2 rx2",
        "SI",
    ),
    ("causality", "A: ax1 / B: rx1 ay1 / C: ry1 rx-", "RA"),
    (
        "causality in four steps",
        "A: ax1 / B: rx1 ay1 / C: ry1 az1 / D: rz1 rx-",
        "RA",
    ),
    (
        "stale read",
        "A: ax1 > B: ax2 > C: rx1 > D: rx12",
        "SER / SER / MV",
    ),
    ("read your writes", "A: ax1 ; rx-", "SER / MV / MV"),
    ("monotonic reads", "A: ax1 / B: rx1 ; rx-", "SER / RA / RA"),
    (
        "monotonic writes",
        "A: ax1 ; ay1 / B: ry1 rx-",
        "SER / RA / RA",
    ),
    (
        "writes follow reads",
        "A: ax1 / B: rx1 ; ay1 / C: ry1 rx-",
        "SER / RA / RA",
    ),
    (
        "G-nonadjacent-process",
        "A: rx- rz1 / B: ax1 ; rz- / C: az1",
        "SER / PSI / PSI",
    ),
    ("G1c-process", "A: rx1 ay1 / B: ry1 ; ax1", "SER / RU / RU"),
    ("G1c-realtime", "A: rx1 > B: ax1", "SER / SER / RU"),
    ("G0-realtime", "A: ax1 > B: ax2 > C: rx21", "SER / SER / -"),
    ("future read", "A: rx1 ax1", "-"),
    ("internal: own append unseen", "A: ax1 rx-", "-"),
    (
        "another's append in between",
        "A: ax1 > B: rx1 ax3 rx123 / C: ax2",
        "MV",
    ),
    ("non-repeatable read", "A: ax1 / B: rx- rx1", "MV"),
    ("duplicate elements", "A: ax1 > B: rx11", "-"),
    (
        "incompatible order",
        "A: ax1 / B: ax2 > C: rx1 / D: rx2",
        "RU",
    ),
    (
        "incompatible order, with a hole",
        "A: ax1 / B: ax2 / C: ax3 > D: rx13 / E: rx123",
        "RU",
    ),
    ("first append lost", "A: ax1 ax2 ax3 > B: rx23", "RU"),
    ("middle append lost", "A: ax1 ax2 ax3 > B: rx13", "RU"),
    ("only the last append", "A: ax1 ax2 ax3 > B: rx3", "RU"),
    ("appends swapped", "A: ax1 ax2 ax3 > B: rx213", "RU"),
    (
        "lost before another's",
        "A: ax1 ax2 > B: ax3 > C: rx23",
        "RU",
    ),
    ("lost before its own", "A: ax1 ax2 > B: ax3 rx23", "RU"),
    ("lost by an unknown one", "A: ax1 ax2? > B: rx2", "RU"),
    (
        "retried appends: fine",
        "A: ax1 ax2! ; ax2 ax1 > B: rx21",
        "SER",
    ),
    (
        "internal, in another order",
        "A: ax1 rx2 / B: ax2 > C: rx12",
        "-",
    ),
    (
        "future read, in another order",
        "A: rx1 ax1 / B: ax2 > C: rx21",
        "-",
    ),
    (
        "G0 only if the unknown one committed",
        "A: ax1 ay1? / B: ax2 ay2 > C: rx12 ry21",
        "RU",
    ),
    (
        "overtaken only if it committed",
        "A: ax1 ax2? / B: ax3 > C: rx132",
        "RU",
    ),
    (
        "overtaken by an unknown one",
        "A: ax1 ax2 / B: ax3? > C: rx132",
        "RU",
    ),
    (
        "G0-realtime only if it committed",
        "A: ax1 > B: ax2? > C: rx21",
        "SER / SER / RU",
    ),
    (
        "G0 past an unknown one",
        "A: ax1 ay1 / B: ax2? / C: ax3 ay3 > D: rx123 ry31",
        "-",
    ),
    (
        "G0 with an unknown one, G0-realtime without",
        "A: ax1 ay1? / B: ax2 ay2 az1 > C: az2 > D: rx12 ry21 rz21",
        "RU / RU / -",
    ),
    ("unknown, but seen", "A: ax1? > B: rx1", "SER"),
    (
        "unknown, seen, then gone",
        "A: ax1? > B: rx1 > C: rx-",
        "SER / SER / RA",
    ),
    (
        "unknown, seen late: fine",
        "A: ax1? > B: rx- > C: rx1",
        "SER",
    ),
    (
        "reads of an unknown one say nothing",
        "A: ax2 ry-? / B: ax1 ay1 > C: rx12 ry1",
        "SER",
    ),
    ("unknown, never seen", "A: ax1? / B: ax2 > C: rx2", "SER"),
    (
        "takes effect after its process went on",
        "A: ax1? ; ax2 > B: rx2 > C: rx21",
        "SER",
    ),
    (
        "a failed one between",
        "A: ax1 ; ay9! ; rx-",
        "SER / MV / MV",
    ),
    (
        "an unknown one between",
        "A: ax1 ; ay9? ; rx-",
        "SER / MV / MV",
    ),
    ("reads of a failed one: ignored", "A: ry9! / B: ax1", "SER"),
    ("thin air", "A: wx1 > B: rx2", "-"),
    (
        "initial value that nobody wrote",
        "A: rx2 wx3 / B: rx2 wx4",
        "-",
    ),
    (
        "crossed writes",
        "A: rx- / B: rx- > A: wx1 / B: wx2 > A: rx2 / B: rx1",
        "SER / MV / MV",
    ),
    (
        "overwritten in real time",
        "A: rx- wx1 / B: wx2 > C: rx1",
        "SER / SER / PC",
    ),
    ("lost update, register", "A: rx- wx1 / B: rx- wx2", "PC"),
    (
        "fractured read",
        "A: wx1 wy1 / B: wx2 wy2 / C: rx1 ry2",
        "MV",
    ),
    ("write order hidden: fine", "A: wx1 wy2 / B: wx2 wy1", "SER"),
    (
        "write order shown later",
        "A: wx1 wy2 / B: wx2 wy1 > A: rx2 / B: ry2",
        "SER / MV / MV",
    ),
    ("nil after a value", "A: wx1 > B: rx-", "SER / SER / MV"),
    (
        "back to the older of two own",
        "A: wx1 ; wx2 ; rx1",
        "SER / MV / MV",
    ),
    ("nil is before every value", "A: rx- ry1 / B: wy1 wx2", "MV"),
    (
        "a write follows its own read",
        "A: wy1 / B: ry1 wx1 wy2 / C: rx1 ry1",
        "RC",
    ),
    (
        "causality, registers",
        "A: wx1 ; wx2 / B: rx2 wy1 / C: ry1 rx1",
        "SER / RA / RA",
    ),
    (
        "set: long fork",
        "A: ap1 / B: aq1 / C: rp1 rq- / D: rp- rq1",
        "PSI",
    ),
    (
        "set: both see it empty and add",
        "A: rp- rq- ap1 / B: rp- rq- aq1",
        "SI",
    ),
];
