//! `cargo bench`: measures roundel, comparable systems and bare servers in turn on this machine.
//!
//! Each row of the table in [`row`] starts the systems that it compares one after the other, each
//! on a fresh data directory, repeats that, and returns figures. Goals are ratios between medians
//! of one run. No timing is asserted: a goal that a busy machine would distort is reported as "not
//! judged".
//!
//! The same binary provides the reference servers: `bare ceiling`, `bare hello` and `bare echo` do
//! the least work possible.

mod argument;
mod bare;
mod ceiling;
mod drawing;
mod etcd;
mod fault;
mod figure;
mod file;
mod goal;
mod lan;
mod machine;
mod measure;
mod nats;
mod ours;
mod process;
mod redis;
mod report;
mod row;
mod serf;
mod slow_storage;
#[path = "../scale/survey.rs"]
mod survey;
mod table;
#[path = "../scale/world.rs"]
#[allow(dead_code)]
mod world;

use std::process::ExitCode;

use argument::Args;
use clap::Parser;
use fault::Fault;
use machine::CpuMonitor;
use report::{Baseline, Report, RowReport};
use row::{Context, Row};

/// The program that Cargo built for this target.
const ROUNDEL: &str = env!("CARGO_BIN_EXE_roundel");

fn main() -> ExitCode {
    let argv: Vec<String> = std::env::args().skip(1).collect();
    if let Some((bare::SUBCOMMAND, args)) =
        argv.split_first().map(|(word, args)| (word.as_str(), args))
    {
        return bare::main(args);
    }
    let args = Args::parse();
    match run(&args) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(fault) => {
            eprintln!("bench: {fault}");
            ExitCode::FAILURE
        }
    }
}

/// Runs the selected rows and writes the report. Returns false if a row failed.
fn run(args: &Args) -> Result<bool, Fault> {
    let rows = row::select(&args.rows, &args.skip)?;
    if args.list {
        for row in rows {
            println!("{:<12} {}", row.format_numbers(), row.name);
        }
        return Ok(true);
    }
    let baseline = args.baseline.as_deref().map(Baseline::read).transpose()?;
    let context = Context::new(args)?;
    let mut report = Report::begin(&context, args)?;
    println!("{}", report.preamble());
    for row in rows {
        report.rows.push(run_row(row, &context)?);
    }
    report.end(&context)?;
    println!("{}", report.text(baseline.as_ref()));
    report.write(&args.out)?;
    println!(
        "written: {}/report.json, report.md, report.svg",
        args.out.display()
    );
    Ok(report.rows.iter().all(|row| row.failed.is_none()))
}

fn run_row(row: &Row, context: &Context) -> Result<RowReport, Fault> {
    eprintln!("row {}: {}", row.format_numbers(), row.name);
    let conditions = CpuMonitor::begin()?;
    let outcome = (row.run)(context);
    let foreign = conditions.foreign_share()?;
    let (figures, failed) = match outcome {
        Ok(figures) => (figures, None),
        Err(fault) => {
            eprintln!("row {} failed: {fault}", row.format_numbers());
            (Vec::new(), Some(fault.to_string()))
        }
    };
    Ok(RowReport {
        numbers: row.numbers.to_vec(),
        name: row.name.to_owned(),
        seconds: conditions.elapsed().as_secs_f64(),
        foreign_cpu_share: foreign,
        failed,
        figures,
        judged: Vec::new(),
    })
}
