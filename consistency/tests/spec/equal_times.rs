//! A client's operations keep their order when their times are equal.

use bytes::Bytes;
use quorate_clocks::SplitMix64;
use quorate_consistency::formats::{
    Ignored, Marks, Notation, Origins, read_events, read_events_with_marks,
};
use quorate_consistency::{
    Access, Budget, CertificateError, Checker, Counter, CounterInput, DebugLabels, Fuel, History,
    KeyValue, KeyValueInput, KeyValueOutput, Linearization, Model, Operation, Outcome, Picture,
    Queue, QueueInput, ReadLimits, Register, RegisterInput, SessionAccess, Verdict, check,
    check_sessions_per_key, verify, verify_violation,
};
use quorate_test_kit::scaled;

use super::oracle::compare;
use crate::common::coarse::{ListedBy, run};

type OnKey = Operation<KeyValueInput, KeyValueOutput>;

fn put(process: u64, key: &'static str, call: u64, ret: u64) -> OnKey {
    let input = KeyValueInput::Put {
        key: key.into(),
        value: "1".into(),
    };
    Operation::ok(
        process,
        input,
        KeyValueOutput::Written { revision: None },
        call,
        ret,
    )
}

fn get(process: u64, key: &'static str, is_found: bool, call: u64, ret: u64) -> OnKey {
    let output = KeyValueOutput::Got {
        value: is_found.then(|| "1".into()),
        revision: None,
    };
    Operation::ok(
        process,
        KeyValueInput::Get { key: key.into() },
        output,
        call,
        ret,
    )
}

fn unanswered(operation: OnKey) -> OnKey {
    Operation::unknown(operation.process, operation.input, operation.call)
}

fn holds<const N: usize>(operations: [OnKey; N]) -> bool {
    compare(&KeyValue, &History::from_iter(operations))
}

#[test]
fn a_client_sees_its_own_write() {
    for (call, ret) in [(0, 9), (0, 5), (5, 9), (5, 5)] {
        assert!(!holds([put(1, "x", call, 5), get(1, "x", false, 5, ret)]));
        assert!(holds([put(1, "x", call, 5), get(1, "x", true, 5, ret)]));
        // The order of the history decides only if the times cannot.
        let reversed = [get(1, "x", false, 5, ret), put(1, "x", call, 5)];
        assert_eq!(holds(reversed), call == ret);
    }
}

#[test]
fn a_client_does_not_see_its_next_write() {
    assert!(!holds([get(1, "x", true, 0, 5), put(1, "x", 5, 9)]));
    assert!(!holds([
        get(1, "x", true, 5, 5),
        unanswered(put(1, "x", 5, 5))
    ]));
}

#[test]
fn two_clients_that_touch_are_concurrent() {
    // Each client has a tie at the same instant, and each could have been first.
    for [first, second] in [[1, 2], [2, 1]] {
        for [x, y] in [[false, true], [true, false], [true, true]] {
            assert!(holds([
                put(first, "x", 0, 5),
                get(first, "y", y, 5, 9),
                put(second, "y", 0, 5),
                get(second, "x", x, 5, 9),
            ]));
        }
    }
}

#[test]
fn an_unanswered_operation_precedes_nothing() {
    let write = unanswered(put(1, "x", 5, 5));
    assert!(holds([
        write,
        get(1, "x", false, 5, 5),
        get(1, "x", true, 5, 5)
    ]));
}

#[test]
fn only_times_order_a_process_while_its_operations_overlap() {
    let history = |last_call| {
        [
            put(1, "x", 0, 5),
            get(1, "x", false, 5, 9),
            get(1, "x", true, last_call, 20),
        ]
    };
    assert!(holds(history(8)));
    assert!(!holds(history(9)));
}

