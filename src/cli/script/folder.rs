//! `roundel script pull` and `push`: the program as a directory of files, for version control.
//!
//! Each method is a file `NAME.js`. Everything else, including the methods' other settings, is in
//! `program.json`, in the format of `set_program`.

use std::io::{IsTerminal, Write, stdin};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use serde_json::{Map, Value, json};

use super::program::{Program, lists};
use super::{parse_json, read, warn};
use crate::client::args::ClientArgs;
use crate::client::rpc::Client;
use crate::client::target;
use crate::failure::{Failure, Kind};
use crate::file::walk::shown;
use crate::output::out::{Out, escaped, note};
use crate::remove::ask;
use crate::replace;
use roundel_base::text::counted;

use roundel_service::program::check_name_available;
use roundel_service::program::method::ProgramDiff;

const PROGRAM: &str = "program.json";

fn unwritable(path: &Path, error: &std::io::Error) -> Failure {
    let what = format!("cannot write {}: {error}", path.display());
    Failure::new(
        Kind::Failed,
        what,
        "choose a directory that you can write to",
    )
}

/// Writes the program into a directory. Unrelated files are left alone.
pub(super) async fn pull(
    directory: &Path,
    yes: bool,
    args: &ClientArgs,
    out: &mut Out,
) -> Result<(), Failure> {
    let mut client = target::connect(args).await?;
    let program = Program::fetch(&mut client).await?;
    std::fs::create_dir_all(directory).map_err(|error| unwritable(directory, &error))?;
    let mut rest = lists(program.rows().collect::<Vec<_>>().iter(), None);
    if let Some(zone) = program.zone() {
        rest["zone"] = zone.into();
    }
    let mut files = Vec::new();
    for row in program.rows().filter(|row| row.kind.is_method()) {
        let code = row.json["code"].as_str().unwrap_or_default();
        files.push((script_path(directory, row.name)?, code));
    }
    let mut count = files.len();
    let mut others = program.rows().count() - count;
    let methods = rest.get_mut("methods").and_then(Value::as_array_mut);
    for method in methods.into_iter().flatten() {
        if let Some(method) = method.as_object_mut() {
            method.remove("code");
        }
    }
    let text = serde_json::to_string_pretty(&rest).unwrap_or_default() + "\n";
    files.push((directory.join(PROGRAM), &text));
    let skipped = write_files(files, yes).await?;
    for path in &skipped {
        match path.ends_with(PROGRAM) {
            true => others = 0,
            false => count -= 1,
        }
    }
    for (name, file) in list_files(directory)?.methods {
        if !program.rows().any(|row| row.name == name) {
            let file = shown(&file);
            note(&format!(
                "{file} is not a method of the ring; `roundel script push` would define it"
            ));
        }
    }
    let result = json!({"methods": count, "others": others});
    let methods = counted(count, "method");
    let others = counted(others, "other definition");
    let text = format!("wrote {methods} and {others} to {}", directory.display());
    out.report(args.json, result, &text)?;
    match skipped.len() {
        0 => Ok(()),
        files => Err(replace::not_replaced(&counted(files, "file"))),
    }
}

/// Writes texts to files. Returns the files that have other content and may not be replaced.
async fn write_files(files: Vec<(PathBuf, &str)>, yes: bool) -> Result<Vec<PathBuf>, Failure> {
    let write = |(path, text): &(PathBuf, &str)| {
        crate::system::private::write(path, text).map_err(|error| unwritable(path, &error))
    };
    let (free, taken): (Vec<_>, Vec<_>) = files.into_iter().partition(|(path, text)| {
        yes || !path.exists() || std::fs::read(path).is_ok_and(|old| old == text.as_bytes())
    });
    free.iter().try_for_each(write)?;
    for (path, _) in &taken {
        replace::note_skipped(&shown(path));
    }
    if taken.is_empty() || replace::is_confirmed(&counted(taken.len(), "file")).await {
        return taken.iter().try_for_each(write).map(|()| Vec::new());
    }
    Ok(taken.into_iter().map(|(path, _)| path).collect())
}

