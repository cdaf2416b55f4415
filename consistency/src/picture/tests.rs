use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use proptest::prelude::*;
use quorate_test_kit::scaled;

use super::{DebugLabels, Fault, Picture, Times};
use crate::{
    Budget, History, KeyValue, KeyValueInput, KeyValueOutput, Operation, Outcome, Register,
    RegisterInput, RegisterOutput, check,
};

type Registers = History<RegisterInput<u32>, RegisterOutput<u32>>;

fn page(history: &Registers) -> String {
    let register = Register::new();
    let verdict = check(&register, history, Budget::default());
    Picture::new(&register, history, &verdict).to_html(&DebugLabels)
}

/// The tags of a page with their attributes. Panics if the page is not well formed.
fn tags(page: &str) -> Vec<String> {
    const EMPTY: [&str; 6] = ["meta", "!DOCTYPE", "rect", "path", "circle", "polyline"];
    let mut open: Vec<String> = Vec::new();
    let mut tags = Vec::new();
    let mut rest = page;
    while let Some(start) = rest.find('<') {
        assert!(
            !rest[..start].contains('>') || is_raw(&open),
            "a stray > in {:?}",
            &rest[..start]
        );
        let end = start + rest[start..].find('>').expect("a tag ends");
        let tag = &rest[start + 1..end];
        rest = &rest[end + 1..];
        if let Some(name) = tag.strip_prefix('/') {
            assert_eq!(open.pop().as_deref(), Some(name), "tags are nested");
            continue;
        }
        let name: String = tag.chars().take_while(|c| !" /".contains(*c)).collect();
        let quotes = tag.matches('"').count();
        assert_eq!(quotes % 2, 0, "attributes are quoted: {tag}");
        if name == "style" || name == "script" {
            let close = format!("</{name}>");
            let end = rest.find(&close).expect("it ends");
            rest = &rest[end + close.len()..];
        } else if !EMPTY.contains(&name.as_str()) {
            open.push(name);
        }
        tags.push(tag.into());
    }
    assert!(open.is_empty(), "{open:?} are open");
    tags
}

fn last_drawing(page: &str) -> Vec<String> {
    let tags = tags(page);
    tags.rsplit(|tag| tag == "div class=\"scroll\"")
        .next()
        .unwrap()
        .into()
}

/// The first attribute with this name.
fn number(text: &str, name: &str) -> f64 {
    let (_, rest) = text.split_once(&format!(" {name}=\"")).unwrap();
    rest.split('"').next().unwrap().parse().unwrap()
}

fn is_raw(open: &[String]) -> bool {
    open.last()
        .is_some_and(|name| name == "style" || name == "script")
}

fn write(
    process: u64,
    value: u32,
    call: u64,
    ret: u64,
) -> Operation<RegisterInput<u32>, RegisterOutput<u32>> {
    Operation::ok(
        process,
        RegisterInput::Write(value),
        RegisterOutput::Written,
        call,
        ret,
    )
}

fn read(
    process: u64,
    value: Option<u32>,
    call: u64,
    ret: u64,
) -> Operation<RegisterInput<u32>, RegisterOutput<u32>> {
    Operation::ok(
        process,
        RegisterInput::Read,
        RegisterOutput::Value(value),
        call,
        ret,
    )
}

#[test]
fn a_stale_read_stands_out() {
    let history = Registers::from(Vec::from([
        write(1, 1, 0, 10),
        read(2, Some(1), 20, 30),
        Operation::unknown(3, RegisterInput::Write(7), 5),
        Operation::failed(4, RegisterInput::Write(8), 6, 9),
        read(2, None, 40, 50),
    ]));
    let page = page(&history);
    let tags = last_drawing(&page);
    let classes = |class: &str| {
        let wanted = format!("g class=\"{class}\"");
        tags.iter().filter(|tag| tag.starts_with(&wanted)).count()
    };
    assert_eq!((classes("bar blocked"), classes("bar kept")), (1, 1));
    assert_eq!(classes("bar failed"), 1);
    assert_eq!(classes("bar") + classes("bar perhaps"), 2);
    assert!(page.contains("on (): no order of the operations explains the marked answer"));
    assert!(page.contains("<p>5 operations, 1 object.</p>"));
    assert!(page.contains("hatched: failed"));
    assert!(
        page.contains("it could have answered Value(Some(1))"),
        "{page}"
    );
    // Once in the drawing, once in the table.
    for number in 0..5 {
        assert!(page.contains(&format!("<title>#{number} of client")));
        assert!(page.contains(&format!("<td>{number}</td>")));
    }
}

