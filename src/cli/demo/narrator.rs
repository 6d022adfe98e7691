//! The demo's output: one line for each event, with the time since the start.

use std::io::Write;
use std::time::Instant;

use serde_json::{Value, json};

use crate::failure::Failure;
use crate::output::out::Out;

/// Prints the demo's events as text or as JSON lines.
pub struct Narrator<'a> {
    out: &'a mut Out,
    json: bool,
    started: Instant,
}

impl<'a> Narrator<'a> {
    /// Creates a narrator whose clock starts now.
    pub fn new(out: &'a mut Out, json: bool) -> Self {
        Narrator {
            out,
            json,
            started: Instant::now(),
        }
    }

    /// Prints one event. `text` is for people; JSON output adds the `step` name and the `fields`.
    ///
    /// # Errors
    /// Fails if the output cannot be written.
    pub fn event(&mut self, step: &str, text: &str, fields: Value) -> Result<(), Failure> {
        let elapsed = self.started.elapsed();
        if self.json {
            let mut line = json!({
                "step": step,
                "at_ms": u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX),
                "words": text,
            });
            if let (Some(line), Value::Object(fields)) = (line.as_object_mut(), fields) {
                line.extend(fields);
            }
            writeln!(self.out, "{line}")?;
        } else {
            let at = format!("{:>6.2} s", elapsed.as_secs_f64());
            writeln!(self.out, "{}  {text}", self.out.paint.faint(&at))?;
        }
        Ok(self.out.flush()?)
    }

    /// Prints a heading, except in JSON output.
    ///
    /// # Errors
    /// Fails if the output cannot be written.
    pub fn heading(&mut self, title: &str) -> Result<(), Failure> {
        if !self.json {
            writeln!(self.out, "\n{}", self.out.paint.strong(title))?;
        }
        Ok(())
    }
}
