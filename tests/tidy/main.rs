//! Checks the sources against the style guide: layers, banned calls, file headers, lengths,
//! leftovers and dead files. The checks read the working tree and need no Git history. `planted`
//! shows that each rule catches its violation.

mod cycle;
mod layer;
mod layout;
mod lexer;
mod part;
mod planted;
mod rule;
mod security;
mod wording;

use std::fs;
use std::path::Path;

/// A Rust source file of the repository.
pub struct Source {
    /// The path from the package's root, with forward slashes.
    pub path: String,
    /// The unmodified text.
    pub text: String,
    /// The text with comments and literals blanked.
    pub code: String,
    /// Byte ranges of the inline `#[cfg(test)]` modules.
    test_spans: Vec<std::ops::Range<usize>>,
    /// Whether the whole file is compiled only for tests.
    test_file: bool,
    modules: Vec<lexer::Module>,
}

impl Source {
    pub fn new(path: &str, text: &str) -> Self {
        let code = lexer::code(text);
        let modules = lexer::modules(&code);
        let test = |module: &&lexer::Module| module.test && module.inline;
        Source {
            path: path.to_owned(),
            text: text.to_owned(),
            test_spans: modules
                .iter()
                .filter(test)
                .map(|module| module.span.clone())
                .collect(),
            test_file: false,
            modules,
            code,
        }
    }

    /// The file's module path, starting with its layer. Empty for `lib.rs`, `main.rs` and files in
    /// `tests/`.
    pub fn module(&self) -> Vec<String> {
        let Some(path) = self.path.strip_prefix("src/") else {
            return Vec::new();
        };
        let path = path.strip_prefix("front/").unwrap_or(path);
        let path = path.strip_suffix(".rs").expect("a source ends in .rs");
        let path = path.strip_suffix("/mod").unwrap_or(path);
        match path {
            "lib" | "main" => Vec::new(),
            _ => path.split('/').map(str::to_owned).collect(),
        }
    }

    /// The top-level directory or file below src/.
    pub fn top(&self) -> &str {
        let path = self.path.strip_prefix("src/").unwrap_or("");
        path.split(['/', '.']).next().unwrap_or("")
    }

    /// Whether the file is a build script: a crate root of its own, which never runs on a board.
    pub fn is_build_script(&self) -> bool {
        ["src/node/build.rs", "src/service/web/build.rs"].contains(&self.path.as_str())
    }

    /// Names of the inline modules that enclose `offset`.
    pub fn inline_modules(&self, offset: usize) -> Vec<String> {
        let around = |module: &&lexer::Module| module.inline && module.span.contains(&offset);
        self.modules
            .iter()
            .filter(around)
            .map(|module| module.name.clone())
            .collect()
    }

    /// Whether the code at `offset` is compiled only for tests.
    pub fn is_test(&self, offset: usize) -> bool {
        self.test_file || self.test_spans.iter().any(|span| span.contains(&offset))
    }
}

/// Marks the files that a `#[cfg(test)] mod x;` declares, and all files below them.
fn mark_test_files(sources: &mut [Source]) {
    let mut stems = Vec::new();
    for source in &*sources {
        let (directory, name) = source
            .path
            .rsplit_once('/')
            .expect("a source has a directory");
        let stem = match name.strip_suffix(".rs").expect("a source ends in .rs") {
            "mod" | "lib" | "main" => directory.to_owned(),
            stem => format!("{directory}/{stem}"),
        };
        for module in source
            .modules
            .iter()
            .filter(|module| module.test && !module.inline)
        {
            stems.push(format!("{stem}/{}", module.name));
        }
    }
    for source in sources {
        let below = |stem: &String| {
            let rest = source.path.strip_prefix(stem.as_str());
            rest.is_some_and(|rest| rest == ".rs" || rest.starts_with('/'))
        };
        if stems.iter().any(below) {
            source.test_file = true;
        }
    }
}

/// Runs all rules and returns their findings.
fn findings(mut sources: Vec<Source>) -> Vec<String> {
    mark_test_files(&mut sources);
    let rules = [
        rule::header,
        rule::file_length,
        rule::columns,
        rule::function_length,
        rule::leftovers,
        rule::unwrap,
        rule::purity,
        layer::imports,
        wording::vague_items,
    ];
    let each = |source| rules.iter().flat_map(move |rule| rule(source));
    let mut found: Vec<_> = sources.iter().flat_map(each).collect();
    found.extend(part::parts(&sources));
    found.extend(part::strong_components(&sources));
    found.extend(rule::dead_files(&sources));
    found.extend(rule::undocumented_counters(&sources));
    found.extend(cycle::cycles(&sources));
    found
}

