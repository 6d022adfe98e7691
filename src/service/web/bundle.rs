//! Joins the page's JavaScript modules into a few files, and strips comments and indentation.
//!
//! A board serves each request over its own TLS connection, so one file loads much faster than
//! thirty. The first script has what the Overview needs. Each other one is loaded by the first
//! `import('./NAME')` of one of its modules.
//!
//! The modules use a subset of JavaScript's syntax: an import is one line, `import * as a from` or
//! `import { a, b as c } from`; an export is a declaration at the start of a line; no string or
//! comment that follows code spans lines; and a module comes after those that it imports, which are
//! in its own script or in the first.

use std::hash::{DefaultHasher, Hash, Hasher};

/// The file name of a script, and its modules by file name and text.
pub(super) type Script<'a> = (&'a str, Vec<(&'a str, String)>);

/// A browser remembers a failed import, so each attempt has its own URL. After an update, the board
/// has the scripts of another build, which do not fit the first one.
const LOADER: &str = "const modules={};let attempts=0;\n\
    const loadModule=async(name,file)=>{if(!modules[name]){\n\
    const script=await import(`./${file}?${attempts++}`);\n\
    if(script.build!==build){location.reload();await new Promise(()=>{})}\n\
    if(!modules[name])script.link(modules)}return modules[name]};\n";

/// Returns the text of each script. Fails if an import or export has another syntax, or is not of
/// an earlier module.
pub(super) fn link(scripts: &[Script<'_>]) -> Result<Vec<String>, String> {
    let mut hasher = DefaultHasher::new();
    scripts.hash(&mut hasher);
    let build = format!("export const build='{:x}';\n", hasher.finish());
    let [(_, first), others @ ..] = scripts else {
        return Ok(Vec::new());
    };
    let mut main = format!("{build}{LOADER}{}", join(first, &[])?);
    let mut texts = Vec::new();
    for (file, modules) in others {
        for (name, _) in modules {
            let loading = format!("loadModule('{name}','{file}')");
            main = main.replace(&format!("import('./{name}')"), &loading);
        }
        let body = join(modules, first)?;
        texts.push(format!(
            "{build}export function link(modules){{\n{body}}}\n"
        ));
    }
    texts.insert(0, main);
    Ok(texts)
}

/// Returns the code that runs these modules in order, once those of `loaded` have run.
fn join(modules: &[(&str, String)], loaded: &[(&str, String)]) -> Result<String, String> {
    let mut script = String::new();
    let mut earlier = Vec::from_iter(loaded.iter().map(|(name, _)| *name));
    for (name, text) in modules {
        let (mut body, mut exports) = (String::new(), Vec::new());
        for line in code_lines(text) {
            let declaration = line.strip_prefix("export ");
            if let Some(declaration) = declaration {
                let invalid = || format!("{name} must export one name in each declaration: {line}");
                exports.push(declared_name(declaration).ok_or_else(invalid)?);
            }
            let invalid = || format!("{name} must import an earlier module, in one line: {line}");
            match line.strip_prefix("import ") {
                Some(import) => body += &rewrite_import(import, &earlier).ok_or_else(invalid)?,
                None => body += declaration.unwrap_or(line),
            }
            body.push('\n');
        }
        let exports = exports.join(",");
        script.extend(["modules['", name, "']=(()=>{\n", &body]);
        script.extend(["return{", &exports, "}})();\n"]);
        earlier.push(name);
    }
    Ok(script)
}

/// Returns a style sheet or a document without its indentation and its lines of comments.
pub(super) fn strip(text: &str) -> String {
    code_lines(text).flat_map(|line| [line, "\n"]).collect()
}

/// Returns the trimmed lines that are neither blank nor part of a comment that begins a line.
fn code_lines(text: &str) -> impl Iterator<Item = &str> {
    let mut is_in_comment = false;
    text.lines().map(str::trim).filter_map(move |mut line| {
        if is_in_comment || line.starts_with("/*") {
            let rest = line.split_once("*/").map(|(_, rest)| rest.trim_start());
            is_in_comment = rest.is_none();
            line = rest?;
        }
        (!line.is_empty() && !line.starts_with("//")).then_some(line)
    })
}

fn declared_name(declaration: &str) -> Option<&str> {
    let mut words = declaration.split([' ', '(']);
    let name = words.find(|it| !["async", "function", "function*", "const", "class"].contains(it));
    name.filter(|it| !it.starts_with(['[', '{']))
}

fn rewrite_import(import: &str, earlier: &[&str]) -> Option<String> {
    let (bindings, file) = import.split_once(" from './")?;
    let bindings = match bindings.strip_prefix("* as ") {
        Some(name) => name.to_owned(),
        None => bindings.replace(" as ", ":").replace(' ', ""),
    };
    let file = file.strip_suffix("';")?;
    let is_earlier = earlier.contains(&file);
    is_earlier.then(|| format!("const {bindings}=modules['{file}'];"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modules_get_their_own_scope_and_their_imports() {
        let first = "// A.\n/** B\n * C */\nexport const a = 1;\nexport async function* b() {}\n";
        let second = "import * as m from './a.js';\nimport { a, b as c } from './a.js';\n  \
                      /** @type {X} */ (m).b();\n";
        assert_eq!(
            join(&[("a.js", first.into()), ("b.js", second.into())], &[]).unwrap(),
            "modules['a.js']=(()=>{\nconst a = 1;\nasync function* b() {}\n\
             return{a,b}})();\nmodules['b.js']=(()=>{\nconst m=modules['a.js'];\n\
             const {a,b:c}=modules['a.js'];\n(m).b();\nreturn{}})();\n"
        );
    }

    #[test]
    fn import_of_a_later_module_or_in_another_syntax_is_refused() {
        for import in [
            "import { c } from './c.js';",
            "import {\n a } from './a.js';",
        ] {
            let modules = [("a.js", ""), ("b.js", import), ("c.js", "")];
            let error = join(&modules.map(|(name, text)| (name, text.into())), &[]).unwrap_err();
            assert!(error.starts_with("b.js must import"), "{error}");
        }
    }

    #[test]
    fn later_script_is_loaded_on_demand_and_imports_only_from_the_first() {
        let script = |file, name, text: &str| (file, vec![(name, text.to_owned())]);
        let mut scripts = vec![
            script("page.js", "a.js", "import('./b.js');"),
            script("one.js", "b.js", "import * as a from './a.js';"),
        ];
        let texts = link(&scripts).unwrap();
        assert!(texts[0].contains("loadModule('b.js','one.js');"));
        assert!(!texts[0].contains("modules['b.js']="));
        assert_eq!(texts[0].lines().next(), texts[1].lines().next());
        scripts.push(script("two.js", "c.js", "import * as b from './b.js';"));
        assert!(link(&scripts).unwrap_err().starts_with("c.js must import"));
    }

    #[test]
    fn export_of_a_pattern_is_refused() {
        let error = join(&[("a.js", "export const [a, b] = c;".into())], &[]).unwrap_err();
        assert!(error.starts_with("a.js must export"), "{error}");
    }

    #[test]
    fn comments_and_indentation_are_stripped() {
        assert_eq!(strip("/* A\n B */\na {\n  b: c;\n\n}"), "a {\nb: c;\n}\n");
    }
}
