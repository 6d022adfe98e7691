//! Stored timers may have a time zone in a spelling that POSIX forbids, such as `ET5` or `IST-5:3`.

/// Returns the same rule with names of three letters, and numbers of the width that POSIX asks for.
pub fn posix_rule(mut rest: &str) -> String {
    let mut rule = String::new();
    while let Some(first) = rest.chars().next() {
        let end = match first {
            '<' => rest.find('>').map(|at| at + 1),
            '0'..='9' => rest.find(|it: char| !it.is_ascii_digit()),
            'A'..='Z' | 'a'..='z' => rest.find(|it: char| !it.is_ascii_alphabetic()),
            _ => Some(first.len_utf8()),
        };
        let (word, after) = rest.split_at(end.unwrap_or(rest.len()));
        let is_name = (first == '<' || first.is_ascii_alphabetic()) && !rule.contains(',');
        match word.parse::<u32>() {
            Ok(number) if rule.ends_with(':') => rule += &format!("{number:02}"),
            Ok(number) => rule += &number.to_string(),
            _ if is_name && matches!(word.trim_matches(['<', '>']).len(), 1 | 2) => rule += "ZZZ",
            _ => rule += word,
        }
        rest = after;
    }
    rule
}