#[test]
fn an_overlap_costs_no_order_at_other_times() {
    let history = |call, ret| {
        [
            put(1, "x", 10, 15),
            get(1, "x", false, 15, 15),
            get(1, "y", false, call, ret),
            get(1, "y", false, call, ret),
        ]
    };
    assert!(!holds(history(0, 10)));
    assert!(!holds(history(16, 20)));
    assert!(holds(history(15, 20)));
}

#[test]
fn agrees_with_the_oracle_on_processes_whose_operations_overlap() {
    for seed in 0..u64::from(scaled(1_000)) {
        let mut random = SplitMix64::new(seed);
        let operation = |_| {
            let [process, call] = [u64::from(random.one_in(4)), random.below(4)];
            let ret = call + random.below(5) / 2;
            let key = ["x", "y"][random.index(2)];
            match random.below(8) {
                0 => unanswered(put(process, key, call, ret)),
                1..=3 => put(process, key, call, ret),
                kind => get(process, key, kind > 5, call, ret),
            }
        };
        compare(&KeyValue, &History::from_iter((0..6).map(operation)));
    }
}

/// Checks a queue. Each operation has its process, function, value, call and return.
fn queue_holds(operations: &[(u64, &str, &str, u64, u64)]) -> bool {
    let events = operations.iter().map(|&(process, f, value, call, ret)| {
        let event = |kind, value, time| {
            format!("{{:process {process} :type :{kind} :f :{f} :value {value} :time {time}}}")
        };
        let asked = if f == "enqueue" { value } else { "nil" };
        let end = if value == ":failed" { "fail" } else { "ok" };
        event("invoke", asked, call) + &event(end, value, ret)
    });
    let model = Queue::new();
    let file = String::from_iter(events);
    let limits = ReadLimits::default();
    let history = read_events(&model, file.as_bytes(), Notation::Edn, limits).unwrap();
    check(&model, &history, Budget::default()).holds()
}

#[test]
fn a_client_that_drains_keeps_its_earlier_order() {
    let holds = |first, rest| {
        queue_holds(&[
            (1, "enqueue", "1", 0, 1),
            (1, "enqueue", "2", 1, 2),
            (2, "enqueue", "3", 0, 1),
            (2, "dequeue", first, 1, 3),
            (1, "drain", rest, 10, 11),
        ])
    };
    assert!(holds("1", "[3 2]"));
    assert!(!holds("2", "[1 3]"));
}

#[test]
fn a_drain_that_takes_no_time_finds_the_queue_empty_last() {
    assert!(queue_holds(&[
        (1, "enqueue", "1", 0, 5),
        (1, "drain", "[1]", 5, 5),
        (1, "dequeue", ":failed", 5, 5),
        (2, "dequeue", "nil", 0, 5),
        (2, "dequeue", "nil", 5, 9),
    ]));
}

#[test]
fn the_lines_order_events_whose_times_never_go_back() {
    let write = (1, "enqueue", "1", 0, 5);
    let read = (2, "dequeue", "nil", 5, 9);
    assert!(!queue_holds(&[write, read]));
    assert!(queue_holds(&[read, write]));
}

#[test]
fn an_equal_timeout_of_another_client_does_not_wait_for_a_tie() {
    let [own, other] = [1, 2].map(|process| unanswered(put(process, "x", 5, 5)));
    assert!(holds([get(1, "x", true, 0, 5), own, other]));
}

#[test]
fn keys_that_are_valid_alone_can_contradict_each_other() {
    let operations = [
        put(1, "x", 0, 5),
        get(1, "y", false, 5, 9),
        put(2, "y", 0, 5),
        get(2, "x", false, 5, 9),
    ];
    assert!(!holds(operations.clone()));
    let history = History::from_iter(operations);
    let verdict = check(&KeyValue, &history, Budget::default());
    let violation = verdict.violation().unwrap();
    assert_eq!(violation.core.kept, [0, 1, 2, 3]);
    assert_eq!(
        Vec::from_iter(violation.keys(&KeyValue, &history)),
        ["x", "y"]
    );
    let page = Picture::new(&KeyValue, &history, &verdict).to_html(&DebugLabels);
    assert_eq!(page.matches("<h2>").count(), 1);
    assert_eq!(page.matches("<g class=\"bar ").count(), 4);

    let order = [("x", [3, 0]), ("y", [1, 2])].map(|(key, operations)| Linearization {
        key: Bytes::from(key),
        operations: operations.into(),
    });
    let verified = verify(&KeyValue, &history, &order);
    assert_eq!(verified, Err(CertificateError::ObjectsDisagree));
}

