use std::collections::{BTreeMap, BTreeSet};
use std::f64::consts::TAU;

use quorate_clocks::SplitMix64;

use crate::rounds::order_from;
use crate::statistic::critical_t;
use crate::*;

use Statistic::{GeometricMean, Median};

fn row(statistic: Statistic, ours: &[f64], theirs: &[f64]) -> Row {
    let systems = vec![
        Summary::of("quorate", ours.to_vec()),
        Summary::of("rival", theirs.to_vec()),
    ];
    Row {
        statistic,
        ..Row::new("writes", "ms", systems)
    }
}

fn ratio(statistic: Statistic, ours: &[f64], theirs: &[f64]) -> Option<Ratio> {
    let row = row(statistic, ours, theirs);
    row.ratio(&row.systems[1])
}

#[track_caller]
fn assert_near(value: f64, expected: f64) {
    assert!((value - expected).abs() < 1e-4, "{value}, not {expected}");
}

#[test]
fn critical_values_match_the_table_of_students_t() {
    let degrees = [1, 2, 5, 6, 9, 19, 30, 40, 120, 1_000];
    let table = [
        12.7062, 4.3027, 2.5706, 2.4469, 2.2622, 2.0930, 2.0423, 2.0211, 1.9799, 1.9623,
    ];
    for (degrees, expected) in degrees.into_iter().zip(table) {
        assert_near(critical_t(degrees), expected);
    }
}

/// The logarithms are Student's data on sleep, the textbook example of a paired t interval.
#[test]
fn students_own_example_has_its_known_interval() {
    let first = [0.7, -1.6, -0.2, -1.2, -0.1, 3.4, 3.7, 0.8, 0.0, 2.0].map(f64::exp);
    let second = [1.9, 0.8, 1.1, 0.1, -0.1, 4.4, 5.5, 1.6, 4.6, 3.4].map(f64::exp);
    let mut row = row(GeometricMean, &first, &second);
    for (is_rate, expected) in [
        (false, [0.7001, 1.58, 2.4599]),
        (true, [-2.4599, -1.58, -0.7001]),
    ] {
        row.is_rate = is_rate;
        let ratio = row.ratio(&row.systems[1]).unwrap();
        let (low, high) = ratio.interval.unwrap();
        for (value, expected) in [low, ratio.value, high].into_iter().zip(expected) {
            assert_near(value.ln(), expected);
        }
    }
}

fn uniform(random: &mut SplitMix64) -> f64 {
    (random.below(1 << 40) + 1) as f64 / (1_u64 << 40) as f64
}

fn log_normal(random: &mut SplitMix64) -> f64 {
    let normal = (-2.0 * uniform(random).ln()).sqrt() * (TAU * uniform(random)).cos();
    (0.1 * normal).exp()
}

fn one_election(random: &mut SplitMix64) -> f64 {
    500.0 + 500.0 * uniform(random)
}

/// One failover in three needs a second election.
fn two_peaks(random: &mut SplitMix64) -> f64 {
    let elections = if random.one_in(3) { 2.0 } else { 1.0 };
    elections * (500.0 + 100.0 * uniform(random))
}

/// The percentage of simulated comparisons whose interval includes the true ratio.
fn coverage(
    statistic: Statistic,
    pairs: usize,
    trials: u32,
    draw: fn(&mut SplitMix64) -> f64,
) -> f64 {
    let mut random = SplitMix64::new(1);
    let covered = (0..trials).filter(|_| {
        let ours: Vec<_> = (0..pairs).map(|_| draw(&mut random)).collect();
        let theirs: Vec<_> = (0..pairs).map(|_| 1.3 * draw(&mut random)).collect();
        let (low, high) = statistic.interval(&theirs, &ours).unwrap();
        (low..=high).contains(&1.3)
    });
    100.0 * covered.count() as f64 / f64::from(trials)
}

#[test]
fn intervals_of_geometric_means_cover_about_95_percent() {
    let percents = [
        coverage(GeometricMean, 6, 2_000, log_normal),
        coverage(GeometricMean, 35, 2_000, log_normal),
        coverage(GeometricMean, 6, 2_000, one_election),
        coverage(GeometricMean, 20, 2_000, two_peaks),
    ];
    assert!(
        percents.iter().all(|one| (93.5..96.5).contains(one)),
        "{percents:?}"
    );
}

#[test]
fn intervals_of_twenty_failovers_cover_about_95_percent() {
    let percents = [one_election, two_peaks].map(|draw| coverage(Median, 20, 100, draw));
    assert!(
        percents.iter().all(|one| (92.0..=99.0).contains(one)),
        "{percents:?}"
    );
}

#[test]
fn pairs_cancel_the_changing_speed_of_the_machine() {
    let ours = [1.0, 9.0, 3.0, 20.0, 2.0, 5.0];
    for statistic in [GeometricMean, Median] {
        let ratio = ratio(statistic, &ours, &ours.map(|time| 1.1 * time));
        assert_eq!(ratio.unwrap().to_string(), "1.10× (1.10–1.10)");
    }
}

#[test]
fn unusual_samples_give_no_false_interval() {
    let with = |last| [6.0, 6.0, 6.0, 6.0, 6.0, last];
    for statistic in [GeometricMean, Median] {
        let text = |theirs: &[f64]| ratio(statistic, &[3.0; 6], theirs).map(|one| one.to_string());
        assert_eq!(
            text(&[3.0; 6]).unwrap(),
            "1.00× (1.00–1.00), no difference shown"
        );
        for theirs in [
            &[6.0; 7][..],
            &[6.0],
            &with(0.0),
            &with(-1.0),
            &with(f64::INFINITY),
        ] {
            assert_eq!(text(theirs).unwrap(), "2.00× (no interval)", "{theirs:?}");
        }
        for theirs in [&[][..], &[0.0; 6], &with(f64::NAN)] {
            assert_eq!(text(theirs), None, "{theirs:?}");
        }
        let five_pairs = ratio(statistic, &[3.0; 5], &[6.0; 5]).unwrap();
        assert!(five_pairs.interval.is_none() && !five_pairs.shows_difference());
    }
}

