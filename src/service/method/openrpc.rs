//! `rpc.discover`: the method table as an OpenRPC document.
//!
//! Source: OpenRPC Specification 1.3.2.

use serde_json::{Value, json};

use super::shape::json;
use super::{Method, Param, Run, Scope, Table, Takes};

/// The JSON type of each parameter, by name. A name means the same in every method, except for
/// those in [`TYPE_EXCEPTIONS`].
const TYPES: [(&str, &str); 9] = [
    (
        "string",
        "access_key action address admit after allow as at base64 bucket bytes_base64 certificate \
         code cond consistency count delimiter dest disk dismiss enc encoding event fingerprint \
         grant group head_base64 host id invitation key kind label lang language method mode name \
         node origin password path peer pem prefix report scope secret service share site split \
         sponsoring_node src store target text through to type unshare url user usn value_base64 \
         version zone",
    ),
    (
        "integer",
        "after_s agree by duration every_s expires_s held keep_days keep_s lease limit max_bytes \
         number offset rate_kib replicas since timeout ttl_s wait_s wrap",
    ),
    (
        "boolean",
        "accept_removals all before_change cached copy_now default degraded discard downgrade dry \
         each exact expired force has_sheet history last local loop map_port nearby normal now old \
         on parallel partial paused public remove_new removed replace restore resume retry serve \
         stop sweep trash triggers undo versions warn",
    ),
    (
        "array",
        "aliases carry devices elements else fields if keys leave_out methods paths routes then \
         timers",
    ),
    ("string array", "reach"),
    ("object", "headers"),
    ("string null", "expect"),
    ("string integer", "as_of time written_after"),
    (
        "string number boolean array object null",
        "defaults params val value weekdays",
    ),
];
/// Method, parameter and type.
const TYPE_EXCEPTIONS: [(&str, &str, &str); 10] = [
    ("put_entry", "expect", "integer null"),
    ("remove_entry", "expect", "integer null"),
    ("get_node_events", "after", "integer"),
    ("get_messages", "after", "integer"),
    ("get_script_log", "after", "integer"),
    ("set_fields", "fields", "object"),
    ("set_program", "triggers", "array"),
    ("set_history", "dismiss", "boolean"),
    ("undo_objects", "count", "boolean"),
    ("purge_history", "count", "boolean"),
];

/// The discovery method.
pub(super) const METHODS: &[Method] = &[Method {
    name: "rpc.discover",
    aliases: &[],
    reads: true,
    scope: Scope::Read,
    takes: Takes::Params(&[]),
    result: "an OpenRPC document",
    doc: "Describes the built-in methods for code generators and API browsers.",
    run: Run::Here(|env, _| {
        let table = Table::standard();
        let methods: Vec<Value> = table.methods().iter().map(|it| describe(it)).collect();
        json(&json!({
            "openrpc": "1.3.2",
            "info": {"title": "roundel", "version": env.version},
            "servers": [{"name": env.name, "url": format!("http://{}/jsonrpc", env.endpoint)}],
            "methods": methods,
        }))
    }),
}];

fn describe(method: &Method) -> Value {
    let params = match method.takes {
        Takes::Params(params) => params,
        Takes::Anything => &[],
    };
    let params = params.iter().map(|param| {
        let types: Vec<&str> = type_of(method, param).into_iter().flatten().collect();
        let types = match types[..] {
            [only] => json!(only),
            _ => json!(types),
        };
        json!({"name": param.name, "description": param.kind, "required": param.required,
            "schema": {"type": types}})
    });
    let schema = match method.result.starts_with('{') {
        true => json!({"type": "object"}),
        false => json!({}),
    };
    json!({
        "name": method.name,
        "summary": method.doc,
        "x-scope": method.scope,
        "params": params.collect::<Vec<Value>>(),
        "result": {"name": "result", "description": method.result, "schema": schema},
    })
}

fn type_of(method: &Method, param: &Param) -> Option<impl Iterator<Item = &'static str>> {
    let mut exceptions = TYPE_EXCEPTIONS.iter();
    let exception = exceptions.find(|it| (it.0, it.1) == (method.name, param.name));
    let has_name = |(_, names): &&(&str, &str)| names.split(' ').any(|name| name == param.name);
    let usual = || TYPES.iter().find(has_name).map(|it| it.0);
    Some(exception.map(|it| it.2).or_else(usual)?.split(' '))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_parameter_has_a_type_and_required_ones_come_first() {
        for method in Table::standard().methods() {
            let Takes::Params(params) = method.takes else {
                continue;
            };
            assert!(
                params.is_sorted_by_key(|it| !it.required),
                "{}",
                method.name
            );
            for param in params {
                let name = (method.name, param.name);
                assert!(type_of(method, param).is_some(), "add {name:?} to TYPES");
            }
        }
    }
}
