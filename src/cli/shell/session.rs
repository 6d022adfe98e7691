//! Executes shell commands, and tracks the current board and the known boards.

use std::io::Write;

use clap::Parser;
use serde_json::json;

use super::known::{Boards, KnownBoard, list_index, no_such_board};
use super::parse::{Call, Command};
use super::print::pretty;
use super::scan::Word;
use crate::client::args::ClientArgs;
use crate::client::roster::{label, short};
use crate::client::rpc::{Client, Route};
use crate::client::{pages, target};
use crate::failure::{Failure, Kind};
use crate::merge::element::{self, Operation};
use crate::merge::{count, field};
use crate::output::out::{Out, Paint, escaped, one_line, table};
use crate::{get, list, nodes, put, remove, ring, status};
use roundel_runtime::client::Tls;
use roundel_service::method::state::Node;
use roundel_service::method::{Method, Param, Table, Takes};
use roundel_wire::jsonrpc::nearest;

/// The names of the plain commands.
pub const COMMANDS: &[&str] = &[
    "help", "search", "list", "use", "put", "get", "remove", "scan", "count", "add", "discard",
    "field", "status", "ring", "nodes", "exit",
];

const HELP: &str = "\
search                 search the LAN for boards
list                   list the known boards
use NAME|ADDRESS|ID    send further commands to this board
put KEY VALUE, get KEY, remove KEY, scan, status, ring, nodes,
count KEY BY, add KEY ELEMENT…, discard KEY ELEMENT…, field KEY NAME [VALUE]
                       the same as the `roundel` commands, with the same options
