//! Rules for the layout of files: one style of module, and few loose files in the large crates.

use crate::Source;

/// The most files that may lie directly in a folder. Related files belong in a subfolder.
const LOOSE_FILES_MAX: [(&str, usize); 2] = [("src/cli", 28), ("src/service", 17)];

/// Finds `x.rs` beside `x/`, and folders with too many loose files.
pub fn layout(sources: &[Source]) -> Vec<String> {
    let mut findings = Vec::new();
    let paths = || sources.iter().map(|source| source.path.as_str());
    for path in paths() {
        let folder = format!("{}/", path.trim_end_matches(".rs"));
        if paths().any(|other| other.starts_with(&folder)) {
            findings.push(format!("{path}: move it to {folder}mod.rs"));
        }
    }
    for (folder, max) in LOOSE_FILES_MAX {
        let is_loose = |path: &&str| path.rsplit_once('/').is_some_and(|(at, _)| at == folder);
        let count = paths().filter(is_loose).count();
        if count > max {
            findings.push(format!("{folder}: {count} loose files; at most {max}"));
        }
    }
    findings
}

#[test]
fn mixed_layouts_and_crowded_folders_are_found() {
    let count = |paths: &[String]| {
        let sources: Vec<_> = paths.iter().map(|path| Source::new(path, "")).collect();
        layout(&sources).len()
    };
    assert_eq!(count(&["src/a.rs".into(), "src/a/b.rs".into()]), 1);
    assert_eq!(count(&["src/a/mod.rs".into(), "src/a/b.rs".into()]), 0);
    let loose: Vec<_> = (0..18).map(|n| format!("src/service/f{n}.rs")).collect();
    assert_eq!(count(&loose), 1);
    assert_eq!(count(&loose[1..]), 0);
}