#[test]
fn an_order_is_numbered() {
    let history = Registers::from(Vec::from([write(1, 1, 0, 100), read(2, Some(1), 0, 100)]));
    let page = page(&history);
    assert!(page.contains("is linearizable"));
    let circles = tags(&page)
        .iter()
        .filter(|tag| tag.starts_with("circle"))
        .count();
    assert_eq!(circles, 2);
    assert!(page.contains("<polyline class=\"order\""));
}

#[test]
fn keys_and_values_cannot_add_markup() {
    let evil = "</title></svg><script>alert(1)</script>\" onload=\"x' &amp; \u{202e}";
    let key = Bytes::from(evil);
    let put = KeyValueInput::Put {
        key: key.clone(),
        value: key,
    };
    let written = KeyValueOutput::Written { revision: None };
    let history = History::from(Vec::from([Operation::ok(1, put, written, 0, 1)]));
    let verdict = check(&KeyValue, &history, Budget::default());
    struct Plain;
    impl super::Labels<KeyValue> for Plain {
        fn object(&self, key: &Bytes, to: &mut dyn core::fmt::Write) -> core::fmt::Result {
            to.write_str(core::str::from_utf8(key).unwrap())
        }

        fn input(&self, input: &KeyValueInput, to: &mut dyn core::fmt::Write) -> core::fmt::Result {
            self.object(input.key(), to)
        }

        fn output(&self, _: &KeyValueOutput, to: &mut dyn core::fmt::Write) -> core::fmt::Result {
            to.write_str("<b>")
        }
    }
    let page = Picture::new(&KeyValue, &history, &verdict)
        .title(evil)
        .to_html(&Plain);
    let tags = tags(&page);
    assert_eq!(
        tags.iter().filter(|tag| tag.starts_with("script")).count(),
        1
    );
    assert!(!tags.iter().any(|tag| tag.contains("onload=\"x")));
    assert!(!page.contains("<b>") && !page.contains('\u{202e}'));
}

#[test]
fn a_long_history_is_drawn_around_the_violation() {
    let mut operations: Vec<_> = (0..1_000)
        .map(|number| {
            write(
                1,
                number,
                u64::from(number) * 10,
                u64::from(number) * 10 + 5,
            )
        })
        .collect();
    operations.push(read(2, Some(3), 9_996, 9_999));
    let history = Registers::from(operations);
    let register = Register::new();
    let verdict = check(&register, &history, Budget::default());
    let picture = Picture::new(&register, &history, &verdict).operations(20);
    let page = picture.to_html(&DebugLabels);
    tags(&page);
    assert!(page.contains("20 of 1001 operations are drawn; 981 are left out"));
    assert!(page.contains("<title>#1000 of client 2"));
    let all = picture.operations(2_000).to_html(&DebugLabels);
    assert!(all.len() < 2_000 * 2_000, "{} bytes", all.len());
}

#[test]
fn the_proof_is_in_view_and_labels_fit_their_bars() {
    let writes = (0..1_000).map(|at| write(at % 7, at as u32, at * 10, at * 10 + 1 + at % 9));
    let history: Registers = writes
        .chain([read(9, Some(3), 1 << 40, (1 << 40) + 1)])
        .collect();
    let page = page(&history);
    let proof = page.split("<div class=\"scroll\">").nth(1).unwrap();
    // The read, its writer and the last three writes. The core may keep another write.
    let drawn = proof.matches("<g class=\"bar").count();
    assert!((5..=6).contains(&drawn), "{drawn}");
    assert!(page.contains(&format!("The drawing shows {drawn} of 1001 operations")));
    assert!(page.contains(&format!("Not drawn: {} other changes", 998 - drawn)));
    assert!(number(proof, "width") <= 1_230.0);
    let bars: Vec<_> = page
        .lines()
        .filter(|it| it.starts_with("<g class=\"bar"))
        .collect();
    assert_eq!(bars.len(), 150 + drawn);
    for bar in bars {
        let (body, text) = bar.split_once("<text").unwrap();
        let label = text.split(['>', '<']).nth(1).unwrap();
        assert!(label.contains('→') && !label.contains('…'), "{bar}");
        let end = number(text, "x") + label.chars().count() as f64 * 6.7;
        assert!(end <= number(body, "x") + number(body, "width"), "{bar}");
    }
    assert!(page.len() < 100_000, "{} bytes", page.len());
}

