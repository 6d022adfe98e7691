//! Rules for the layout of files: one style of module, and few loose files in the large crates.

use crate::Source;

/// The most files that may lie directly in a folder. Related files belong in a subfolder.
const LOOSE_FILES_MAX: [(&str, usize); 2] = [("src/cli", 28), ("src/service", 17)];

/// The most files that may add methods to `Service`. A feature gets a type of its own instead.
const SERVICE_FILES_MAX: usize = 43;

/// Finds `x.rs` beside `x/`, folders with too many loose files, and too many parts of `Service`.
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
    let is_impl = |line: &str| line == "impl Service {";
    let count = sources
        .iter()
        .filter(|it| it.code.lines().any(is_impl))
        .count();
    if count > SERVICE_FILES_MAX {
        findings.push(format!(
            "{count} files have `impl Service`; at most {SERVICE_FILES_MAX}"
        ));
    }
    findings
}

#[test]
fn one_more_file_with_methods_of_the_service_is_found() {
    let source = |_| Source::new("src/service/a/b.rs", "impl Service {\n}");
    let sources = Vec::from_iter((0..=SERVICE_FILES_MAX).map(source));
    assert_eq!(
        (layout(&sources).len(), layout(&sources[1..]).len()),
        (1, 0)
    );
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
