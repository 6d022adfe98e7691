//! Rules for the parts of the board: a part owns its state, imports no other part, and adds no
//! method to `Board`.
//!
//! A part is a folder of `src/proto/board`, or one of [`SINGLE_FILE_PARTS`]. All parts share the
//! context, and `dispatch` connects them.

use std::collections::BTreeSet;

use crate::Source;
use crate::layer::{internal_paths, resolve};
use crate::lexer;
use crate::rule::finding;

const BOARD: [&str; 2] = ["proto", "board"];
/// The folder of the context, which is passed to every part and is not a part itself.
const SHARED: &str = "context";
/// The folder that connects the parts, and is not a part itself.
const DISPATCH: &str = "dispatch";
/// The modules that may implement `Board`, beside its own.
const IMPLEMENTERS: [&str; 2] = [DISPATCH, "overview"];
const SINGLE_FILE_PARTS: [&str; 2] = ["call", "uplink"];
/// The one import between parts: the decisions of `trust` are about links.
const ALLOWED_IMPORT: (&str, &str) = ("trust", "link");
const BOARD_METHODS_MAX: usize = 150;
/// The part for strong keys, whose type `Strong` only connects its components.
const STRONG: [&str; 3] = ["proto", "board", "strong"];
/// The modules of that part that own their state, and so add no methods to `Strong`.
const STRONG_COMPONENTS: [&str; 4] = ["client", "forward", "leader", "snapshot"];
/// The largest share of that part's method lines that `Strong` may have, in percent.
const STRONG_PERCENT_MAX: usize = 50;

/// Finds violations of the board's division into parts.
pub fn parts(sources: &[Source]) -> Vec<String> {
    let of_board = |source: &&Source| {
        let module = source.module();
        module.starts_with(&BOARD.map(str::to_owned)) && !source.is_test(0)
    };
    let files: Vec<&Source> = sources.iter().filter(of_board).collect();
    let folder = |source: &&Source| {
        let rest = source.path.strip_prefix("src/proto/board/")?;
        let (folder, _) = rest.split_once('/')?;
        Some(folder.to_owned())
    };
    let mut parts: BTreeSet<String> = files.iter().filter_map(folder).collect();
    parts.remove(SHARED);
    parts.remove(DISPATCH);
    parts.extend(SINGLE_FILE_PARTS.map(str::to_owned));
    let mut findings = Vec::new();
    let mut method_count = 0;
    for source in files {
        let module = source.module();
        let child = module.get(BOARD.len());
        for (_, lines, first) in impls(source).into_iter().filter(|it| it.0 == "Board") {
            let is_inside =
                |at: &usize| (first..=first + lines).contains(&lexer::line(&source.code, *at));
            method_count += lexer::words(&source.code, "fn").filter(is_inside).count();
            if let Some(name) = child.filter(|name| !IMPLEMENTERS.contains(&name.as_str())) {
                findings.push(finding(
                    source,
                    first,
                    format!("{name} adds methods to the board"),
                ));
            }
        }
        if let Some(part) = child.filter(|name| parts.contains(*name)) {
            findings.extend(imports_of_other_parts(source, part, &parts));
        }
    }
    if method_count > BOARD_METHODS_MAX {
        findings.push(format!(
            "src/proto/board: Board has {method_count} methods; at most {BOARD_METHODS_MAX}: give \
             them to a part"
        ));
    }
    findings
}

/// Finds methods on `Strong` that belong to one of its components.
pub fn strong_components(sources: &[Source]) -> Vec<String> {
    let mut findings = Vec::new();
    let (mut own, mut all) = (0, 0);
    for source in sources {
        let module = source.module();
        let Some(inner) = module.strip_prefix(&STRONG.map(str::to_owned)[..]) else {
            continue;
        };
        let component = inner.first();
        let component = component.filter(|name| STRONG_COMPONENTS.contains(&name.as_str()));
        for (name, lines, line) in impls(source) {
            all += lines;
            if name != "Strong" {
                continue;
            }
            own += lines;
            let finding = |name| finding(source, line, format!("{name} adds methods to Strong"));
            findings.extend(component.map(finding));
        }
    }
    if own * 100 > all * STRONG_PERCENT_MAX {
        let share = (own * 100).div_ceil(all);
        findings.push(format!(
            "src/proto/board/strong: {share} % of its methods' lines are on Strong; at most \
             {STRONG_PERCENT_MAX} %: move them to a component"
        ));
    }
    findings
}

/// Returns the type name, line count and first line of each inherent `impl` in a file.
fn impls(source: &Source) -> Vec<(String, usize, usize)> {
    let code = &source.code;
    let mut found = Vec::new();
    for start in lexer::words(code, "impl") {
        let Some(open) = code[start..].find('{').map(|at| start + at) else {
            continue;
        };
        let head = &code[start + "impl".len()..open];
        let is_type = |c: char| c.is_alphanumeric() || c == '_';
        let name: String = head.trim().chars().take_while(|c| is_type(*c)).collect();
        // In the middle of a line, `impl` names the type of a parameter or of a result.
        let before = code[..start].trim_end_matches(' ');
        if !before.is_empty() && !before.ends_with('\n') {
            continue;
        }
        if source.is_test(start) || name.is_empty() || head.contains(" for ") {
            continue;
        }
        let first = lexer::line(code, start);
        let last = lexer::line(code, lexer::closing_brace(code, open));
        found.push((name, last - first, first));
    }
    found
}

/// Finds a part's imports of other parts, of `dispatch` and of `Board`.
fn imports_of_other_parts(source: &Source, part: &str, parts: &BTreeSet<String>) -> Vec<String> {
    let module = source.module();
    let mut findings = Vec::new();
    for (offset, path) in internal_paths(source, &module) {
        let path = match path.first().is_some_and(|name| name == "super") {
            true => resolve(&module, &path),
            false => path,
        };
        let named = path.strip_prefix(&BOARD.map(str::to_owned)[..]);
        let other = named.and_then(|rest| rest.first());
        let is_foreign = |name: &str| parts.contains(name) || [DISPATCH, "Board"].contains(&name);
        let is_allowed = |name: &str| name == part || (part, name) == ALLOWED_IMPORT;
        let other = other.filter(|name| is_foreign(name) && !is_allowed(name));
        if let Some(other) = other.filter(|_| !source.is_test(offset)) {
            let line = lexer::line(&source.code, offset);
            findings.push(finding(
                source,
                line,
                format!("{part} does not know {other}"),
            ));
        }
    }
    findings
}