#[test]
fn all_kept_operations_are_shown_whatever_the_prefix_is() {
    let writes = (0..100).map(|at| write(1, at as u32, at * 10, at * 10 + 5));
    let history: Registers = writes.chain([read(2, Some(3), 2_000, 2_001)]).collect();
    let verdict = check(&Register::new(), &history, Budget::default());
    let mut violation = verdict.violation().unwrap().clone();
    for prefix in [0..0, 0..100] {
        violation.prefix = prefix.collect();
        assert_eq!(violation.shown(&history), violation.core.kept);
        let text = format!("{}", violation.explain(&history));
        assert!(text.contains("#3 process 1"), "{text}");
        assert!(text.ends_with("left out: 98 of 101 operations\n"), "{text}");
    }
    violation.core.kept = (0..=100).collect();
    violation.core.perhaps.clear();
    let verdict = crate::Verdict::Violated(violation);
    let page = Picture::new(&Register::new(), &history, &verdict).to_html(&DebugLabels);
    let proof = page.split("<div class=\"scroll\">").nth(1).unwrap();
    assert!(number(proof, "width") <= 1_230.0);
    assert!(proof.contains(">Read → Value(Some(3))</text>"));
}

/// The page numbers no order, and marks only the read. A part of the core would mislead.
#[test]
fn a_large_core_is_shown_from_the_blocked_operation() {
    let mut history: Registers = (0..100)
        .map(|at| write(1, at as u32 % 2, at * 10, at * 10 + 5))
        .collect();
    history.operations[60] = read(2, Some(0), 600, 605);
    history.push(write(3, 7, 602, 700));
    let register = Register::new();
    let verdict = check(&register, &history, Budget::default());
    let mut violation = verdict.violation().unwrap().clone();
    let unshrunk = crate::Core {
        kept: (0..=100).collect(),
        ..crate::Core::default()
    };
    for (core, prefix) in [
        (violation.core.clone(), violation.prefix.clone()),
        (unshrunk.clone(), (0..60).collect()),
        (unshrunk, Vec::new()),
    ] {
        violation.core = core;
        violation.prefix = prefix;
        let excerpt = violation.excerpt(&register, &history, &[]);
        assert_eq!(excerpt.operations(), [57, 58, 59, 60, 100]);
        let gaps = excerpt.rows.iter().map(|(gap, _)| gap.changes);
        assert_eq!(Vec::from_iter(gaps), [57, 0, 0, 0, 0]);

        let verdict = crate::Verdict::Violated(violation.clone());
        let page = Picture::new(&register, &history, &verdict).to_html(&DebugLabels);
        assert_eq!(page.matches("<g class=\"bar blocked").count(), 2);
        for misleading in ["<circle", "contradict", "Not drawn"] {
            assert!(!page.contains(misleading), "{misleading}");
        }
    }
}

#[test]
fn a_slow_operation_is_shown_with_the_changes_before_its_call_and_its_return() {
    let writes = (0..100).map(|at| write(1, at as u32, at * 10, at * 10 + 5));
    let history: Registers = writes.chain([read(2, Some(777), 500, 1_000)]).collect();
    let register = Register::new();
    let verdict = check(&register, &history, Budget::default());
    let violation = verdict.violation().unwrap();
    let excerpt = violation.excerpt(&register, &history, &[]);
    assert_eq!(excerpt.operations(), [47, 48, 49, 97, 98, 99, 100]);
    // An operation that the report names is drawn with the number of changes after it.
    let picture = Picture::new(&register, &history, &verdict).report("", &[7]);
    let page = picture.to_html(&DebugLabels);
    assert!(page.contains("Not drawn: 86 other changes"));
}

#[test]
fn changes_that_do_not_fit_on_a_screen_are_counted() {
    let writes = (0..100).map(|at| write(1, at as u32 % 2, at * 10, at * 10 + 5));
    let timeouts = (0..5).map(|at| Operation::unknown(50 + at, RegisterInput::Write(8), 999));
    let overlapping = (0..30).map(|at| write(10 + at, 7, 1_000, 2_000 + at));
    let stale = [read(2, Some(0), 1_000, 1_010)];
    let history: Registers = writes
        .chain(stale)
        .chain(overlapping)
        .chain(timeouts)
        .collect();
    let register = Register::new();
    let verdict = check(&register, &history, Budget::default());
    let excerpt = verdict
        .violation()
        .unwrap()
        .excerpt(&register, &history, &[]);
    assert_eq!(excerpt.operations(), Vec::from_iter(97..=110));
    let before_the_read = format!("{}", excerpt.rows[3].0);
    assert_eq!(before_the_read, "... 5 other changes, 5 without an answer");
    assert_eq!(excerpt.last_gap.changes, 20);
}

