//! L1: the configuration as written ([`mod@file`]), its checks ([`check`]), and the checked values
//! ([`valid`]).
//!
//! This layer reads no file, environment variable or clock. The CLI passes in the text, the flags
//! and the default data directory. It gets back a valid [`Config`], or a [`ConfigError`] that
//! explains how to fix the setting.

use std::fmt;

pub mod check;
pub mod default_name;
pub mod file;
pub mod salvage;
pub mod valid;

pub use check::Overrides;
pub use default_name::default_name;
pub use file::File;
pub use salvage::Salvage;
pub use valid::{Config, LogConfig, LogFormat, OnTerminate, SsdpConfig, Structure};

/// An error in the configuration. The fault is in the user's input, and nothing has been started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigError {
    /// The text is not valid TOML.
    Syntax {
        /// The line number, counted from 1; 0 if unknown.
        line: usize,
        /// The parser's message.
        message: String,
    },
    /// A key that is not a known setting.
    UnknownKey {
        /// The line number, counted from 1.
        line: usize,
        /// The key as written, with its section: `ssdp.lissen`.
        key: String,
        /// The most similar known key of the same section, if one is close.
        nearest: Option<&'static str>,
    },
    /// Both a setting and its alias are given.
    Twice {
        /// The line number, counted from 1.
        line: usize,
        /// The name of the setting.
        key: &'static str,
        /// The alias.
        alias: &'static str,
    },
    /// An invalid value for a setting.
    Value {
        /// The line number, counted from 1; 0 if the value did not come from the file.
        line: usize,
        /// The key, with its section.
        key: &'static str,
        /// The value as written, shortened.
        got: String,
        /// A description of the valid values, with an example.
        expected: &'static str,
    },
}

impl ConfigError {
    /// Returns the line number, counted from 1, or 0 if it is unknown or the error is not from the
    /// file.
    pub fn line(&self) -> usize {
        match self {
            ConfigError::Syntax { line, .. }
            | ConfigError::UnknownKey { line, .. }
            | ConfigError::Twice { line, .. }
            | ConfigError::Value { line, .. } => *line,
        }
    }

    /// Returns the error message, without the line number.
    pub fn reason(&self) -> String {
        match self {
            ConfigError::Syntax { message, .. } => {
                format!("invalid TOML: {}", message.trim_end())
            }
            ConfigError::UnknownKey { key, nearest, .. } => match nearest {
                Some(nearest) => format!("'{key}' is not a setting; did you mean '{nearest}'?"),
                None => {
                    format!(
                        "'{key}' is not a setting; remove it (docs/reference/configuration.md \
                         lists all settings)"
                    )
                }
            },
            ConfigError::Twice { key, alias, .. } => {
                format!("'{key}' and '{alias}' are the same setting; remove one of them")
            }
            ConfigError::Value {
                key, got, expected, ..
            } => format!("{key} = {got} is not valid; expected {expected}"),
        }
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.line() > 0 {
            write!(f, "line {}: ", self.line())?;
        }
        f.write_str(&self.reason())
    }
}

impl std::error::Error for ConfigError {}
