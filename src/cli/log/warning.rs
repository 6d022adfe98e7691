//! Forwards logged warnings and errors to the board, which may have scripts that react to them.

use std::fmt::{self, Write};

use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// A tracing layer that calls a function for each event of level WARN or ERROR.
pub struct Warnings(pub fn(String));

impl<S: Subscriber> Layer<S> for Warnings {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if *event.metadata().level() <= Level::WARN {
            let mut line = Line::default();
            event.record(&mut line);
            (self.0)(format!("{}{}", line.message, line.fields));
        }
    }
}

/// An event's message and its other fields, as text.
#[derive(Default)]
struct Line {
    message: String,
    fields: String,
}

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        // Writing to a `String` cannot fail.
        let _ = match field.name() {
            "message" => write!(self.message, "{value:?}"),
            name => write!(self.fields, " {name}={value:?}"),
        };
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    static LINES: Mutex<Vec<String>> = Mutex::new(Vec::new());

    #[test]
    fn warnings_and_errors_are_forwarded_with_their_fields() {
        let warnings = Warnings(|line| LINES.lock().unwrap().push(line));
        let registry = tracing_subscriber::registry().with(warnings);
        tracing::subscriber::with_default(registry, || {
            tracing::info!("nothing");
            tracing::warn!(node = %"a1b2", left = 3, "board absent");
            tracing::error!("the store has failed");
        });
        let lines = LINES.lock().unwrap();
        let expected = ["board absent node=a1b2 left=3", "the store has failed"];
        assert_eq!(*lines, expected);
    }
}
