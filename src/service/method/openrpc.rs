//! Describes the methods: as an OpenRPC document for `rpc.discover`, and as short summaries.
//!
//! Source: OpenRPC Specification 1.3.2.

use schemars::generate::SchemaSettings;
use serde_json::{Value, json};

use super::{Method, Outcome, Takes};
use crate::context::CallContext;
use crate::{Service, methods};

/// The levels of objects whose members the summary of a result names.
const SUMMARY_DEPTH: usize = 2;

methods! {
    /// Describes the built-in methods for code generators and API browsers.
    discover as "rpc.discover": Read, Ring, Reads, Plain;
}

async fn discover(service: &Service, (): (), _: &CallContext) -> Outcome<Value> {
    let (env, methods) = (service.env(), service.table().methods());
    Ok(json!({
        "openrpc": "1.3.2",
        "info": {"title": "roundel", "version": env.version},
        "servers": [{"name": env.name, "url": format!("http://{}/jsonrpc", env.endpoint)}],
        "methods": Value::from_iter(methods.iter().map(|it| it.describe())),
    }))
}

impl Method {
    /// Returns the members of the result, like `{items: [{key, version}], next?}`.
    pub fn result_summary(&self) -> String {
        summary(&self.result_schema(), SUMMARY_DEPTH).unwrap_or_else(|| "JSON".to_owned())
    }

    fn result_schema(&self) -> Value {
        let settings = SchemaSettings::draft07().for_serialize();
        let mut generator = settings
            .with(|it| it.inline_subschemas = true)
            .into_generator();
        ((self.signature)().result)(&mut generator).to_value()
    }

    fn describe(&self) -> Value {
        let params = match self.takes() {
            Takes::Params(params) => params,
            Takes::Anything => &[],
        };
        let params = params.iter().map(|param| {
            let types = match param.types.contains(' ') {
                true => Value::from_iter(param.types.split(' ')),
                false => param.types.into(),
            };
            json!({"name": param.name, "description": param.doc, "required": param.required,
                "schema": {"type": types}})
        });
        let schema = self.result_schema();
        let description = summary(&schema, SUMMARY_DEPTH).unwrap_or_else(|| "JSON".to_owned());
        // OpenRPC's tools expect an object where JSON Schema allows `true`.
        let schema = if schema.is_object() {
            schema
        } else {
            json!({})
        };
        json!({
            "name": self.name,
            "summary": self.doc,
            "x-scope": self.scope,
            "params": Value::from_iter(params),
            "result": {"name": "result", "description": description, "schema": schema},
        })
    }
}

/// Names the members of the objects in a schema, if it has any.
fn summary(schema: &Value, depth: usize) -> Option<String> {
    if let Some(variants) = schema["anyOf"].as_array() {
        let variants = Vec::from_iter(variants.iter().filter_map(|it| summary(it, depth)));
        return (!variants.is_empty()).then(|| variants.join(" or "));
    } else if schema["items"].is_object() {
        return summary(&schema["items"], depth).map(|it| format!("[{it}]"));
    }
    let members = schema["properties"].as_object().filter(|_| depth > 0)?;
    let required = schema["required"].as_array().into_iter().flatten();
    let required = Vec::from_iter(required.filter_map(Value::as_str));
    let optional = members
        .keys()
        .map(String::as_str)
        .filter(|it| !required.contains(it));
    let names = required
        .iter()
        .map(|it| (*it, ""))
        .chain(optional.map(|it| (it, "?")));
    let names = names.map(|(name, mark)| match summary(&members[name], depth - 1) {
        Some(inner) => format!("{name}{mark}: {inner}"),
        None => format!("{name}{mark}"),
    });
    Some(format!("{{{}}}", Vec::from_iter(names).join(", ")))
}