/// The options of `push`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Push {
    pub(super) replace: bool,
    pub(super) dry: bool,
    pub(super) yes: bool,
}

/// Sends the definitions in a directory to the ring.
pub(super) async fn push(
    directory: &Path,
    Push { replace, dry, yes }: Push,
    args: &ClientArgs,
    out: &mut Out,
) -> Result<(), Failure> {
    let mut program = read_program(directory)?;
    let is_empty = program.values().all(|list| *list == json!([]));
    program.insert("replace".into(), replace.into());
    let mut client = target::connect(args).await?;
    check_names(&mut client, &program).await?;
    // A script that deploys a directory has nobody to ask, but an empty one is a mistake.
    if replace && !dry && !yes && (is_empty || stdin().is_terminal()) {
        confirm_removals(&mut client, &program).await?;
    }
    program.insert("dry".into(), dry.into());
    let reply = client.call("set_program", &Value::from(program)).await?;
    if args.json {
        return Ok(writeln!(out, "{}", reply.get())?);
    }
    let diff: ProgramDiff = client.parse(&reply)?;
    warn(&diff);
    let mut is_same = true;
    for (list, done, would) in [
        (diff.added, "added", "would add"),
        (diff.changed, "changed", "would change"),
        (diff.removed, "removed", "would remove"),
    ] {
        for name in &list {
            is_same = false;
            let word = if dry { would } else { done };
            writeln!(out, "{word} {}", escaped(name))?;
        }
    }
    if is_same {
        writeln!(out, "no changes")?;
    }
    Ok(())
}

/// Returns what a push would change.
async fn preview(
    client: &mut Client,
    program: &Map<String, Value>,
) -> Result<ProgramDiff, Failure> {
    let mut program = Value::from(program.clone());
    program["dry"] = true.into();
    Ok(client.call_as("set_program", &program).await?)
}

/// Refuses new methods and aliases that would never run. A board accepts them, because a backup may
/// have some.
async fn check_names(client: &mut Client, program: &Map<String, Value>) -> Result<(), Failure> {
    let table = roundel_node::method_table();
    let lists = ["methods", "aliases"].map(|list| program.get(list).and_then(Value::as_array));
    let entries = lists.into_iter().flatten().flatten();
    let names = entries.filter_map(|it| it["name"].as_str());
    let mut taken = Vec::from_iter(names.filter(|it| check_name_available(it, &table).is_err()));
    if !taken.is_empty() {
        let added = preview(client, program).await?.added;
        taken.retain(|name| added.iter().any(|it| it == name));
    }
    match taken.is_empty() {
        true => Ok(()),
        false => Err(Failure::new(
            Kind::Failed,
            format!("built-in methods have these names: {}", taken.join(", ")),
            "rename your files and their functions, and push again",
        )),
    }
}

/// Names the definitions that a program would remove, and asks if there are any.
async fn confirm_removals(
    client: &mut Client,
    program: &Map<String, Value>,
) -> Result<(), Failure> {
    let names = preview(client, program).await?.removed;
    match names.is_empty() {
        true => Ok(()),
        false => ask(&format!(
            "Remove {}? This cannot be undone.",
            escaped(&names.join(", "))
        )),
    }
}

/// The entries of a directory, without the hidden files that editors, Git and macOS create.
#[derive(Default)]
struct Files {
    /// The files `NAME.js`, with their names.
    methods: Vec<(String, PathBuf)>,
    others: Vec<PathBuf>,
}