#[test]
fn a_certificate_must_keep_the_order_of_a_client() {
    let history = History::from(vec![put(1, "x", 0, 5), get(1, "x", false, 5, 9)]);
    let order = [Linearization {
        key: Bytes::from("x"),
        operations: vec![1, 0],
    }];
    let verified = verify(&KeyValue, &history, &order);
    assert_eq!(verified, Err(CertificateError::OutOfTime { operation: 0 }));
}

/// Random answers rarely break several keys together, so this test draws only such candidates: each
/// client writes, and then reads other keys.
#[test]
fn agrees_with_the_oracle_on_several_keys_in_one_instant() {
    let keys = ["x", "y", "z"];
    let mut joint = 0;
    for seed in 0..u64::from(scaled(600)) {
        let mut random = SplitMix64::new(seed);
        let clients = 2 + random.below(2);
        let mut history = History::new();
        for client in 0..clients {
            history.push(put(client, keys[client as usize], random.below(2), 1));
        }
        for _ in 0..4 {
            let [client, key] = [(); 2].map(|()| random.below(clients));
            let key = keys[key as usize];
            history.push(match random.below(8) {
                0 => unanswered(put(client, key, 1, 1)),
                kind => get(client, key, kind > 4 || key == keys[client as usize], 1, 1),
            });
        }
        compare(&KeyValue, &history);
        if let Verdict::Violated(violation) = check(&KeyValue, &history, Budget::default()) {
            joint += u32::from(violation.keys(&KeyValue, &history).len() > 1);
        }
    }
    assert!(joint > scaled(600) / 20, "{joint}");
}

/// Runs 3,000 requests on a correct store, of which one in 50 times out.
fn long<M: Model>(
    model: &M,
    shape: (u64, u64, ListedBy),
    request: impl Fn(u64, &mut SplitMix64) -> M::Input,
) -> History<M::Input, M::Output> {
    let mut random = SplitMix64::new(1);
    let outcome = |number| {
        if number % 50 == 49 {
            Outcome::Unknown
        } else {
            Outcome::Ok(())
        }
    };
    let requests = (0..3_000).map(|number| (request(number, &mut random), outcome(number)));
    run(model, requests, shape, &mut SplitMix64::new(2))
}

fn on_keys(keys: u64) -> impl Fn(u64, &mut SplitMix64) -> KeyValueInput {
    move |number, random| {
        let key = random.below(keys).to_string().into();
        if random.one_in(2) {
            return KeyValueInput::Get { key };
        }
        let value = number.to_string().into();
        KeyValueInput::Put { key, value }
    }
}

#[track_caller]
fn assert_holds<M: Model>(model: &M, history: &History<M::Input, M::Output>, steps: u64) {
    match check(model, history, Budget::steps(steps)) {
        Verdict::Holds(order) => assert_eq!(verify(model, history, &order), Ok(())),
        Verdict::Violated(_) => panic!("a correct store is rejected"),
        Verdict::Unknown(reason) => panic!("{reason}"),
    }
}

#[test]
fn a_coarse_clock_needs_no_long_search_if_the_history_is_in_order() {
    for listed in [ListedBy::Call, ListedBy::Return] {
        for steps_per_tick in [50, 2_000] {
            let shape = (16, steps_per_tick, listed);
            assert_holds(&KeyValue, &long(&KeyValue, shape, on_keys(5)), 10_000);
            let queue = Queue::new();
            let history = long(&queue, shape, |number, random| {
                if random.one_in(2) {
                    QueueInput::Enqueue(number)
                } else {
                    QueueInput::Dequeue
                }
            });
            assert_holds(&queue, &history, 10_000);
            let counter = Counter::new();
            let history = long(&counter, shape, |_, random| {
                if random.one_in(2) {
                    CounterInput::Add(1)
                } else {
                    CounterInput::Read
                }
            });
            assert_holds(&counter, &history, 10_000);
        }
    }
}

