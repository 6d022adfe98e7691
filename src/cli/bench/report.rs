//! Prints the results of a load, as text or JSON.

use std::io::{self, Write};
use std::net::SocketAddr;
use std::time::Duration;

use serde_json::{Value, json};

use super::load::{Measured, Tally};
use super::{Args, Mix};
use crate::client::rpc::RpcError;
use crate::output::out::{Out, escaped, table};
use roundel_base::text::counted;

/// The reported percentiles, with their JSON member names.
const PERCENTILES: [(f64, &str); 4] = [
    (50.0, "p50_ms"),
    (90.0, "p90_ms"),
    (99.0, "p99_ms"),
    (99.9, "p999_ms"),
];

/// The data of one report.
pub(super) struct Report<'a> {
    pub(super) args: &'a Args,
    pub(super) address: SocketAddr,
    pub(super) measured: &'a Measured<RpcError>,
    /// The CPU time of the load generator.
    pub(super) cpu: Duration,
    pub(super) interrupted: bool,
    /// The number of keys that were not removed.
    pub(super) left: u64,
}

impl Report<'_> {
    /// Writes the report as text, or as JSON with `--json`.
    ///
    /// # Errors
    /// Any I/O error from the write.
    pub(super) fn write(&self, out: &mut Out) -> io::Result<()> {
        match self.args.client.json {
            true => writeln!(out, "{}", self.json()),
            false => self.text(out),
        }
    }

    fn tallies(&self) -> impl Iterator<Item = (&'static str, &Tally)> {
        let both = [
            ("put", &self.measured.writes),
            ("get", &self.measured.reads),
        ];
        let is_selected = |name: &str| match self.args.operation {
            Mix::Put => name == "put",
            Mix::Get => name == "get",
            Mix::Mixed => true,
        };
        both.into_iter().filter(move |(name, _)| is_selected(name))
    }

    fn cpu_ms_per_operation(&self) -> f64 {
        match self.measured.all().count() {
            0 => 0.0,
            count => self.cpu.as_secs_f64() * 1e3 / count as f64,
        }
    }

    fn json(&self) -> Value {
        let args = self.args;
        let measured = self.measured;
        let mut report = json!({
            "address": self.address,
            "operation": args.operation,
            "clients": args.clients,
            "rate": args.rate,
            "keys": args.keys,
            "value_bytes": args.value_bytes,
            "consistency": args.consistency,
            "seconds": measured.elapsed.as_secs_f64(),
            "failed": measured.failed,
            "first_error": measured.first_error.as_ref().map(ToString::to_string),
            "unserved": measured.unserved,
            "loader_cpu_ms_each": self.cpu_ms_per_operation(),
            "interrupted": self.interrupted,
            "left": self.left,
        });
        for (name, tally) in self.tallies() {
            let mut stats = json!({
                "count": tally.count(),
                "per_second": measured.per_second(tally),
                "max_ms": tally.longest_ms(),
            });
            for (percentile, member) in PERCENTILES {
                stats[member] = json!(tally.percentile_ms(percentile));
            }
            report[name] = stats;
        }
        report
    }

    fn text(&self, out: &mut Out) -> io::Result<()> {
        let (args, measured) = (self.args, self.measured);
        let pace = match args.rate {
            None => "one request after the other".to_owned(),
            Some(rate) => format!("{} per second", counted(rate, "request")),
        };
        writeln!(
            out,
            "{} at {}, {pace}, {:.1} s{}; {}, values of {}\n",
            counted(args.clients, "client"),
            self.address,
            measured.elapsed.as_secs_f64(),
            match self.interrupted {
                true => " (interrupted)",
                false => "",
            },
            counted(args.keys, "key"),
            counted(args.value_bytes, "byte"),
        )?;
        let header = ["", "COUNT", "/S", "P50", "P90", "P99", "P99.9", "MAX"];
        let mut rows = Vec::new();
        for (name, tally) in self.tallies() {
            let mut row = vec![name.to_owned(), tally.count().to_string()];
            row.push(format!("{:.0}", measured.per_second(tally)));
            let times = PERCENTILES.map(|(percentile, _)| tally.percentile_ms(percentile));
            let times = times.into_iter().chain([tally.longest_ms()]);
            row.extend(times.map(|ms| format!("{ms:.2} ms")));
            rows.push(row);
        }
        write!(out, "{}", table(&header, rows, out.paint))?;
        writeln!(
            out,
            "\nThe load generator used {:.3} ms of processor time for each request.",
            self.cpu_ms_per_operation()
        )?;
        if measured.unserved > 0 {
            let unserved = counted(measured.unserved, "scheduled request");
            writeln!(
                out,
                "{}",
                out.paint.warn(&format!(
                    "{unserved} could not be sent because every client was busy. Lower --rate, or \
                     raise --clients."
                ))
            )?;
        }
        if measured.failed > 0 {
            let why = measured.first_error.as_ref().map(ToString::to_string);
            let message = format!(
                "{} failed; first error: {}",
                counted(measured.failed, "request"),
                escaped(&why.unwrap_or_else(|| "no answer".to_owned()))
            );
            writeln!(out, "{}", out.paint.bad(&message))?;
        }
        Ok(())
    }
}