fn read_tree(root: &Path, directory: &str, sources: &mut Vec<Source>) {
    let Ok(entries) = fs::read_dir(root.join(directory)) else {
        return;
    };
    for entry in entries {
        let entry = entry.expect("the tree can be read");
        let name = entry.file_name().into_string().expect("names are UTF-8");
        let path = format!("{directory}/{name}");
        if entry.file_type().expect("the tree can be read").is_dir() {
            read_tree(root, &path, sources);
        } else if name.ends_with(".rs") {
            let text = fs::read_to_string(entry.path()).expect("a source is UTF-8");
            sources.push(Source::new(&path, &text));
        }
    }
}

/// The README stays short, because reference material belongs in `docs/`.
const README_LINES_MAX: usize = 120;

#[test]
fn sources_are_tidy() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut sources = Vec::new();
    read_tree(root, "src", &mut sources);
    read_tree(root, "tests", &mut sources);
    assert!(sources.len() > 20, "only {} sources found", sources.len());
    for source in &sources {
        let lines = source.text.lines().count();
        if lines > rule::FILE_LINES_WARN {
            println!("{}: {lines} lines, worth another look", source.path);
        }
    }
    let readme = fs::read_to_string(root.join("README.md")).expect("the README is there");
    let lines = readme.lines().count();
    assert!(lines <= README_LINES_MAX, "the README has {lines} lines");
    let document = root.join("docs/reference/security.md");
    let document = fs::read_to_string(document).expect("SECURITY.md is there");
    let promises = security::tables(&document, &sources);
    let mut found = layout::layout(&sources);
    found.extend(wording::vague_openings(&sources));
    found.extend(findings(sources));
    found.extend(promises);
    assert!(
        found.is_empty(),
        "{} findings:\n{}",
        found.len(),
        found.join("\n")
    );
}

/// Cargo runs only the test targets that a manifest lists, since a test may belong to any crate.
#[test]
fn every_test_is_a_target() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let read = |path: std::path::PathBuf| fs::read_to_string(path).unwrap_or_default();
    let listed = |directory: &str| {
        let entries = fs::read_dir(root.join(directory)).expect("the tree can be read");
        let names = entries.map(|entry| entry.expect("the tree can be read").file_name());
        names.map(|name| name.into_string().expect("names are UTF-8"))
    };
    let own = read(root.join("Cargo.toml"));
    let layers = listed("src").map(|layer| read(root.join("src").join(layer).join("Cargo.toml")));
    let layers: String = layers.collect();
    let mut count = 0;
    for name in listed("tests") {
        if root.join("tests").join(&name).join("main.rs").exists() {
            let is_target = own.contains(&format!("{{ name = \"{name}\""))
                || layers.contains(&format!("\"../../tests/{name}/main.rs\""));
            assert!(is_target, "no Cargo.toml has the test {name}");
            count += 1;
        }
    }
    assert!(count > 10, "only {count} tests found");
}

/// Only `--long` builds the mutants, so an outdated patch would go unnoticed for a long time.
#[test]
fn every_mutant_still_applies() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let paths = fs::read_dir(root.join("tests/mutant"))
        .unwrap()
        .map(|it| it.unwrap().path());
    for path in paths.filter(|it| it.extension().is_some()) {
        let patch = fs::read_to_string(&path).unwrap();
        for section in patch.split("--- a/").skip(1) {
            let (_, section) = section.split_once("+++ b/").unwrap();
            let (file, hunk) = section.split_once('\n').unwrap();
            let before = Vec::from_iter(hunk.lines().filter_map(|it| it.strip_prefix([' ', '-'])));
            let source = fs::read_to_string(root.join(file)).unwrap();
            assert!(source.contains(&before.join("\n")), "{path:?} is outdated");
        }
    }
}

#[test]
fn at_most_three_tests_are_repeated() {
    let lines = include_str!("../repeated.txt").lines();
    assert!(
        lines
            .filter(|it| !it.is_empty() && !it.starts_with('#'))
            .count()
            <= 3
    );
}