#[test]
fn the_files_of_clients_can_be_concatenated() {
    for (clients, steps_per_tick, keys) in [(8, 120, 1), (8, 120, 5), (4, 600, 5), (16, 100, 20)] {
        let shape = (clients, steps_per_tick, ListedBy::Client);
        assert_holds(&KeyValue, &long(&KeyValue, shape, on_keys(keys)), 10_000);
    }
    // Values that repeat leave more to the search.
    let register = Register::new();
    let history = long(&register, (8, 24, ListedBy::Client), |_, random| {
        if random.one_in(2) {
            RegisterInput::Write(random.below(5))
        } else {
            RegisterInput::Read
        }
    });
    assert_holds(&register, &history, 10_000_000);
}

#[test]
fn keys_with_repeated_values_are_merged_without_a_long_search() {
    for (operations, steps_per_tick, keys) in [(200, 220, 20), (1_000, 220, 20), (400, 100, 5)] {
        for seed in 0..3 {
            let random = &mut SplitMix64::new(seed);
            let request = |_| (on_keys(keys)(random.below(3), random), Outcome::Ok(()));
            let requests = Vec::from_iter((0..operations).map(request));
            let shape = (8, steps_per_tick, ListedBy::Client);
            assert_holds(&KeyValue, &run(&KeyValue, requests, shape, random), 300_000);
        }
    }
}

#[test]
fn revisions_show_how_the_clients_interleave() {
    let request = |number: u64, random: &mut SplitMix64| on_keys(5)(number % 3, random);
    let run = |steps_per_tick| long(&KeyValue, (8, steps_per_tick, ListedBy::Client), request);
    let Verdict::Holds(orders) = check(&KeyValue, &run(1), Budget::default()) else {
        panic!("a correct store is rejected")
    };
    let mut history = run(120);
    for order in orders {
        let mut last = 0;
        for at in order.operations {
            let operation = &mut history.operations[at];
            last += u64::from(!operation.input.is_read());
            if let Outcome::Ok(
                KeyValueOutput::Got { revision, .. } | KeyValueOutput::Written { revision },
            ) = &mut operation.output
            {
                *revision = Some(last);
            }
        }
    }
    assert_holds(&KeyValue, &history, 10_000);
}

#[test]
fn a_violation_of_two_keys_is_found_among_many_clients() {
    let mut history = long(&KeyValue, (8, 120, ListedBy::Client), on_keys(5));
    let first = history.len();
    for (process, own, other) in [(101, "x", "y"), (102, "y", "x")] {
        history.extend([
            put(process, own, 40, 40),
            get(process, other, false, 40, 40),
        ]);
    }
    let verdict = check(&KeyValue, &history, Budget::steps(10_000));
    assert_eq!(
        verdict.violation().unwrap().core.kept,
        Vec::from_iter(first..first + 4)
    );
}

