//! Finds import cycles among sibling modules.
//!
//! A parent and its children may import each other, so only siblings are compared, each together
//! with its descendants. An imported name is followed to its definition, so that a `pub use` in
//! `mod.rs` cannot hide an import. Tests may import anything.

use std::collections::{BTreeMap, BTreeSet};

use crate::Source;
use crate::layer::{internal_paths, is_internal, resolve};
use crate::lexer;
use crate::rule::finding;

/// Most re-exports through which a name is followed.
const IMPORTS_FOLLOWED_MAX: usize = 8;

type Path = Vec<String>;
/// Imports among the children of one module: importing module, imported module, source location.
type Imports = BTreeMap<String, BTreeMap<String, String>>;

/// Finds the import cycles among the modules of each crate. The modules of one cycle share one
/// finding.
pub fn cycles(sources: &[Source]) -> Vec<String> {
    let names = sources.iter().map(|source| (source.module(), source));
    let modules: BTreeMap<Path, &Source> = names.filter(|(path, _)| !path.is_empty()).collect();
    let imported: BTreeMap<&Path, BTreeMap<String, Path>> = modules
        .iter()
        .map(|(path, source)| (path, imported_names(path, source, &modules)))
        .collect();
    let mut parents: BTreeMap<Path, Imports> = BTreeMap::new();
    for (own, source) in &modules {
        for (offset, path) in internal_paths(source, own) {
            let target = follow(path, &modules, &imported);
            let common = own.iter().zip(&target).take_while(|(a, b)| a == b).count();
            let (Some(from), Some(to)) = (own.get(common), target.get(common)) else {
                continue;
            };
            if common == 0 || source.is_test(offset) {
                continue;
            }
            let location = || finding(source, lexer::line(&source.code, offset), to);
            let imports = parents.entry(own[..common].to_vec()).or_default();
            let from = imports.entry(from.clone()).or_default();
            from.entry(to.clone()).or_insert_with(location);
        }
    }
    parents.values().flat_map(cycles_among).collect()
}

/// The names that a module imports, with their sources.
fn imported_names(
    own: &Path,
    source: &Source,
    modules: &BTreeMap<Path, &Source>,
) -> BTreeMap<String, Path> {
    let mut names = BTreeMap::new();
    for offset in lexer::words(&source.code, "use") {
        if source.is_test(offset) || !source.inline_modules(offset).is_empty() {
            continue;
        }
        for path in lexer::paths(&source.code, offset + "use".len()) {
            let child = [own.as_slice(), &path[..1]].concat();
            let path = match path[0].as_str() {
                "self" => [own.as_slice(), &path[1..]].concat(),
                _ if modules.contains_key(&child) => [own.as_slice(), &path].concat(),
                _ if is_internal(&path[0]) => resolve(own, &path),
                _ => continue,
            };
            names.extend(path.last().cloned().map(|name| (name, path)));
        }
    }
    names
}

/// Resolves a path to the module that defines its target, following re-exports.
fn follow(
    mut path: Path,
    modules: &BTreeMap<Path, &Source>,
    imported: &BTreeMap<&Path, BTreeMap<String, Path>>,
) -> Path {
    for _ in 0..IMPORTS_FOLLOWED_MAX {
        let length = (0..=path.len())
            .rev()
            .find(|n| modules.contains_key(&path[..*n]));
        let module = path[..length.unwrap_or(0)].to_vec();
        let name = path.get(module.len());
        let source = name.and_then(|name| imported.get(&module)?.get(name));
        match source {
            Some(source) if !source.starts_with(&path[..=module.len()]) => {
                path = [source, &path[module.len() + 1..]].concat();
            }
            _ => return module,
        }
    }
    path
}

/// Reports the shortest cycle of each group of modules that reach each other.
fn cycles_among(imports: &Imports) -> Vec<String> {
    let mut reported = BTreeSet::new();
    let mut findings = Vec::new();
    for start in imports.keys() {
        let Some(cycle) = cycle_from(imports, start) else {
            continue;
        };
        if cycle.iter().all(|name| !reported.contains(name)) {
            let steps = cycle.iter().zip(cycle.iter().cycle().skip(1));
            let steps: Vec<_> = steps.map(|(from, to)| imports[from][to].as_str()).collect();
            findings.push(format!("a circle of imports: {}", steps.join(" → ")));
        }
        reported.extend(cycle);
    }
    findings
}

/// The shortest import path from `start` back to itself.
fn cycle_from(imports: &Imports, start: &String) -> Option<Vec<String>> {
    let mut paths = vec![vec![start.clone()]];
    let mut seen = BTreeSet::new();
    while !paths.is_empty() {
        let mut longer = Vec::new();
        for path in paths {
            for next in imports
                .get(path.last()?)
                .into_iter()
                .flat_map(BTreeMap::keys)
            {
                if next == start {
                    return Some(path);
                }
                if seen.insert(next.clone()) {
                    longer.push([path.as_slice(), std::slice::from_ref(next)].concat());
                }
            }
        }
        paths = longer;
    }
    None
}