#[test]
fn rounding_never_contradicts_the_verdict() {
    for (value, low, high, text) in [
        (1.35, 1.21, 1.5, "1.35× (1.21–1.50)"),
        (1.04, 0.95, 1.13, "1.04× (0.95–1.13), no difference shown"),
        (1.04, 0.999, 1.08, "1.04× (1.00–1.08), no difference shown"),
        (1.04, 1.002, 1.08, "1.040× (1.002–1.080)"),
        (0.9, 0.8, 0.9996, "0.9000× (0.8000–0.9996)"),
        (12.0, 1.04, 138.0, "12.00× (1.04–138.00)"),
        (0.004, 0.003, 0.005, "0.0040× (0.0030–0.0050)"),
        (1773.2, 1500.0, 2096.0, "1,773× (1,500–2,096)"),
    ] {
        let ratio = Ratio {
            value,
            interval: Some((low, high)),
            is_exact: false,
        };
        assert_eq!(ratio.to_string(), text);
    }
}

#[test]
fn numbers_are_short() {
    let texts = [1.234, 12.34, 24.0, 999.6, 1_234_567.0].map(number);
    assert_eq!(texts, ["1.23", "12.3", "24", "1,000", "1,234,567"]);
}

#[test]
fn a_row_without_samples_has_no_interval_and_is_not_exact() {
    let json = r#"{"title":"a","unit":"ns","failed":{},"systems":[
        {"name":"quorate","median":2,"min":2,"max":2},{"name":"x","median":3,"min":3,"max":3}]}"#;
    let mut row: Row = serde_json::from_str(json).unwrap();
    let text = |row: &Row| row.ratio(&row.systems[1]).unwrap().to_string();
    assert_eq!(text(&row), "1.50× (no interval)");
    row.systems = vec![Summary::exact("quorate", 2.0), Summary::exact("x", 3.0)];
    assert_eq!(
        text(&serde_json::from_str(&row.to_json()).unwrap()),
        "1.50× (exact)"
    );
}

#[test]
fn text_and_json_keep_notes_and_failures() {
    let mut row = row(Median, &[4.0, 1.0], &[5.0, 5.0]);
    row.systems[1].note = Some("timeouts of 1 s".into());
    row.failed.insert("quorate-fork".into(), "over 15 s".into());
    assert_eq!(serde_json::from_str::<Row>(&row.to_json()).unwrap(), row);
    let text = "writes
  system                               ms  min–max              ratio (95 % interval)
  quorate                            2.50  1–4
  rival                                 5  5–5                  2.00× (no interval)
  quorate-fork                  over 15 s
  rival: timeouts of 1 s";
    assert_eq!(row.to_string(), text);
}

#[test]
fn no_system_takes_the_place_of_a_failed_first_one() {
    for (failed, second) in [("quorate", "y"), ("openraft", "control: openraft")] {
        let mut row = Row::new(
            "a",
            "ns",
            ["x", second].map(|name| Summary::exact(name, 1.0)).into(),
        );
        assert!(row.ratio(&row.systems[1]).is_some());
        row.failed.insert(failed.into(), "failed".into());
        assert_eq!(row.ratio(&row.systems[1]), None);
    }
}

#[test]
fn a_stated_role_overrides_the_name() {
    let names = [
        "quorate",
        "control: quorate",
        "baseline",
        "floor2",
        "x",
        "y",
    ];
    let systems = (1..)
        .zip(names)
        .map(|(time, name)| Summary::exact(name, f64::from(time)));
    let mut row = Row::new("a", "ns", systems.collect());
    let rivals = |row: &Row| Vec::from_iter(row.systems.iter().map(Summary::is_rival));
    assert_eq!(rivals(&row), [false, false, false, false, true, true]);
    row.systems[3].role = Some(Role::Rival);
    assert_eq!(rivals(&row), [false, false, false, true, true, true]);
}

#[test]
fn all_orders_are_equally_likely() {
    let mut random = SplitMix64::new(1);
    let mut counts = BTreeMap::new();
    for _ in 0..24_000 {
        *counts.entry(order_from(&mut random, 4)).or_insert(0) += 1;
    }
    assert_eq!(counts.len(), 24);
    assert!(
        counts.values().all(|count| (880..1_120).contains(count)),
        "{counts:?}"
    );
    assert!(random_order(0).is_empty());
}

#[test]
fn each_round_runs_every_system_and_the_control_in_a_new_order() {
    let mut order = Vec::new();
    let summaries = Rounds::new(["a", "b"], 100).measure(|system| {
        let round = order.len() / 3;
        order.push(system);
        (10 * round + system) as f64
    });
    let expected = [("a", 0), ("b", 1), ("control: a", 0)].map(|(name, system)| {
        Summary::of(
            name,
            (0..100)
                .map(|round| f64::from(10 * round + system))
                .collect(),
        )
    });
    assert_eq!(summaries, expected);
    assert_eq!(order.chunks(3).collect::<BTreeSet<_>>().len(), 3);
}

#[test]
fn a_lasting_control_has_its_own_instance() {
    let summaries = Rounds::new(["a", "b"], 6).measure_instances(|at| at as f64);
    assert_eq!(summaries[2], Summary::of("control: a", vec![2.0; 6]));
}
