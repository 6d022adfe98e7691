//! A realm: a separate JavaScript engine that holds the code of one definition.
//!
//! A realm has its own heap, stack and time limit, and no files, modules or timers. Its code can
//! reach only `prelude.js`, which calls the [`Board`]. It serves one run at a time.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use rquickjs::atom::PredefinedAtom;
use rquickjs::context::EvalOptions;
use rquickjs::convert::{Coerced, List};
use rquickjs::{Context, Ctx, Function, Object, Persistent, Runtime, Value};

use roundel_base::limit;
use roundel_script::{Fault, HostCall, HostReply, RunId, line_bytes};

use super::heap::Heap;
use crate::worker::{
    CALLS_MAX, HEAP_BYTES_MAX, IDLE_HEAP_BYTES_MAX, LINE_BYTES_MAX, STACK_BYTES_MAX,
    TRUNCATION_NOTICE,
};

const PRELUDE: &str = include_str!("../prelude.js");
/// Evaluates a text as a whole: its last value is the result, and its declarations do not outlive
/// it. The text is not a named parameter, because the code could see that.
const EVAL_WRAPPER: &str = "(function (params, event) { return eval(arguments[2]); })";
/// File names in the engine's stack traces: our code, the owner's code, and a text evaluated as a
/// whole.
const PRELUDE_FILE: &str = "roundel";
const CODE_FILE: &str = "script";
const INPUT_FILE: &str = "<input>";

/// Longer events are not cached for comparison with the next.
const EVENT_CACHED_BYTES_MAX: usize = 256;

/// Maximum size of a script's error message.
const REASON_BYTES_MAX: usize = 1_024;

/// A run does not start with less memory than this, because an empty realm needs part of it.
const HEAP_BYTES_MIN: usize = 512 << 10;

/// The source of a realm.
#[derive(Clone, Debug)]
pub struct Source {
    /// The JavaScript code.
    pub code: String,
    /// The function to call. If `None`, the code is evaluated as a whole.
    pub function: Option<String>,
    /// JSON that describes this board, exposed as `ring.me`.
    pub me: String,
}

/// The board, as seen by a script.
pub trait Board {
    /// Makes a host call and waits for the reply.
    fn ask(&self, run: RunId, asked: HostCall) -> HostReply;
    /// Returns the total extension of all runs' deadlines so far. Any increase during
    /// [`ask`](Board::ask) belongs to the calling run.
    fn extended(&self) -> Duration {
        Duration::ZERO
    }
    /// Prints a line of a run's output.
    fn print(&self, run: RunId, line: String);
}

/// A run in progress, with its remaining budgets.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    run: RunId,
    time: Duration,
    end: Instant,
    calls: usize,
    line_bytes: usize,
    /// The memory limit of the run's realm.
    heap_bytes: usize,
    /// The run was interrupted, or a reply arrived, after its deadline.
    is_late: bool,
}

impl Progress {
    /// Creates the budgets of a run that starts now.
    pub fn new(run: RunId, time: Duration) -> Progress {
        Progress {
            run,
            time,
            end: Instant::now() + time,
            calls: CALLS_MAX,
            line_bytes: LINE_BYTES_MAX,
            heap_bytes: HEAP_BYTES_MAX,
            is_late: false,
        }
    }

    /// Reduces the memory limit for a run nested in runs that hold `outer_bytes` of the shared
    /// budget.
    ///
    /// # Errors
    /// [`Fault::Room`] if too little is left.
    pub fn within(self, outer_bytes: usize) -> Result<Progress, Fault> {
        match HEAP_BYTES_MAX.saturating_sub(outer_bytes) {
            heap_bytes @ HEAP_BYTES_MIN.. => Ok(Progress { heap_bytes, ..self }),
            _ => Err(no_memory()),
        }
    }
}

/// An engine with the code of one source.
pub struct Instance {
    // Fields are dropped in this order: values that live in an engine must go before the engine.
    entry: Persistent<Function<'static>>,
    event: RefCell<LastEvent>,
    context: Context,
    progress: Rc<Cell<Progress>>,
    heap: Heap,
}

/// The event of the last run. It is cached because every method call has the same event.
#[derive(Default)]
struct LastEvent {
    text: String,
    /// A compiled function that recreates the event in a tenth of the time of parsing JSON. Created
    /// on first use.
    make: Option<Persistent<Function<'static>>>,
}

