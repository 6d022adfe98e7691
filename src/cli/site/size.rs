//! Parses sizes and rates on the command line: `200G`, `1.5TB`, `512K`.

const KIB: u64 = 1_024;

/// Parses a size into bytes. `G` and `GiB` are powers of 1,024, and `GB` is a power of 1,000.
pub(super) fn bytes(text: &str) -> Result<u64, String> {
    parse(text, 1).ok_or_else(|| "expected a size, such as 500M, 200G or 1.5T".to_owned())
}

/// Parses a rate into KiB/s, which is also the unit of a plain number.
pub(super) fn rate_kib(text: &str) -> Result<u64, String> {
    let bytes = parse(text.strip_suffix("/s").unwrap_or(text), KIB);
    let expected = "expected KiB per second, such as 256, or a rate with a unit, such as 2M";
    Ok(bytes.ok_or(expected)? / KIB)
}

fn parse(text: &str, plain_unit: u64) -> Option<u64> {
    let unit = text.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
    let number: f64 = text[..text.len() - unit.len()].parse().ok()?;
    let factor = match unit.trim_start().to_ascii_uppercase().as_bytes() {
        [] => plain_unit,
        [b'B'] => 1,
        [prefix, rest @ ..] => {
            let power = (1..).zip(b"KMGT").find(|(_, it)| *it == prefix)?.0;
            match rest {
                b"" | b"IB" => KIB.pow(power),
                b"B" => 1_000_u64.pow(power),
                _ => return None,
            }
        }
    };
    let bytes = (number * factor as f64).round();
    let is_valid = (1.0..u64::MAX as f64).contains(&bytes);
    is_valid.then_some(bytes as u64)
}
