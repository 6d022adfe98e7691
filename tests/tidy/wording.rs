//! Rules for readable names and comments: types and doc comments must name their subject.

use crate::Source;
use crate::lexer;
use crate::rule::finding;

/// Type names that do not say what the type holds.
const VAGUE_TYPES: [&str; 10] = [
    "Ask", "Asked", "Heard", "Held", "Kept", "Made", "Said", "Seen", "Told", "What",
];
/// First words of a doc comment that stand in for its subject.
const VAGUE_OPENINGS: [&str; 11] = [
    "It", "Its", "So", "That", "Those", "What", "Whatever", "Who", "Whoever", "Whom", "Whose",
];
/// The share of doc comments that may begin with one of [`VAGUE_OPENINGS`].
const VAGUE_PERCENT_MAX: usize = 2;

/// Finds types with a vague name, and doc comments that only point to the module.
pub fn vague_items(source: &Source) -> Vec<String> {
    let mut findings = Vec::new();
    for keyword in ["struct", "enum", "trait", "type"] {
        for offset in lexer::words(&source.code, keyword) {
            let name = first_word(&source.code[offset + keyword.len()..]);
            if VAGUE_TYPES.contains(&name) {
                let problem = format!("the type {name} needs a noun with its subject");
                findings.push(finding(source, lexer::line(&source.code, offset), problem));
            }
        }
    }
    for (index, line) in source.text.lines().enumerate() {
        if doc_text(line).is_some_and(|text| text.contains("See the module.")) {
            findings.push(finding(source, index + 1, "say what the item is"));
        }
    }
    findings
}

/// Reports the doc comments with a vague opening, if there are too many of them.
pub fn vague_openings(sources: &[Source]) -> Vec<String> {
    let (mut comments, mut vague) = (0, Vec::new());
    for source in sources {
        let mut in_comment = false;
        for (index, line) in source.text.lines().enumerate() {
            let text = doc_text(line);
            if let Some(text) = text.filter(|_| !in_comment) {
                comments += 1;
                if VAGUE_OPENINGS.contains(&first_word(text)) {
                    vague.push(finding(
                        source,
                        index + 1,
                        "begin with the subject or a verb",
                    ));
                }
            }
            in_comment = text.is_some();
        }
    }
    if vague.len() * 100 <= comments * VAGUE_PERCENT_MAX {
        vague.clear();
    }
    vague
}

fn doc_text(line: &str) -> Option<&str> {
    let line = line.trim_start();
    line.strip_prefix("///").or(line.strip_prefix("//!"))
}

fn first_word(text: &str) -> &str {
    let is_separator = |c: char| !c.is_alphanumeric() && c != '_';
    text.trim_start().split(is_separator).next().unwrap_or("")
}

#[test]
fn vague_types_and_pointers_to_the_module_are_found() {
    let count = |text| vague_items(&Source::new("src/base/a.rs", text)).len();
    assert_eq!(count("pub struct Ask;"), 1);
    assert_eq!(count("enum Told<T> { A(T) }"), 1);
    assert_eq!(count("/// See the module.\nfn f() {}"), 1);
    assert_eq!(count("struct AskUser; pub use self::AskUser as Ask;"), 0);
    assert_eq!(count("// struct Ask\nenum Reply { Told }"), 0);
}

#[test]
fn vague_openings_are_found_above_two_percent() {
    let count = |plain: usize| {
        let plain = "/// Items, and\n/// What follows them.\nfn f() {}\n".repeat(plain);
        let text = format!("/// What it has.\nfn g() {{}}\n{plain}");
        vague_openings(&[Source::new("src/base/a.rs", &text)]).len()
    };
    assert_eq!(count(48), 1);
    assert_eq!(count(49), 0);
}