impl Instance {
    /// Compiles the code. If the source names a function, also runs the top level, which defines
    /// it.
    ///
    /// # Errors
    /// [`Fault`].
    pub fn new(
        source: &Source,
        board: Rc<dyn Board>,
        progress: Progress,
    ) -> Result<Instance, Fault> {
        let heap = Heap::default();
        let runtime = Runtime::new_with_alloc(heap.clone()).map_err(|_| no_memory())?;
        runtime.set_memory_limit(progress.heap_bytes);
        runtime.set_max_stack_size(STACK_BYTES_MAX);
        let progress = Rc::new(Cell::new(progress));
        let watched = progress.clone();
        runtime.set_interrupt_handler(Some(Box::new(move || is_late(&watched))));
        let context = Context::full(&runtime).map_err(|_| no_memory())?;
        let entry = context.with(|ctx| {
            let entry = prepare(&ctx, source, board, &progress);
            let entry = entry.map_err(|error| fault(&ctx, &error, progress.get()))?;
            let entry = entry.ok_or_else(|| Fault::Compile {
                reason: format!(
                    "the code does not define a function {}",
                    source.function.as_deref().unwrap_or_default()
                ),
                line: None,
            })?;
            let kind = entry.get::<_, String>(PredefinedAtom::SymbolToStringTag);
            if kind.is_ok_and(|kind| kind.starts_with("Async")) {
                return Err(Fault::Compile {
                    reason: "async functions are not supported; calls in scripts are synchronous, \
                        so remove async and await"
                        .into(),
                    line: None,
                });
            }
            Ok(Persistent::save(&ctx, entry))
        })?;
        Ok(Instance {
            entry,
            event: RefCell::default(),
            context,
            progress,
            heap,
        })
    }

    /// Calls the function, or evaluates `whole`. Returns the result as JSON.
    ///
    /// # Errors
    /// [`Fault`].
    pub fn run(
        &self,
        progress: Progress,
        params: &str,
        event: &str,
        whole: Option<&str>,
    ) -> Result<String, Fault> {
        self.progress.set(progress);
        self.context.runtime().set_memory_limit(progress.heap_bytes);
        self.context.with(|ctx| {
            let call = || {
                let (params, event) = (ctx.json_parse(params)?, self.event(&ctx, event)?);
                let entry = self.entry.clone().restore(&ctx)?;
                let value: Value = match whole {
                    Some(code) => entry.call((params, event, code))?,
                    None => entry.call((params, event))?,
                };
                json(&ctx, value)
            };
            let result = call().map_err(|error| fault(&ctx, &error, self.progress.get()));
            match self.progress.get().is_late {
                true => Err(Fault::Late(progress.time)),
                false => result,
            }
        })
    }

    fn event<'js>(&self, ctx: &Ctx<'js>, text: &str) -> rquickjs::Result<Value<'js>> {
        let mut last = self.event.borrow_mut();
        if last.text != text {
            *last = LastEvent::default();
            if text.len() <= EVENT_CACHED_BYTES_MAX {
                text.clone_into(&mut last.text);
            }
            return ctx.json_parse(text);
        }
        let make = match &last.make {
            Some(make) => make.clone().restore(ctx)?,
            // JSON is valid JavaScript, except that a `__proto__` member would set the prototype.
            None if text.contains("__proto__") || text.contains('\\') => {
                return ctx.json_parse(text);
            }
            None => {
                let make: Function =
                    ctx.eval_with_options(format!("() => ({text})"), options(PRELUDE_FILE))?;
                last.make = Some(Persistent::save(ctx, make.clone()));
                make
            }
        };
        make.call(())
    }

    /// Returns the memory that the instance uses.
    pub fn bytes(&self) -> usize {
        self.heap.bytes()
    }

    /// Returns whether the instance retains more memory than is allowed between runs.
    pub fn is_large(&self) -> bool {
        self.heap.bytes() > IDLE_HEAP_BYTES_MAX
    }
}

fn is_late(progress: &Cell<Progress>) -> bool {
    let mut now = progress.get();
    now.is_late |= Instant::now() >= now.end;
    progress.set(now);
    now.is_late
}

