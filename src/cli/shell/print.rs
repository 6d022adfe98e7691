//! Pretty-prints JSON, preserving the order of members and the spelling of numbers.
//!
//! The printer works on the text, because parsing into values would round long numbers.

use crate::output::out::{Paint, escaped};

/// Spaces for each level of nesting.
const INDENT: usize = 2;

/// Indents JSON, and escapes the control characters that JSON allows in strings.
///
/// Invalid JSON produces unspecified output, but never a panic.
pub fn pretty(json: &str, paint: Paint) -> String {
    let mut out = String::with_capacity(json.len() * 2);
    let mut depth = 0usize;
    let mut rest = json.trim_start();
    while let Some(c) = rest.chars().next() {
        let token = token(rest);
        rest = rest[token.len()..].trim_start();
        match c {
            '{' | '[' => {
                out.push(c);
                if let Some(after) = rest.strip_prefix(['}', ']']) {
                    out.push_str(&rest[..1]);
                    rest = after.trim_start();
                } else {
                    depth += 1;
                    newline(&mut out, depth);
                }
            }
            '}' | ']' => {
                depth = depth.saturating_sub(1);
                newline(&mut out, depth);
                out.push(c);
            }
            ',' => {
                out.push(c);
                newline(&mut out, depth);
            }
            ':' => out.push_str(": "),
            '"' if rest.starts_with(':') => out.push_str(&paint.strong(&escaped(token))),
            '"' => out.push_str(&paint.good(&escaped(token))),
            _ => out.push_str(&escaped(token)),
        }
    }
    out
}

fn newline(out: &mut String, depth: usize) {
    out.push('\n');
    out.extend(std::iter::repeat_n(' ', depth * INDENT));
}

/// Returns the token at the start of `text`.
fn token(text: &str) -> &str {
    let end = match text.as_bytes().first() {
        Some(b'"') => {
            let mut escaped = false;
            let closing = |c: char| {
                c == '"' && !escaped || {
                    escaped = c == '\\' && !escaped;
                    false
                }
            };
            text[1..].find(closing).map(|at| at + 2)
        }
        Some(b'{' | b'}' | b'[' | b']' | b',' | b':') => Some(1),
        _ => text.find(|c: char| c.is_whitespace() || "{}[],:\"".contains(c)),
    };
    &text[..end.unwrap_or(text.len())]
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn json_is_indented_and_numbers_are_unchanged() {
        let json = "{\"a\":[1.50,{}, [] ],\"b\":\"x\\\",y\" , \"c\":12345678901234567890123}";
        let lines = [
            "{",
            "  \"a\": [",
            "    1.50,",
            "    {},",
            "    []",
            "  ],",
            "  \"b\": \"x\\\",y\",",
            "  \"c\": 12345678901234567890123",
            "}",
        ];
        assert_eq!(pretty(json, Paint::PLAIN), lines.join("\n"));
        assert_eq!(pretty(" null ", Paint::PLAIN), "null");
    }

    #[test]
    fn control_characters_in_strings_are_escaped() {
        let printed = pretty("\"a\u{9b}2J\u{202e}\"", Paint::COLOURED);
        let controls = ['\u{9b}', '\u{202e}'];
        assert!(!printed.contains(controls), "{printed:?}");
    }

    proptest! {
        #[test]
        fn any_text_prints_without_panic(text in "\\PC{0,60}") {
            pretty(&text, Paint::COLOURED);
        }

        #[test]
        fn pretty_printing_preserves_the_value(
            texts in proptest::collection::btree_map("[a-z\"\\\\]{0,5}", "[ -~é]{0,9}", 0..5),
        ) {
            let json = serde_json::to_string(&texts).unwrap();
            let again: std::collections::BTreeMap<String, String> =
                serde_json::from_str(&pretty(&json, Paint::PLAIN)).unwrap();
            prop_assert_eq!(again, texts);
        }
    }
}
