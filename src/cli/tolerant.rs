//! `roundel run --tolerant`: starts a board despite errors in its configuration file or start
//! scripts.
//!
//! Without this flag an invalid file is refused, and the user who typed the command reads the
//! error. A headless board has no such user. It starts with the usable settings
//! ([`config::salvage`](roundel_config::salvage)) and reports the rest as its problems.

use std::io::Read;
use std::path::{Path, PathBuf};

use super::failure::Failure;
use super::path::read_config;
use roundel_base::limit;
use roundel_base::problem::StartupProblem;
use roundel_base::text::{self, TextError};
use roundel_config::{Config, ConfigError, Overrides, Salvage};

const LINE_REMEDY: &str = "correct it and restart the board; until then the setting is ignored";
const LOCKDOWN_REMEDY: &str = "correct it and restart the board; until then it ignores `open`, \
    refuses SOAP and unauthenticated writes, and admits no board without the cluster key";

/// Builds a configuration from the usable part of the file. Its problems are the file's errors and
/// those that start scripts wrote to `scripts`. Also returns whether the board is locked down.
///
/// # Errors
/// [`ConfigError`] for an invalid flag. That is a bug in the start script, which the owner cannot
/// fix.
pub fn configure(
    file: Option<&Path>,
    scripts: Option<&Path>,
    (flags, data): (Overrides, PathBuf),
) -> Result<(Config, bool), ConfigError> {
    let mut problems = Vec::new();
    let salvage = file.map(|path| salvage(path, &mut problems));
    let written = salvage.as_ref().map(|it| it.file.clone());
    let mut config = Config::check(&written.unwrap_or_default(), flags, data)?;
    let is_locked_down = salvage.is_some_and(|it| it.is_doubtful);
    if is_locked_down {
        config.close();
    }
    if let Some(path) = scripts {
        problems.extend(read_script_problems(path));
    }
    config.tolerant = true;
    config.problems = bounded(problems);
    Ok((config, is_locked_down))
}

/// Falls back to standard error when the configured log cannot start, and records that as a
/// problem.
pub fn fall_back_to_stderr(config: &mut Config, failure: &Failure) {
    config.log.file = None;
    config.problems.push(StartupProblem {
        file: None,
        line: None,
        reason: failure.what().to_owned(),
        remedy: "until this is fixed, the board logs to standard error".to_owned(),
    });
}

fn salvage(path: &Path, problems: &mut Vec<StartupProblem>) -> Salvage {
    let file_name = path.display().to_string();
    let salvage = match read_config(path) {
        Ok(bytes) => match text::read(&bytes) {
            Ok(text) => Salvage::of(text),
            Err(TextError::Line { line }) => {
                let (reason, next) = ("it is not UTF-8", "save the file as UTF-8");
                problems.push(StartupProblem::of_file(
                    &file_name,
                    Some(line),
                    reason,
                    next,
                ));
                // The replacement character is harmless in a comment, and no setting accepts it.
                Salvage::of(&String::from_utf8_lossy(text::without_mark(&bytes)))
            }
            Err(error @ TextError::Utf16) => {
                problems.push(StartupProblem::of_file(
                    &file_name,
                    None,
                    &error.to_string(),
                    LOCKDOWN_REMEDY,
                ));
                return Salvage::of_nothing();
            }
        },
        Err(error) => {
            let reason = format!("it cannot be read: {error}");
            problems.push(StartupProblem::of_file(
                &file_name,
                None,
                &reason,
                LOCKDOWN_REMEDY,
            ));
            return Salvage::of_nothing();
        }
    };
    let next = match salvage.is_doubtful {
        true => LOCKDOWN_REMEDY,
        false => LINE_REMEDY,
    };
    problems.extend(salvage.errors.iter().map(|error| {
        let line = Some(error.line()).filter(|line| *line > 0);
        StartupProblem::of_file(&file_name, line, &error.reason(), next)
    }));
    if salvage.errors.len() >= limit::CONFIG_PROBLEMS_MAX {
        let reason = "the file has too many errors, so all of it is ignored";
        problems.push(StartupProblem::of_file(
            &file_name,
            None,
            reason,
            LOCKDOWN_REMEDY,
        ));
    }
    salvage
}