fn no_memory() -> Fault {
    let max_mib = HEAP_BYTES_MAX >> 20;
    Fault::Room(format!(
        "the script exceeded the memory limit of {max_mib} MiB, which it shares with the scripts \
         that called it"
    ))
}

/// Installs the prelude and the code, and returns the function that a run calls. Returns `None` if
/// the code defines no such function.
fn prepare<'js>(
    ctx: &Ctx<'js>,
    source: &Source,
    board: Rc<dyn Board>,
    progress: &Rc<Cell<Progress>>,
) -> rquickjs::Result<Option<Function<'js>>> {
    let prelude: Function = ctx.eval_with_options(PRELUDE, options(PRELUDE_FILE))?;
    let (asked, printed) = (progress.clone(), progress.clone());
    let printer = board.clone();
    let ask = Function::new(
        ctx.clone(),
        move |ctx: Ctx<'js>, method, params, dest, quorum| {
            let asked = call_host(&ctx, &asked, &*board, (method, params, dest, quorum))?;
            let (is_done, json) = match asked {
                Ok(json) => (true, json),
                Err(json) => (false, json),
            };
            rquickjs::Result::Ok(List((is_done, json)))
        },
    )?;
    let print = Function::new(ctx.clone(), move |line| print(&printed, &*printer, line))?;
    let me = ctx.json_parse(source.me.as_str())?;
    prelude.call::<_, ()>((ask, print, me, source.function.as_deref()))?;
    let Some(name) = &source.function else {
        return ctx
            .eval_with_options(EVAL_WRAPPER, options(PRELUDE_FILE))
            .map(Some);
    };
    ctx.eval_with_options::<(), _>(source.code.as_str(), options(CODE_FILE))?;
    find(ctx, name)
}

fn options(file: &str) -> EvalOptions {
    let mut options = EvalOptions::default();
    options.strict = false;
    options.filename = Some(file.to_owned());
    options
}

/// Finds a function by name, however it was declared.
fn find<'js>(ctx: &Ctx<'js>, name: &str) -> rquickjs::Result<Option<Function<'js>>> {
    let global: Value = ctx.globals().get(name)?;
    if let Some(function) = global.into_function() {
        return Ok(Some(function));
    }
    // `const` and `let` create no property of the global object. Neither can declare a name with a
    // hyphen.
    if name.contains('-') {
        return Ok(None);
    }
    let declared = format!("typeof {name} === 'function' ? {name} : undefined");
    let declared: rquickjs::Result<Value> = ctx.eval_with_options(declared, options(PRELUDE_FILE));
    Ok(declared.ok().and_then(Value::into_function))
}

type CallArguments = (String, Option<String>, Option<String>, Option<u32>);

fn call_host(
    ctx: &Ctx<'_>,
    progress: &Cell<Progress>,
    board: &dyn Board,
    (method, params, dest, quorum): CallArguments,
) -> rquickjs::Result<HostReply> {
    let throw = |text: String| rquickjs::Exception::throw_message(ctx, &text);
    let mut now = progress.get();
    if is_late(progress) {
        return Err(throw("the script exceeded its time limit".into()));
    }
    if now.calls == 0 {
        let text =
            format!("the script exceeded the limit of {CALLS_MAX} calls to the board per run");
        return Err(throw(text));
    }
    let bytes = method.len() + params.as_ref().map_or(0, String::len);
    if bytes + dest.as_ref().map_or(0, String::len) > limit::MESSAGE_BYTES_MAX {
        let max_mib = limit::MESSAGE_BYTES_MAX >> 20;
        return Err(throw(format!(
            "the request is {bytes} bytes, but the limit is {max_mib} MiB"
        )));
    }
    now.calls -= 1;
    let asked = HostCall {
        method,
        params,
        dest,
        quorum,
    };
    let extended = board.extended();
    let answered = board.ask(now.run, asked);
    now.end += board.extended() - extended;
    progress.set(now);
    is_late(progress);
    Ok(answered)
}

fn print(progress: &Cell<Progress>, board: &dyn Board, mut line: String) {
    let mut now = progress.get();
    if now.line_bytes == 0 {
        return;
    }
    if line_bytes(&line) >= now.line_bytes {
        truncate(&mut line, now.line_bytes);
        line.push_str(TRUNCATION_NOTICE);
        now.line_bytes = 0;
    } else {
        now.line_bytes -= line_bytes(&line);
    }
    progress.set(now);
    board.print(now.run, line);
}

