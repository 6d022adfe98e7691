//! Import rules: a layer imports only lower layers, and a state machine only the machines that are
//! listed for it.
//!
//! To add a layer, which is a directory under `src/` and a crate:
//!
//! 1. Create `src/NAME/mod.rs` and `src/NAME/Cargo.toml`. Copy another layer's manifest, and depend
//!    only on lower layers.
//! 2. In the top-level `Cargo.toml`, add the crate to `default-members`, `[dependencies]` and
//!    `[workspace.dependencies]`. Run `cargo check`, and commit the updated `Cargo.lock`.
//! 3. In `src/lib.rs`, add it to the table of layers and to the code map. Re-export it there.
//! 4. Give the layer a height in `LAYERS`. If it must not use clocks, sockets or files, add it to
//!    `PURE` in `tests/tidy/rule.rs`.
//! 5. Add the crate to the `[dependencies]` of each layer that uses it.

use crate::Source;
use crate::lexer;
use crate::rule::finding;

/// The height of each layer. Layers of equal height may not import each other.
const LAYERS: [(&str, u32); 20] = [
    ("base", 0),
    ("wire", 10),
    ("security", 10),
    ("telemetry", 10),
    ("config", 10),
    ("offsite", 20),
    ("proto", 20),
    ("script", 25),
    ("service", 30),
    ("runtime", 40),
    // The front ends, in `src/front/`.
    ("council", 45),
    ("decube", 45),
    ("etcd", 45),
    ("media", 45),
    ("restic", 45),
    ("s3", 45),
    ("site", 45),
    ("webdav", 45),
    ("node", 50),
    ("cli", 60),
];

/// The prefix of the crate names of layers.
const CRATE_PREFIX: &str = "roundel_";

/// For each module of `proto`, the other modules of `proto` that it may import.
const MACHINES: [(&str, &[&str]); 10] = [
    ("program", &["migrate"]),
    ("roster", &["migrate"]),
    ("schedule", &["migrate"]),
    ("session", &["migrate"]),
    ("ring", &["structure", "roster"]),
    ("placement", &["roster"]),
    ("replication", &["placement", "clock", "bucket"]),
    ("object", &["bucket"]),
    ("consensus", &["clock"]),
    // `board` composes all the others.
    ("board", &["*"]),
];

/// Finds imports that violate [`LAYERS`] or [`MACHINES`].
pub fn imports(source: &Source) -> Vec<String> {
    let own = source.module();
    let Some(top) = own.first() else {
        return Vec::new();
    };
    let mut findings = Vec::new();
    for (offset, path) in internal_paths(source, &own) {
        let Some(target) = path.first() else {
            continue;
        };
        let line = lexer::line(&source.code, offset);
        if let Some(what) = layer_violation(top, target) {
            findings.push(finding(source, line, what));
        } else if (top.as_str(), target.as_str()) == ("proto", "proto")
            && let (Some(from), Some(to)) = (own.get(1), path.get(1))
            && !may_import(from, to)
        {
            findings.push(finding(
                source,
                line,
                format!("proto/{from} does not know proto/{to}"),
            ));
        }
    }
    findings
}

fn layer_violation(from: &str, to: &str) -> Option<String> {
    let height = |name: &str| {
        let found = LAYERS.iter().find(|(layer, _)| *layer == name);
        found.map(|(_, height)| *height)
    };
    let Some(from_height) = height(from) else {
        return Some(format!("{from}/ has no place in the table of layers"));
    };
    // A name that is not a layer is an item in the crate's root.
    let to_height = height(to)?;
    (from != to && to_height >= from_height)
        .then(|| format!("{from}/ imports {to}/: layers point strictly downward"))
}

fn may_import(from: &str, to: &str) -> bool {
    let allowed = MACHINES.iter().find(|(machine, _)| *machine == from);
    from == to || allowed.is_some_and(|(_, allowed)| allowed.contains(&to) || allowed == &["*"])
}

/// Whether this directory of `src/` is a layer, and therefore a crate.
pub fn is_crate(name: &str) -> bool {
    LAYERS.iter().any(|(layer, _)| *layer == name)
}

/// Whether a path that starts with `name` refers to an item of this project.
pub fn is_internal(name: &str) -> bool {
    matches!(name, "crate" | "roundel" | "super") || name.starts_with(CRATE_PREFIX)
}

/// Returns every path to an item of this project, resolved from the project's root, with its offset
/// in the file.
pub fn internal_paths(source: &Source, own: &[String]) -> Vec<(usize, Vec<String>)> {
    let code = &source.code;
    let crates: Vec<_> = LAYERS
        .iter()
        .map(|(layer, _)| format!("{CRATE_PREFIX}{layer}"))
        .collect();
    let roots = ["crate", "roundel", "super"];
    let roots = roots
        .into_iter()
        .chain(crates.iter().map(String::as_str))
        .map(|word| (word, word.strip_prefix(CRATE_PREFIX)));
    let mut found = Vec::new();
    for (word, layer) in roots {
        for offset in lexer::words(code, word) {
            let before = code[..offset].trim_end();
            let has_more_segments = code[offset + word.len()..].trim_start().starts_with("::");
            if before.ends_with("::") || !has_more_segments && layer.is_none() {
                continue;
            }
            let here = [own, &source.inline_modules(offset)[..]].concat();
            for path in lexer::paths(code, offset) {
                found.push((offset, resolve(&here, &path)));
            }
        }
    }
    found
}

/// Resolves a path that is written in module `here` to a path from the project's root.
pub fn resolve(here: &[String], path: &[String]) -> Vec<String> {
    let supers = path.iter().take_while(|name| *name == "super").count();
    if supers > 0 {
        return [&here[..here.len().saturating_sub(supers)], &path[supers..]].concat();
    }
    if let Some(layer) = path[0].strip_prefix(CRATE_PREFIX) {
        return [&[layer.to_owned()], &path[1..]].concat();
    }
    match here.first() {
        Some(own) if path[0] == "crate" && is_crate(own) => {
            [std::slice::from_ref(own), &path[1..]].concat()
        }
        _ => path[1..].to_vec(),
    }
}