#[test]
fn the_times_are_those_of_the_history() {
    for (start, exact, tick) in [
        (
            200_438_000,
            "from 200.438 ms to 200.439001 ms",
            ">200.438 ms<",
        ),
        (
            1_799_000_000_200_438_000,
            "from 1799000000.200438 s to 1799000000.200439001 s",
            ">1799000000.200438 s<",
        ),
    ] {
        let page = page(&Registers::from(Vec::from([write(
            1,
            1,
            start,
            start + 1_001,
        )])));
        assert!(page.contains(exact) && page.contains(tick), "{page}");
        assert!(page.contains(">client 1<") && !page.contains("process"));
    }
}

#[test]
fn faults_are_drawn_up_to_the_end_of_the_drawing() {
    let history = Registers::from(Vec::from([write(1, 1, 100, 200), read(2, None, 300, 400)]));
    let register = Register::new();
    let verdict = check(&register, &history, Budget::default());
    let faults = [(250, "<kill>"), (10, "skew"), (50, "cut"), (401, "late")];
    let faults = faults.map(|(time, text)| Fault {
        time,
        text: text.into(),
    });
    let picture = || Picture::new(&register, &history, &verdict);
    let drawn = picture().faults(&faults).to_html(&DebugLabels);
    let lines = tags(&drawn)
        .into_iter()
        .filter(|it| it == "g class=\"fault\"");
    assert_eq!(lines.count(), 2);
    for text in [
        ">faults<",
        ">cut</text>",
        ">&lt;kill&gt;</text>",
        "<li>10 ns: skew</li>",
    ] {
        assert!(drawn.contains(text), "{text}\n{drawn}");
    }
    let only_late = picture().faults(&faults[3..]).to_html(&DebugLabels);
    assert_eq!(only_late, page(&history));
}

#[test]
fn numbers_and_times_can_come_from_a_file() {
    let history = Registers::from(Vec::from([write(1, 1, 0, 3)]));
    let register = Register::new();
    let verdict = check(&register, &history, Budget::default());
    let page = Picture::new(&register, &history, &verdict)
        .times(Times::Events)
        .numbers(&[77])
        .to_html(&DebugLabels);
    assert!(page.contains("#77 of client 1") && page.contains("from event 0 to event 3"));
    let reason = "the time limit has passed <i>";
    let undecided = Picture::undecided(&register, &history, &reason).to_html(&DebugLabels);
    assert!(undecided.contains("the time limit has passed &lt;i&gt;"));
}

fn operation() -> impl Strategy<Value = Operation<RegisterInput<u32>, RegisterOutput<u32>>> {
    let time = prop_oneof![
        0_u64..40,
        Just(u64::MAX),
        Just(u64::MAX - 1),
        0_u64..1 << 40
    ];
    (
        0_u64..4,
        0_u32..3,
        any::<bool>(),
        0_u8..6,
        time.clone(),
        time,
    )
        .prop_map(|(process, value, is_read, end, call, ret)| {
            let (input, output) = if is_read {
                (RegisterInput::Read, RegisterOutput::Value(Some(value)))
            } else {
                (RegisterInput::Write(value), RegisterOutput::Written)
            };
            let output = match end {
                0 => Outcome::Unknown,
                1 => Outcome::Failed,
                _ => Outcome::Ok(output),
            };
            // Include invalid times.
            Operation {
                process,
                input,
                output,
                call,
                ret,
            }
        })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(scaled(300)))]

    /// Also for invalid times, the page is well formed, has each operation once, and bars do not
    /// overlap.
    #[test]
    fn any_history_can_be_drawn(operations in prop::collection::vec(operation(), 0..14)) {
        let history = Registers::from(operations);
        let page = page(&history);
        let tags = last_drawing(&page);
        let drawn = tags.iter().filter(|tag| tag.starts_with("g class=\"bar")).count();
        prop_assert_eq!(drawn, history.len());
        let mut corners = BTreeSet::new();
        for tag in tags.iter().filter(|tag| tag.starts_with("rect class=\"body\"")) {
            let value = |name| number(tag, name).to_bits();
            prop_assert!(corners.insert((value("x"), value("y"))), "{}", tag);
        }
    }
}