fn truncate(text: &mut String, bytes_max: usize) {
    let mut end = bytes_max.min(text.len());
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    text.truncate(end);
}

/// Serialises a result as JSON.
fn json<'js>(ctx: &Ctx<'js>, value: Value<'js>) -> rquickjs::Result<String> {
    let throw = |text| Err(rquickjs::Exception::throw_type(ctx, text));
    if value.is_promise() {
        return throw("the result is a promise; calls in scripts are synchronous, so remove async");
    }
    if value.is_function() || value.is_symbol() {
        return throw("the result is a function or a symbol, which cannot be converted to JSON");
    }
    let Some(json) = ctx.json_stringify(value)? else {
        return Ok("null".into());
    };
    let json = json.to_string()?;
    match json.len() > limit::MESSAGE_BYTES_MAX {
        true => throw("the result is larger than 1 MiB as JSON"),
        false => Ok(json),
    }
}

/// Converts an error of the engine into a fault.
fn fault(ctx: &Ctx<'_>, error: &rquickjs::Error, progress: Progress) -> Fault {
    let thrown = ctx.catch();
    if progress.is_late {
        return Fault::Late(progress.time);
    }
    if !error.is_exception() {
        return Fault::Thrown {
            reason: error.to_string(),
            line: None,
            error: None,
        };
    }
    let mut reason = match thrown.get::<Coerced<String>>() {
        Ok(text) => text.0,
        Err(_) => "the script threw a value that cannot be converted to text".to_owned(),
    };
    ctx.catch();
    // If there is no memory even for the error, null is thrown.
    if reason == "InternalError: out of memory" || thrown.is_null() {
        return no_memory();
    }
    if reason == "RangeError: Maximum call stack size exceeded" {
        return Fault::Room("the script's calls are nested too deeply".into());
    }
    truncate(&mut reason, REASON_BYTES_MAX);
    let thrown = thrown.into_object();
    let member = |name| thrown.as_ref()?.get::<_, Option<String>>(name).ok()?;
    let stack = member("stack").unwrap_or_default();
    if reason.starts_with("SyntaxError: ")
        && let Some(line) = compile_error_line(&stack)
    {
        let line = Some(line);
        return Fault::Compile { reason, line };
    }
    let error = thrown.as_ref().and_then(|it| host_error(ctx, it));
    ctx.catch();
    Fault::Thrown {
        line: stack
            .lines()
            .find_map(|frame| frame_line(frame, [CODE_FILE, INPUT_FILE])),
        reason,
        error,
    }
}

/// Returns the line of a compile error, or `None` if the error comes from running code, such as
/// `JSON.parse`. The compiler's trace begins with a location that belongs to no function.
fn compile_error_line(stack: &str) -> Option<u32> {
    let mut frames = stack.lines();
    let first = frames.next()?.trim().strip_prefix("at ")?;
    let is_ours = frames
        .next()
        .is_none_or(|it| frame_line(it, [PRELUDE_FILE, PRELUDE_FILE]).is_some());
    let location = format!("({first})");
    self::frame_line(&location, [CODE_FILE, INPUT_FILE]).filter(|_| is_ours)
}

/// Returns the line of a frame like `at wake (script:3:5)`, if it is in one of these files.
fn frame_line(frame: &str, files: [&str; 2]) -> Option<u32> {
    let (_, location) = frame.trim().strip_suffix(')')?.rsplit_once('(')?;
    let (location, _column) = location.rsplit_once(':')?;
    let (file, line) = location.rsplit_once(':')?;
    files.contains(&file).then(|| line.parse().ok())?
}

/// Serialises an error that has a code, as the board's errors do, as JSON.
fn host_error<'js>(ctx: &Ctx<'js>, thrown: &Object<'js>) -> Option<String> {
    let error = Object::new(ctx.clone()).ok()?;
    error.set("code", thrown.get::<_, i32>("code").ok()?).ok()?;
    error
        .set("message", thrown.get::<_, String>("message").ok()?)
        .ok()?;
    let data: Value = thrown.get("data").ok()?;
    if !data.is_undefined() {
        error.set("data", data).ok()?;
    }
    ctx.json_stringify(error).ok()??.to_string().ok()
}

#[cfg(test)]
mod tests;
