//! Merges the parameters of a request with the defaults of an alias.
//!
//! If both are objects, the request's members win and the defaults add the missing ones. If both
//! are arrays, the request's elements come first. Otherwise only the request's parameters are used,
//! unless they are empty: many clients send `{}` for no parameters.
//!
//! Source: `set_alias` of Round's RPC methods.

use serde_json::value::RawValue;

use roundel_wire::jsonrpc::Json;

/// Returns the parameters with which the method is called, as JSON.
pub(super) fn merge(given: Option<Json<'_>>, defaults: Option<&RawValue>) -> Option<String> {
    let Some(defaults) = defaults.map(Json::from_raw) else {
        return given.map(|given| given.text().to_owned());
    };
    let Some(given) = given else {
        return Some(defaults.text().to_owned());
    };
    let inner = |json: Json<'_>, open: char| {
        let text = json.text().trim();
        let text = text.strip_prefix(open)?;
        Some(text[..text.len() - 1].trim().to_owned())
    };
    if let (Some(mut members), Some(more)) = (given.members(), defaults.members()) {
        for (name, value) in more {
            if !members.iter().any(|(known, _)| *known == name) {
                members.push((name, value));
            }
        }
        let members = members.iter().map(|(name, value)| {
            let name = serde_json::to_string(name).expect("a string can be written as JSON");
            format!("{name}:{}", value.text())
        });
        return Some(format!("{{{}}}", members.collect::<Vec<_>>().join(",")));
    }
    if let (Some(first), Some(rest)) = (inner(given, '['), inner(defaults, '[')) {
        let comma = if first.is_empty() || rest.is_empty() {
            ""
        } else {
            ","
        };
        return Some(format!("[{first}{comma}{rest}]"));
    }
    let is_empty = matches!(given.text(), "{}" | "[]");
    let chosen = if is_empty { defaults } else { given };
    Some(chosen.text().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_fill_in_missing_parameters() {
        for (given, defaults, merged) in [
            (r#"{"a":1}"#, r#"{"a":2,"b":3}"#, r#"{"a":1,"b":3}"#),
            ("[1]", "[2, 3]", "[1,2, 3]"),
            ("[ ]", "[2]", "[2]"),
            ("[1]", r#"{"a":1}"#, "[1]"),
            ("7", "\"hello\"", "7"),
            ("{}", "\"hello\"", "\"hello\""),
        ] {
            let defaults = RawValue::from_string(defaults.to_owned()).unwrap();
            let given = Json::parse(given).unwrap();
            assert_eq!(merge(Some(given), Some(&defaults)).unwrap(), merged);
            assert_eq!(merge(None, Some(&defaults)).unwrap(), defaults.get());
        }
        assert_eq!(merge(None, None), None);
    }
}
