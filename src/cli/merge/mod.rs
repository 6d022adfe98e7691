//! The verbs that change merged values: `count`, `add`, `discard` and `field`.
//!
//! Each makes one call and prints the key's new value, as `roundel get` would.

pub(crate) mod count;
pub(crate) mod element;
pub(crate) mod field;

use std::collections::BTreeMap;
use std::io::Write;

use serde::Serialize;
use serde_json::value::RawValue;

use crate::client::args::{ClientArgs, Consistency};
use crate::client::item::Text;
use crate::client::rpc::RpcError;
use crate::client::target;
use crate::failure::Failure;
use crate::output::out::{Out, note, one_line};
use roundel_base::merge::NAME_BYTES_MAX;
use roundel_service::method::merge::Merged;

/// The next step after an unknown outcome, for changes that can be repeated.
const REPEAT: &str = "the change may or may not have been applied; it is safe to repeat it";

/// A JSON object whose values are kept as they were written.
type Members = BTreeMap<String, Box<RawValue>>;

/// The options that all four verbs share.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// How many replicas must have written the change to disk [default: quorum].
    #[arg(long, value_name = "LEVEL")]
    consistency: Option<Consistency>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// A change of one key.
struct Change<'a> {
    /// The name with `_`, which an owner's script cannot take over.
    method: &'static str,
    key: &'a str,
    /// The name of the parameter that holds `operand`.
    parameter: &'static str,
    operand: Box<RawValue>,
    /// The next step if it is unknown whether the change was applied.
    if_unknown: &'static str,
}

impl Change<'_> {
    /// Makes the call and prints the new value.
    async fn apply(self, options: &Options, out: &mut Out) -> Result<(), Failure> {
        let mut client = target::connect(&options.client).await?;
        let params = self.params(options.consistency);
        let failed = |error| self.failure(error);
        if options.client.json {
            let result = client.call(self.method, &params).await.map_err(failed)?;
            return Ok(writeln!(out, "{}", one_line(result.get()))?);
        }
        let reply: Merged<Text> = client.call_as(self.method, &params).await.map_err(failed)?;
        if reply.degraded {
            note("the change is stored, but a replica is offline, so the value may be incomplete");
        }
        Ok(writeln!(out, "{}", reply.value.get())?)
    }

    fn params(&self, consistency: Option<Consistency>) -> Members {
        let mut params = Members::new();
        params.insert("key".to_owned(), to_json(self.key));
        params.insert(self.parameter.to_owned(), self.operand.clone());
        if let Some(level) = consistency {
            params.insert("consistency".to_owned(), to_json(&level));
        }
        params
    }

    fn failure(&self, error: RpcError) -> Failure {
        let next = match &error {
            RpcError::Silent { .. } | RpcError::Broken { .. } => self.if_unknown,
            RpcError::Answer(answer) if answer.data["outcome"] == "unknown" => self.if_unknown,
            RpcError::Answer(answer) if answer.is_too_large() => {
                // The board's remedy depends on the type, unlike the one for the error code.
                let reason = answer.data["reason"]
                    .as_str()
                    .unwrap_or_default()
                    .to_owned();
                let failure = Failure::from(error);
                return match reason.rsplit_once("; ") {
                    Some((cause, next)) => failure.with_what(cause).with_next(next),
                    None => failure,
                };
            }
            _ => return error.into(),
        };
        Failure::from(error).with_next(next)
    }
}

/// Parses an element or the name of a field.
fn parse_name(text: &str) -> Result<String, String> {
    match (1..=NAME_BYTES_MAX).contains(&text.len()) {
        true => Ok(text.to_owned()),
        false => Err(format!("expected 1 to {NAME_BYTES_MAX} bytes of text")),
    }
}

fn to_json(value: &(impl Serialize + ?Sized)) -> Box<RawValue> {
    serde_json::value::to_raw_value(value).expect("every map has text keys")
}