#[test]
fn one_read_of_an_own_older_write_is_found_among_many_clients() {
    for listed in [ListedBy::Call, ListedBy::Return, ListedBy::Client] {
        let mut history = long(&KeyValue, (16, 1_000, listed), on_keys(1));
        let is_own = |at: &usize| {
            let one = &history.operations[*at];
            one.process == 3 && matches!(one.output, Outcome::Ok(_))
        };
        let own = Vec::from_iter((0..history.len()).filter(is_own).skip(100));
        let is_read = |at: usize| history.operations[at].input.is_read();
        let fits = |it: &&[usize; 3]| {
            let is_one_instant = history.operations[it[0]].call == history.operations[it[2]].ret;
            is_one_instant && it.map(is_read) == [false, false, true]
        };
        let &[old, new, read] = own.array_windows().find(fits).unwrap();
        let KeyValueInput::Put { value, .. } = history.operations[old].input.clone() else {
            unreachable!()
        };
        history.operations[read].output = Outcome::Ok(KeyValueOutput::Got {
            value: Some(value),
            revision: None,
        });

        let verdict = check(&KeyValue, &history, Budget::steps(10_000));
        let violation = verdict.violation().unwrap();
        assert_eq!(violation.core.kept, [old, new, read]);
        let verified = verify_violation(&KeyValue, &history, violation, &mut Fuel::new(100_000));
        assert_eq!(verified, Ok(()));
    }
}

#[test]
fn a_search_through_several_keys_runs_in_slices() {
    let history = long(&KeyValue, (3, 24, ListedBy::Client), on_keys(3));
    let mut checker = Checker::new(&KeyValue, &history).general();
    let verdict = loop {
        if let Some(verdict) = checker.run(&mut Fuel::new(100)) {
            break verdict;
        }
        let progress = checker.progress();
        assert!(progress.placed <= progress.operations && progress.objects <= 3);
    };
    assert!(verdict.holds());
}

#[test]
fn concatenated_events_keep_the_order_of_each_client_and_no_other() {
    let holds = |operations: [(u64, &str, &str, u64); 4]| {
        let events = operations.map(|(process, f, value, call)| {
            let event = |kind, time| {
                format!("{{:process {process} :type :{kind} :f :{f} :value {value} :time {time}}}")
            };
            event("invoke", call) + &event("ok", call + 5)
        });
        let model = Register::new();
        let file = events.concat();
        let history = read_events(
            &model,
            file.as_bytes(),
            Notation::Edn,
            ReadLimits::default(),
        );
        check(&model, &history.unwrap(), Budget::default()).holds()
    };
    let file = |own, other| {
        [
            (1, "write", "1", 0),
            (1, "read", own, 5),
            (2, "read", "nil", 0),
            (2, "read", other, 5),
        ]
    };
    assert!(holds(file("1", "nil")));
    assert!(!holds(file("nil", "1")));
}

#[test]
fn a_fault_gets_the_time_of_the_next_event() {
    let faults = |file: &str, notation| {
        let mut ignored = Ignored::default();
        read_events_with_marks(
            &Register::new(),
            file.as_bytes(),
            notation,
            ReadLimits::default(),
            &mut ignored,
            &mut Origins::default(),
            &mut Marks::default(),
        )
        .unwrap();
        Vec::from_iter(ignored.faults.into_iter().map(|it| (it.time, it.text)))
    };
    let log = "0 :invoke :write 3\n:nemesis\t:info\t:kill\t[n1]\n0 :ok :write 3\n";
    assert_eq!(faults(log, Notation::Log), [(1, ":kill [n1]".to_owned())]);
    // The files of two clients and of the nemesis, one after the other.
    let concatenated = "
        {:process 0 :type :invoke :f :write :value 3 :time 10}
        {:process 0 :type :ok :f :write :value 3 :time 40}
        {:process 1 :type :invoke :f :write :value 4 :time 20}
        {:process 1 :type :ok :f :write :value 4 :time 50}
        {:process :nemesis :type :info :f :kill :value [n1] :time 30}";
    assert_eq!(
        faults(concatenated, Notation::Edn),
        [(2, ":kill [n1]".to_owned())]
    );
}

#[test]
fn a_session_keeps_its_order_whatever_the_order_of_the_slice() {
    let access = |access, call| SessionAccess {
        operation: 0,
        session: 1,
        key: "x",
        access,
        call,
        ret: call + 5,
    };
    let read = access(Access::Read { revision: 0 }, 5);
    assert!(check_sessions_per_key(&[read, access(Access::Write { revision: 1 }, 0)]).is_err());
}
