//! Tests of the benchmark's pure parts: medians, goals, the table and the chart. They are a
//! separate target because `cargo test` does not test the benchmark itself.

#[path = "../bench/drawing.rs"]
mod drawing;
#[path = "../bench/figure.rs"]
mod figure;
#[path = "../bench/goal.rs"]
mod goal;
#[path = "../bench/table.rs"]
mod table;

use figure::{Figure, Figures, find, format_number};
use goal::{Goal, Judgement};

const PUTS: (&str, &str) = ("puts", "/s");

/// Builds the figures of row 1 for roundel and one other system.
fn figures(ours: &[f64], peers: &[f64]) -> Vec<Figure> {
    let mut figures = Figures::default();
    for sample in ours {
        figures.add(1, "roundel", PUTS, *sample);
    }
    for sample in peers {
        figures.add(1, "etcd & <co>", PUTS, *sample);
    }
    figures.into_vec()
}

#[test]
fn median_is_independent_of_sample_order() {
    let figures = figures(&[9.0, 1.0, 5.0], &[4.0, 1.0, 2.0, 3.0]);
    let odd = figures[0].summary().expect("there are samples");
    assert_eq!((odd.median, odd.min, odd.max), (5.0, 1.0, 9.0));
    let even = figures[1].summary().expect("there are samples");
    assert_eq!((even.median, even.min, even.max), (2.5, 1.0, 4.0));
    assert_eq!(figures.len(), 2);
}

#[test]
fn goal_compares_ratio_of_medians() {
    let figures = figures(&[300.0, 160.0, 10.0], &[100.0, 100.0, 1.0]);
    for (goal, judgement) in [
        (
            Goal::at_least(1, "puts", 1.6, "etcd & <co>"),
            Judgement::Met,
        ),
        (
            Goal::at_least(1, "puts", 1.7, "etcd & <co>"),
            Judgement::Missed,
        ),
        (Goal::at_most(1, "puts", 1.6, "etcd & <co>"), Judgement::Met),
        (
            Goal::at_most(1, "puts", 1.5, "etcd & <co>"),
            Judgement::Missed,
        ),
        (Goal::within(1, "puts", 160.0), Judgement::Met),
        (Goal::within(1, "puts", 159.0), Judgement::Missed),
    ] {
        for goal in [goal, goal.when_quiet()] {
            assert_eq!(goal.judge(&figures, true).judgement, judgement, "{goal:?}");
        }
    }
}

#[test]
fn busy_machine_skips_only_timing_goals() {
    let figures = figures(&[1.0], &[100.0]);
    let goal = Goal::at_least(1, "puts", 1.6, "etcd & <co>");
    assert_eq!(goal.judge(&figures, false).judgement, Judgement::Missed);
    let timed = goal.when_quiet().judge(&figures, false);
    assert_eq!(timed.judgement, Judgement::NotJudged);
    assert_eq!(timed.reached, Some(0.01));
}

#[test]
fn missing_figure_is_unmeasured() {
    let figures = figures(&[5.0], &[]);
    for goal in [
        Goal::at_least(1, "puts", 0.0, "etcd & <co>"),
        Goal::at_least(2, "puts", 0.0, "roundel"),
        Goal::at_most(1, "puts", 9.0, "roundel").for_system("another"),
    ] {
        assert_eq!(goal.judge(&figures, true).judgement, Judgement::Unmeasured);
    }
    assert!(find(&figures, 1, "roundel", "gets").is_none());
}

#[test]
fn zero_reference_is_unmeasured() {
    let figures = figures(&[5.0], &[0.0]);
    let judged = Goal::at_least(1, "puts", 1.0, "etcd & <co>").judge(&figures, true);
    assert_eq!(judged.judgement, Judgement::Unmeasured);
}

#[test]
fn table_has_one_line_per_goal() {
    let figures = figures(&[2_500.0], &[1_000.0]);
    let goals = [
        Goal::at_least(1, "puts", 2.5, "etcd & <co>"),
        Goal::at_most(1, "puts", 2.0, "etcd & <co>"),
        Goal::compare(1, "puts", "etcd & <co>"),
        Goal::within(1, "puts", 3_000.0).when_quiet(),
        Goal::at_least(1, "puts", 1.0, "redis").for_system("signed"),
    ];
    let results = goals.map(|goal| goal.judge(&figures, false));
    assert_eq!(
        format!(
            "{}{}",
            table::HEAD,
            table::section("durable puts", &results)
        ),
        "\
| Row | Measurement | roundel | Compared with | Ratio | Goal | Result |
|---|---|---|---|---|---|---|
| | **durable puts** | | | | | |
| 1 | puts | 2,500/s | etcd & <co>: 1,000/s | 2.50 × | ≥ 2.5 × | met |
| 1 | puts | 2,500/s | etcd & <co>: 1,000/s | 2.50 × | ≤ 2 × | **not met** |
| 1 | puts | 2,500/s | etcd & <co>: 1,000/s | 2.50 × |  |  |
| 1 | puts | 2,500/s |  |  | ≤ 3000 /s | not judged (busy) |
| 1 | puts (signed) | – | redis: – | – | ≥ 1 × | not measured |
"
    );
}

#[test]
fn numbers_are_formatted_with_significant_digits() {
    for (value, expected) in [
        (1_234_567.0, "1,234,567"),
        (-1_234.0, "-1,234"),
        (999.6, "1,000"),
        (123.4, "123"),
        (12.34, "12.3"),
        (0.5, "0.50"),
        (0.0123, "0.0123"),
        (0.0, "0.00"),
    ] {
        assert_eq!(format_number(value), expected);
    }
}

/// Parses an SVG and asserts that all tags are closed. Returns the names of its elements and its
/// text.
fn parse_svg(svg: &str) -> (Vec<String>, String) {
    use quick_xml::events::Event;
    let mut reader = quick_xml::Reader::from_str(svg);
    let (mut names, mut text, mut depth) = (Vec::new(), String::new(), 0);
    loop {
        match reader.read_event().expect("it is well formed") {
            Event::Start(tag) => {
                depth += 1;
                names.push(tag.name().as_ref().to_owned());
            }
            Event::Empty(tag) => {
                names.push(tag.name().as_ref().to_owned());
            }
            Event::End(_) => depth -= 1,
            Event::Text(part) => text.push_str(part.as_ref()),
            Event::Eof => break,
            _ => {}
        }
    }
    assert_eq!(depth, 0);
    (names, text)
}

#[test]
fn chart_is_well_formed_with_one_bar_per_system() {
    let mut all = figures(&[100.0, 300.0, 200.0], &[50.0]);
    let mut alone = Figures::default();
    alone.add(2, "roundel", ("only ours", "s"), 1.0);
    all.extend(alone.into_vec());
    let (names, text) = parse_svg(&drawing::svg(&all, "two & <more> cores"));
    let count = |name: &str| names.iter().filter(|it| *it == name).count();
    // One `rect` is the background.
    assert_eq!((count("rect"), count("line")), (3, 2));
    assert!(text.contains("200") && text.contains("puts"));
    assert!(!text.contains("only ours"), "nothing to compare with");
}

#[test]
fn empty_and_zero_charts_are_valid() {
    let (names, _) = parse_svg(&drawing::svg(&[], ""));
    assert_eq!(names.iter().filter(|it| *it == "rect").count(), 1);
    let zero = figures(&[0.0], &[0.0]);
    assert!(!drawing::svg(&zero, "").contains("NaN"));
}