fn list_files(directory: &Path) -> Result<Files, Failure> {
    let entries =
        std::fs::read_dir(directory).map_err(|error| super::unreadable(directory, &error))?;
    let visible = (entries.flatten()).filter(|it| !it.file_name().as_bytes().starts_with(b"."));
    let mut paths: Vec<_> = visible.map(|entry| entry.path()).collect();
    paths.sort();
    let mut files = Files::default();
    for path in paths {
        let is_code = path
            .extension()
            .is_some_and(|it| it.eq_ignore_ascii_case("js"));
        match path.file_stem().and_then(|it| it.to_str()) {
            Some(name) if is_code => files.methods.push((name.to_owned(), path)),
            _ => files.others.push(path),
        }
    }
    Ok(files)
}

/// Reads a directory's definitions, including the code of each method.
fn read_program(directory: &Path) -> Result<Map<String, Value>, Failure> {
    let path = directory.join(PROGRAM);
    let mut program = match path.exists() {
        true => {
            let text = parse_json(&path.display().to_string(), &read(&path)?)?;
            let program: Value = serde_json::from_str(text.get()).unwrap_or_default();
            let Value::Object(program) = program else {
                let what = format!("{} must contain a JSON object", path.display());
                return Err(Failure::usage(
                    what,
                    "run `roundel script pull` to see the expected format",
                ));
            };
            program
        }
        false => Map::new(),
    };
    let methods = program.entry("methods").or_insert_with(|| json!([]));
    let Value::Array(methods) = methods else {
        let what = format!("'methods' in {} must be an array", path.display());
        return Err(Failure::usage(
            what,
            "run `roundel script pull` to see the expected format",
        ));
    };
    let files = list_files(directory)?;
    for file in files.others.iter().filter(|file| **file != path) {
        note(&format!(
            "skipping {}: only NAME.js and {PROGRAM} are pushed",
            shown(file)
        ));
    }
    for (name, file) in files.methods {
        let code = read(&file)?;
        match methods.iter_mut().find(|method| method["name"] == name) {
            Some(method) => method["code"] = code.into(),
            None => methods.push(json!({"name": name, "code": code})),
        }
    }
    if let Some(method) = methods.iter().find(|method| method["code"].is_null()) {
        let name = escaped(method["name"].as_str().unwrap_or_default());
        let what = format!("method {name} has no file {name}.js");
        return Err(Failure::usage(
            what,
            "create the file, or remove the method from program.json",
        ));
    }
    Ok(program)
}

/// Returns the file of a method. The name comes from the board, and must not lead out of
/// `directory`.
fn script_path(directory: &Path, name: &str) -> Result<PathBuf, Failure> {
    if name.contains('/') {
        let what = format!("the board sent the invalid method name {name:?}");
        let next = "check that --node names a board of your ring";
        return Err(Failure::new(Kind::Failed, what, next));
    }
    Ok(directory.join(format!("{name}.js")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn method_name_cannot_lead_out_of_the_directory() {
        let path = |name| script_path(Path::new("scripts"), name).ok();
        assert_eq!(path("sum"), Some("scripts/sum.js".into()));
        assert_eq!(path("../sum"), None);
        assert_eq!(path("/etc/sum"), None);
    }

    #[test]
    fn a_directory_is_read_as_one_program() {
        let directory = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            std::fs::write(directory.path().join(name), text).unwrap();
        };
        write("._sum.js", "of macOS");
        write("sum.JS", "\u{feff}function sum(p) { return p[0] + p[1] }");
        write("notes.txt", "not ours");
        write(
            PROGRAM,
            r#"{"methods":[{"name":"sum","timeout":50}],"timers":[]}"#,
        );
        let program = read_program(directory.path()).unwrap();
        assert_eq!(program["methods"].as_array().unwrap().len(), 1);
        assert_eq!(program["methods"][0]["timeout"], 50);
        assert!(
            program["methods"][0]["code"]
                .as_str()
                .unwrap()
                .starts_with("function")
        );
        write(PROGRAM, r#"{"methods":[{"name":"gone"}]}"#);
        assert!(
            read_program(directory.path())
                .unwrap_err()
                .what()
                .contains("gone")
        );
    }
}