/// Reads the start scripts' problems, one per line. A missing file means that there are none.
fn read_script_problems(path: &Path) -> Vec<StartupProblem> {
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| {
        file.take(limit::PROBLEM_FILE_BYTES_MAX)
            .read_to_end(&mut bytes)
    });
    match read {
        Ok(_) => String::from_utf8_lossy(&bytes)
            .lines()
            .filter_map(StartupProblem::from_line)
            .collect(),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
        Err(error) => {
            let reason =
                format!("the problems reported by the start scripts cannot be read: {error}");
            vec![StartupProblem::of_file(
                &path.display().to_string(),
                None,
                &reason,
                "",
            )]
        }
    }
}

/// Truncates to [`limit::PROBLEMS_MAX`] problems; the last one then counts those omitted.
fn bounded(mut problems: Vec<StartupProblem>) -> Vec<StartupProblem> {
    let omitted = problems.len().saturating_sub(limit::PROBLEMS_MAX - 1);
    if problems.len() > limit::PROBLEMS_MAX {
        problems.truncate(limit::PROBLEMS_MAX - 1);
        let report = format!("{omitted} more problems are not shown; fix the ones above first");
        problems.extend(StartupProblem::from_line(&report));
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configure(
        file: Option<&Path>,
        scripts: Option<&Path>,
        defaults: (Overrides, PathBuf),
    ) -> Result<Config, ConfigError> {
        super::configure(file, scripts, defaults).map(|(config, _)| config)
    }
    use roundel_base::access::Scope;

    fn configured(text: Option<&[u8]>, scripts: Option<&str>) -> Config {
        let temp = tempfile::tempdir().unwrap();
        let (file, report) = (
            temp.path().join("roundel.toml"),
            temp.path().join("problem"),
        );
        if let Some(text) = text {
            std::fs::write(&file, text).unwrap();
        }
        if let Some(scripts) = scripts {
            std::fs::write(&report, scripts).unwrap();
        }
        let flags = (Overrides::default(), PathBuf::from("/d"));
        configure(Some(&file), Some(&report), flags).unwrap()
    }

    #[test]
    fn valid_file_is_used_unchanged() {
        let config = configured(Some(b"open = true\n"), None);
        assert!(config.open && config.pairs && config.tolerant);
        assert_eq!(config.problems, []);
    }

    #[test]
    fn invalid_setting_is_skipped_and_reported_with_its_line() {
        let config = configured(Some(b"name = \"a\"\nport = \"x\"\n"), None);
        assert_eq!(config.name.unwrap().as_str(), "a");
        assert!(config.pairs, "a port says nothing of strangers");
        let [problem] = &config.problems[..] else {
            panic!("{:?}", config.problems);
        };
        assert_eq!(problem.line, Some(2));
        assert!(problem.file.as_ref().unwrap().ends_with("roundel.toml"));
        assert!(problem.reason.starts_with("port = \"x\" is not valid"));
        assert!(problem.remedy.starts_with("correct it and restart"));
    }

    #[test]
    fn possibly_lost_security_setting_locks_the_board_down() {
        for text in [
            &b"open = true\nkeyfile = \"/k\"\n"[..],
            b"open = true\nloopback \"read\"\n",
            b"open = true\n\xff\n",
            b"open = 5\n",
        ] {
            let config = configured(Some(text), None);
            assert!(
                !config.open && !config.pairs && !config.soap_writes,
                "{text:?}"
            );
            assert_eq!(config.loopback, Scope::Read);
            assert!(!config.problems.is_empty());
        }
        let config = configured(None, None);
        assert!(!config.pairs && config.problems[0].reason.contains("cannot be read"));
    }

    #[test]
    fn script_problems_are_reported_and_bounded() {
        let config = configured(Some(b""), Some("boot: it is gone; mend it\n\n"));
        assert_eq!(config.problems.len(), 1);
        assert_eq!(config.problems[0].remedy, "mend it");
        assert!(config.pairs);
        let many = "data: damaged\n".repeat(100);
        let config = configured(Some(b""), Some(&many));
        assert_eq!(config.problems.len(), limit::PROBLEMS_MAX);
        let last = config.problems.last().unwrap();
        assert!(last.reason.starts_with("69 more problems"), "{last}");
    }

    #[test]
    fn invalid_flag_is_still_refused() {
        let flags = Overrides {
            port: Some(1_900),
            ..Overrides::default()
        };
        configure(None, None, (flags, PathBuf::from("/d"))).unwrap_err();
    }
}
