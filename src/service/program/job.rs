//! The methods that run code once, and that show the log of runs.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use roundel_wire::jsonrpc::Json;

use super::define::{self, TIMEOUT_MS_DEFAULT, TIMEOUT_MS_MAX};
use super::log::{Line, Run, lasts};
use super::run::{JOB, Work};
use crate::context::CallContext;
use crate::method::{Outcome, Raw};
use crate::{Service, methods, params};

methods! {
    /// Runs JavaScript once, and returns the value of its last statement. Requires an authenticated
    /// caller.
    post_job: Write, Ring, Reads, Plain;
    /// Shows recent script runs on this board and their output.
    get_script_log: Write, Ring, Reads, Plain;
}

params! {
    struct Job {
        /// JavaScript
        code: String,
        /// "js"
        lang: Option<String>,
        /// alias of lang
        language: Option<String>,
        /// "none" or "base64"
        enc: Option<String>,
        /// alias of enc
        encoding: Option<String>,
        /// time limit of a run in milliseconds, 1000 by default
        timeout: Option<u64> = 1..=TIMEOUT_MS_MAX,
        /// any JSON, which the code sees as params
        params: Raw,
    }

    struct Runs {
        /// only runs of this definition; "job" for posted code
        name: Option<String>,
        /// a run's sequence number
        after: Option<u64>,
        /// true: only the last run of each definition, without its output
        last: bool,
    }
}

/// The result of `get_script_log`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ScriptLog {
    pub runs: Vec<Run>,
    pub lines: Vec<Line>,
    pub next: u64,
}

async fn post_job(service: &Service, params: Job, context: &CallContext) -> Outcome {
    service.authorize_code(context)?;
    let (language, encoding) = (
        params.lang.or(params.language),
        params.enc.or(params.encoding),
    );
    let work = Work {
        name: JOB.into(),
        realm: None,
        code: define::code(params.code, language, encoding)?,
        function: None,
        params: params.params.json().unwrap_or(Json::NULL).text().into(),
        time_max: Duration::from_millis(params.timeout.unwrap_or(TIMEOUT_MS_DEFAULT as u64)),
        parallel: true,
        rights: service.scripts().rights(context.caller),
    };
    service.scripts().run_work(work, context.clone()).await
}

async fn get_script_log(service: &Service, params: Runs, _: &CallContext) -> Outcome<ScriptLog> {
    let log = &service.scripts().state.log;
    let (runs, lines, next) = log.after(params.name.as_deref(), params.after.unwrap_or(0));
    let (runs, lines) = match params.last {
        true => (lasts(runs), Vec::new()),
        false => (runs, lines),
    };
    Ok(ScriptLog { runs, lines, next })
}
