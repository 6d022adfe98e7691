//! The past of a key as CSV (RFC 4180).

use roundel_base::time::to_civil;

use super::query::{KeyPast, PastValue};

impl KeyPast {
    /// Returns a header and one row for each reading or step. Times are in UTC.
    pub fn to_csv(&self) -> Vec<u8> {
        let time = |ms: u64| to_civil(ms as i64).strftime("%FT%T%.3fZ").to_string();
        let header = match self.steps {
            Some(_) => &["time", "count", "min", "mean", "max"][..],
            None => &["time", "value"],
        };
        let readings = (self.readings.iter().flatten()).map(|it| vec![time(it.time_ms), cell(it)]);
        let steps = self.steps.iter().flatten().map(|it| {
            let numbers = [it.count as f64, it.min, it.mean, it.max].map(|it| it.to_string());
            Vec::from_iter([time(it.time_ms)].into_iter().chain(numbers))
        });
        let (mut writer, fits) = (csv::Writer::from_writer(Vec::new()), "a vector has room");
        writer.write_record(header).expect(fits);
        (readings.chain(steps)).for_each(|row| writer.write_record(row).expect(fits));
        writer.into_inner().expect(fits)
    }
}

/// Returns a value as text that no spreadsheet takes for a formula.
fn cell(reading: &PastValue) -> String {
    let text = match (&reading.value, &reading.value_base64) {
        (Some(json), _) => serde_json::from_str(json.get()).unwrap_or(json.get().to_owned()),
        (None, bytes) => bytes.clone().unwrap_or_default(),
    };
    let is_formula = text.trim_start().starts_with(['=', '+', '-', '@']);
    match is_formula && !text.parse().is_ok_and(f64::is_finite) {
        true => format!("'{text}"),
        false => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_stays_text_and_numbers_stay_numbers() {
        let json = r#"{"readings": [{"time_ms": 1500, "value": -2.5}, {"value": "=1+1"},
            {"value": " @a"}, {"value": {"a":1,"b":2}}, {"value_base64": "+/8="}]}"#;
        let past: KeyPast = serde_json::from_str(json).unwrap();
        let csv = String::from_utf8(past.to_csv()).unwrap();
        assert!(
            csv.starts_with("time,value\n1970-01-01T00:00:01.500Z,-2.5\n"),
            "{csv}"
        );
        let cells = Vec::from_iter(csv.lines().skip(2).map(|it| it.split_once(',').unwrap().1));
        assert_eq!(cells, ["'=1+1", "' @a", r#""{""a"":1,""b"":2}""#, "'+/8="]);
    }
}