method(params)         call a method on the current board:  put({\"key\": \"a\", \"value\": 1})
method(board, params)  call it on a board given by name, id or address, or on . (the current one),
                       0 (the first in the list), ? (any one) or * (all):  get_node_stats(*)
                       params are a JSON object, an array, or a list of values:  put(., \"a\", 1)
help methods           list the methods
help NAME              show a method's parameters and result
exit                   leave the shell (or press Ctrl-D)

Brackets and quotes can span several lines. ; separates commands, and # starts a comment.
";

/// The verbs that take their words as `roundel` does.
#[derive(Debug, Parser)]
#[command(no_binary_name = true, disable_help_subcommand = true)]
enum Verb {
    /// Store a value under a key.
    Put(put::Args),
    /// Print the value of a key.
    Get(get::Args),
    /// Remove a key.
    Remove(remove::Args),
    /// List the keys of the whole ring.
    Scan(list::Args),
    /// Add a number to a counter.
    Count(count::Args),
    /// Add elements to a set.
    Add(element::Args),
    /// Remove elements from a set.
    Discard(element::Args),
    /// Set, print or remove a field of a map.
    Field(field::Args),
    /// Show the health of the board and its data.
    Status(status::Args),
    /// Draw the ring.
    Ring(ring::Args),
    /// List the boards of the ring.
    Nodes(nodes::Args),
}

/// Whether the shell continues after a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flow {
    /// Read the next command.
    Continue,
    /// Exit the shell.
    Exit,
}

/// The state of a shell: the connection to the current board, the known boards and the method
/// table.
pub struct Session {
    args: ClientArgs,
    client: Option<Client>,
    /// The state of the current board, once it has been fetched.
    current: Option<Node>,
    boards: Boards,
    methods: Table,
}

impl Session {
    /// Creates a session, without connecting yet.
    pub fn new(args: ClientArgs) -> Self {
        Session {
            args,
            client: None,
            current: None,
            boards: Boards::default(),
            methods: roundel_node::method_table(),
        }
    }

    /// Returns the name of the current board.
    pub fn current(&self) -> Option<String> {
        Some(escaped(&label(self.current.as_ref()?)))
    }

    /// Returns the names of the known boards.
    pub fn names(&self) -> Vec<String> {
        self.boards.all().iter().map(KnownBoard::label).collect()
    }

    /// Returns the names of the methods.
    pub fn methods(&self) -> Vec<&'static str> {
        self.methods
            .methods()
            .iter()
            .map(|method| method.name)
            .collect()
    }

    /// Connects if needed, and fetches the current board's state and the boards that it has
    /// discovered.
    ///
    /// # Errors
    /// Fails if no board is found or a call fails.
    pub async fn refresh(&mut self) -> Result<(), Failure> {
        let client = self.client().await?;
        let current = client.node_state().await?.node;
        let network = client.fetch("get_network_state").await?;
        self.current = Some(current);
        self.boards.learn(network);
        Ok(())
    }

    /// Executes one command.
    ///
    /// # Errors
    /// A usage error for an unknown command or argument. Also fails if no board is found or the
    /// call fails.
    pub async fn run(&mut self, command: Command, out: &mut Out) -> Result<Flow, Failure> {
        let words = match command {
            Command::Call(call) => {
                self.call(call, out).await?;
                return Ok(Flow::Continue);
            }
            Command::Plain(words) => words,
        };
        let argument = match (&words[1..], words[0].text.as_str()) {
            ([], _) => None,
            ([one], "use" | "help") => Some(one.text.as_str()),
            (_, name @ ("use" | "help" | "search" | "list" | "exit" | "quit")) => {
                let what = format!("`{name}` does not take '{}'", escaped(&words[1].text));
                return Err(Failure::usage(
                    what,
                    "`help` shows the arguments of each command",
                ));
            }
            _ => None,
        };
        match words[0].text.as_str() {
            "help" | "?" => self.help(argument, out)?,
            "search" => self.search(out).await?,
            "list" => self.list(out).await?,
            "use" => self.use_board(argument, out).await?,
            "exit" | "quit" => return Ok(Flow::Exit),
            "put" | "get" | "remove" | "scan" | "count" | "add" | "discard" | "field"
            | "status" | "ring" | "nodes" => {
                self.run_verb(&words, out).await?;
            }
            other => return Err(self.unknown_command(other)),
        }
        Ok(Flow::Continue)
    }

    async fn client(&mut self) -> Result<&mut Client, Failure> {
        if self.client.is_none() {
            self.client = Some(target::connect(&self.args).await?);
        }
        Ok(self
            .client
            .as_mut()
            .expect("the client was connected above"))
    }

    async fn call(&mut self, mut call: Call, out: &mut Out) -> Result<(), Failure> {
        // A method that is not built in, and so is a script, takes a single value without the
        // enclosing array. So does `echo` when the board is named by index, as in Round.
        let takes_bare = match self.methods.find_spelt(&call.method) {
            Some(method) => {
                method.name == "echo" && call.object.as_deref().and_then(list_index).is_some()
            }
            None => true,
        };
        if let Some(bare) = call.bare.take().filter(|_| takes_bare) {
            call.params = bare;
        }
        let route = |dest: &str, forward| Route {
            dest: Some(dest.to_owned()),
            forward,
            ..Route::default()
        };
        let result = match call.object.as_deref() {
            None => {
                let client = self.client().await?;
                client.call(&call.method, &call.params).await?
            }
            Some(all @ ("*" | "?")) => {
                let (client, route) = (self.client().await?, route(all, false));
                client
                    .call_routed(&call.method, &call.params, &route)
                    .await?
            }
            Some(query) => {
                let board = self.find_board(query).await?;
                let cluster = self
                    .current
                    .as_ref()
                    .map(|current| current.cluster.as_str());
                if cluster == Some(board.cluster.as_str()) {
                    let (client, route) = (self.client().await?, route(&board.id, true));
                    client
                        .call_routed(&call.method, &call.params, &route)
                        .await?
                } else {
                    // Boards do not forward calls to another cluster, so connect directly.
                    let at = board.address.ok_or_else(|| no_such_board(query))?;
                    let mut client = target::client(&self.args, target::resolve(&at).await?)?;
                    client.call(&call.method, &call.params).await?
                }
            }
        };
        match self.args.json {
            true => writeln!(out, "{}", one_line(result.get()))?,
            false => writeln!(out, "{}", pretty(result.get(), out.paint))?,
        }
        Ok(())
    }

    /// Finds a board by name, id or address. Refreshes the known boards if it is not among them.
    async fn find_board(&mut self, query: &str) -> Result<KnownBoard, Failure> {
        if self.current.is_none() || self.boards.find(query)?.is_none() {
            self.refresh().await?;
        }
        if let Some(known) = self.boards.find(query)? {
            return Ok(known.clone());
        }
        if !is_address(query) {
            return Err(no_such_board(query));
        }
        let mut client = target::client(&self.args, target::resolve(query).await?)?;
        let state = client.node_state().await?.node;
        Ok(KnownBoard {
            name: state.name,
            id: state.hash,
            cluster: state.cluster,
            address: Some(client.address().to_string()),
            state: state.state,
        })
    }

    async fn use_board(&mut self, query: Option<&str>, out: &mut Out) -> Result<(), Failure> {
        let Some(query) = query else {
            let next = "`use NAME`, `use ADDRESS` or `use ID`; `list` shows the boards";
            return Err(Failure::usage("`use` needs a board", next));
        };
        let at = match self.boards.find(query)? {
            Some(known) => known.address.clone(),
            // An address works even if no other board responds.
            None if is_address(query) => Some(query.to_owned()),
            None => self.find_board(query).await?.address,
        };
        let at = target::resolve(&at.ok_or_else(|| no_such_board(query))?).await?;
        let mut client = target::client(&self.args, at)?;
        let current = client.node_state().await?.node;
        let result = json!({"name": current.name, "id": current.hash, "cluster": current.cluster,
            "address": at});
        let (name, id) = (escaped(&label(&current)), short(&current.hash));
        let cluster = escaped(&current.cluster);
        let text = format!("using {name} ({id}) of cluster {cluster} at http://{at}");
        out.report(self.args.json, result, &text)?;
        (self.client, self.current) = (Some(client), Some(current));
        self.refresh().await
    }

    async fn search(&mut self, out: &mut Out) -> Result<(), Failure> {
        let cluster = self.args.cluster.as_ref().map(|name| name.as_str());
        let found = target::discover(&self.args.interfaces, cluster).await?;
        if found.is_empty() {
            return Err(Failure::new(
                Kind::Unavailable,
                "no board found on the LAN",
                "start one with `roundel run`, or run `roundel doctor` to check the network",
            ));
        }
        for board in &found {
            self.boards.add_found(board);
        }
        if self.args.json {
            for board in &found {
                let line =
                    serde_json::to_string(board).expect("a discovered board serializes to JSON");
                writeln!(out, "{line}")?;
            }
            return Ok(());
        }
        self.show(
            |known| found.iter().any(|board| board.id.to_string() == known.id),
            out,
        )
    }

    async fn list(&mut self, out: &mut Out) -> Result<(), Failure> {
        if self.args.json {
            let client = self.client().await?;
            let result = client.call("get_network_state", &json!({})).await?;
            return Ok(writeln!(out, "{}", one_line(result.get()))?);
        }
        self.refresh().await?;
        self.show(|_| true, out)
    }

    fn show(&self, wanted: impl Fn(&KnownBoard) -> bool, out: &mut Out) -> Result<(), Failure> {
        let header = ["", "NAME", "ID", "ADDRESS", "CLUSTER", "STATE"];
        let mut rows = Vec::new();
        for known in self.boards.all().iter().filter(|known| wanted(known)) {
            let current = self
                .current
                .as_ref()
                .is_some_and(|current| current.hash == known.id);
            rows.push(vec![
                if current { ">" } else { "" }.to_owned(),
                escaped(known.name.as_deref().unwrap_or("-")),
                short(&known.id),
                escaped(known.address.as_deref().unwrap_or("-")),
                escaped(&known.cluster),
                escaped(&known.state),
            ]);
        }
        Ok(write!(out, "{}", table(&header, rows, out.paint))?)
    }

    async fn run_verb(&mut self, words: &[Word], out: &mut Out) -> Result<(), Failure> {
        let mut verb = match Verb::try_parse_from(arguments(words)?) {
            Ok(verb) => verb,
            Err(error) if !error.use_stderr() => return Ok(write!(out, "{error}")?),
            Err(error) => {
                let text = error.to_string();
                let what = text.lines().take_while(|line| !line.is_empty());
                let what: Vec<&str> = what.map(str::trim).collect();
                let what = what.join(" ");
                let what = what.trim_start_matches("error: ");
                let next = format!("`{} --help` shows its arguments", words[0].text);
                return Err(Failure::usage(what, next));
            }
        };
        if let Verb::Field(args) = &mut verb {
            interpret_field_value(args, words)?;
        }
        let address = self.client().await?.address();
        let client = verb.client();
        if !words.iter().any(|word| word.text.starts_with("--node")) {
            client.node = Some(address.to_string());
            if client.tls == Tls::Off {
                client.tls = self.args.tls;
            }
        }
        if client.key_file.is_none() && client.token.is_none() {
            client.key_file = self.args.key_file.clone();
            client.token = self.args.token.clone();
        }
        client.json |= self.args.json;
        match verb {
            Verb::Put(args) => put::run(args, out).await,
            Verb::Get(args) => get::run(args, out).await,
            Verb::Remove(args) => remove::run(args, out).await,
            Verb::Scan(args) => list::run(args, pages::Method::Scan, out).await,
            Verb::Count(args) => count::run(args, out).await,
            Verb::Add(args) => element::run(args, Operation::Add, out).await,
            Verb::Discard(args) => element::run(args, Operation::Discard, out).await,
            Verb::Field(args) => field::run(args, out).await,
            Verb::Status(args) => status::run(args, out).await,
            Verb::Ring(args) => ring::run(args, out).await,
            Verb::Nodes(args) => nodes::run(args, out).await,
        }
    }

    fn unknown_command(&self, name: &str) -> Failure {
        if self.methods.find_spelt(name).is_some() {
            let next = format!("type {name}(), with any parameters between the parentheses");
            return Failure::usage(format!("'{name}' is a method and needs parentheses"), next);
        }
        let names = COMMANDS.iter().copied().chain(self.methods());
        let next = match nearest(name, names) {
            Some(near) => format!("did you mean '{near}'? `help` lists the commands"),
            None => "`help` lists the commands, `help methods` the methods".to_owned(),
        };
        Failure::usage(format!("unknown command '{}'", escaped(name)), next)
    }

    fn help(&self, about: Option<&str>, out: &mut Out) -> Result<(), Failure> {
        let text = match about {
            None => HELP.to_owned(),
            Some("methods") => {
                let methods = self.methods.methods().iter();
                let rows = methods.map(|it| vec![it.name.to_owned(), it.doc.to_owned()]);
                let paint = match self.args.json {
                    true => Paint::PLAIN,
                    false => out.paint,
                };
                table(&["METHOD", "DESCRIPTION"], rows, paint)
            }
            Some(name) => match self.methods.find_spelt(name) {
                Some(method) => describe_method(method) + "\n",
                None if COMMANDS.contains(&name) => HELP.to_owned(),
                None => return Err(self.unknown_command(name)),
            },
        };
        match self.args.json {
            true => writeln!(out, "{}", json!({ "help": text }))?,
            false => write!(out, "{text}")?,
        }
        Ok(())
    }
}

impl Verb {
    fn client(&mut self) -> &mut ClientArgs {
        match self {
            Verb::Put(args) => &mut args.client,
            Verb::Get(args) => &mut args.client,
            Verb::Remove(args) => &mut args.client,
            Verb::Scan(args) => &mut args.client,
            Verb::Count(args) => &mut args.options.client,
            Verb::Add(args) | Verb::Discard(args) => &mut args.options.client,
            Verb::Field(args) => &mut args.options.client,
            Verb::Status(args) => &mut args.client,
            Verb::Ring(args) => &mut args.client,
            Verb::Nodes(args) => &mut args.client,
        }
    }
}

/// Returns the arguments of a verb, for its parser.
fn arguments(words: &[Word]) -> Result<Vec<String>, Failure> {
    if words[0].text == "put" && words.iter().any(|word| word.raw == "-") {
        return Err(no_standard_input());
    }
    let mut texts: Vec<String> = words.iter().map(|word| word.text.clone()).collect();
    // A value in double quotes is a JSON string, even if it contains a number.
    if let ("put", [_, _, .., last]) = (words[0].text.as_str(), words)
        && last.raw.starts_with('"')
    {
        texts.pop();
        texts.push(last.raw.clone());
    }
    Ok(texts)
}

/// Applies the shell's rules for the value of `put` to that of `field`. This follows the parsing,
/// because the last word may also be the field's name.
fn interpret_field_value(args: &mut field::Args, words: &[Word]) -> Result<(), Failure> {
    let is_value = |word: &&Word| Some(&word.text) == args.value.as_ref();
    if let Some(value) = words.iter().rfind(is_value) {
        args.string |= value.raw.starts_with('"');
        if value.text == "-" && !args.string {
            return Err(no_standard_input());
        }
    }
    Ok(())
}

fn no_standard_input() -> Failure {
    Failure::usage(
        "the shell cannot read a value from standard input",
        "type the value, pass a file as @FILE, or run the command outside the shell",
    )
}

/// Returns whether `text` looks like a host name or address rather than a board's name.
fn is_address(text: &str) -> bool {
    text.contains(['.', ':']) || text == "localhost"
}

/// Describes a method's parameters and result.
fn describe_method(method: &Method) -> String {
    let params: &[Param] = match method.takes() {
        Takes::Params(params) => params,
        Takes::Anything => &[],
    };
    let names: Vec<&str> = params.iter().map(|param| param.name).collect();
    let names = match method.takes() {
        Takes::Anything => "anything".to_owned(),
        Takes::Params(_) => names.join(", "),
    };
    let mut text = format!("{}({names})\n  {}\n", method.name, method.doc);
    for param in params {
        let optional = if param.required { "" } else { " (optional)" };
        text.push_str(&format!("  {}: {}{optional}\n", param.name, param.doc));
    }
    text.push_str(&format!("  returns {}", method.result_summary()));
    text
}
