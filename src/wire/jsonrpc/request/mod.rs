//! Requests, notifications and batches: read from bytes, written by clients and for relaying.
//!
//! A [`Request`] borrows from the bytes it was read from. Round's member that this product does not
//! carry out (`type`) and members nobody knows are refused, never ignored: a misspelt `forward`
//! must not change what is done. What the member `digest` proves has been judged before
//! ([`digest_member`](super::digest_member)); a batch has no place for it.
//!
//! Source: JSON-RPC 2.0 §4 and §6; `dest`, `digest`, `ts`, `vts`, `cond` and `quorum` are Round's;
//! `forward`, `hops`, `granted`, `origin` and `dry` are ours.

use std::borrow::Cow;
use std::fmt::Write;

use roundel_base::access::Scope;
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::limit;

use super::code::Code;
use super::scan::{Fault, Json, Scanner};
use super::vts::{self, Stamps};

/// Lamport times above this are refused: JSON numbers are exact only up to 2^53.
const TS_MAX: u64 = 1 << 53;

/// Members a request may have.
const MEMBERS: [&str; 14] = [
    "jsonrpc", "method", "params", "id", "ts", "dest", "forward", "hops", "digest", "cond",
    "quorum", "type", "dry", "vts",
];

impl Fault {
    /// The code it is answered with.
    pub fn code(&self) -> Code {
        match self {
            Fault::Encoding { .. } | Fault::Syntax { .. } | Fault::Bson => Code::ParseError,
            Fault::Depth
            | Fault::Duplicate { .. }
            | Fault::Batch
            | Fault::Kind { .. }
            | Fault::Unwritable { .. } => Code::InvalidRequest,
            Fault::Size { .. } => Code::TooLarge,
        }
    }
}

/// Begins a `dest` that names a key.
const KEY: &str = "key:";

/// Which boards run a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Dest {
    /// The one that received it (absent or `.`).
    #[default]
    Here,
    /// One at random (`?`).
    Random,
    /// Every one (`*` or `all`).
    All,
    /// That one (64 hex digits).
    Node(Id),
    /// The first one that is there of those that keep this key (`key:KEY`).
    Key(Key),
}

impl Dest {
    /// Reads the text of a `dest` member.
    ///
    /// # Errors
    /// The sentence to answer with when it is none of the forms.
    pub fn parse(text: &str) -> Result<Self, String> {
        match text {
            "." => Ok(Dest::Here),
            "?" => Ok(Dest::Random),
            "*" | "all" => Ok(Dest::All),
            text if text.starts_with(KEY) => Key::new(&text[KEY.len()..])
                .map(Dest::Key)
                .map_err(|error| format!("dest names a key: {error}; choose another key")),
            id => id.parse().map(Dest::Node).map_err(|error| {
                format!(
                    "dest is \".\", \"?\", \"*\", \"all\", \"key:KEY\" or an id: {error}; list ids \
                    with `roundel nodes --json`"
                )
            }),
        }
    }

    /// The text on the wire; none for the receiver itself.
    fn text(&self) -> Option<Cow<'static, str>> {
        match self {
            Dest::Here => None,
            Dest::Random => Some("?".into()),
            Dest::All => Some("*".into()),
            Dest::Node(id) => Some(id.to_string().into()),
            Dest::Key(key) => Some(format!("{KEY}{}", key.as_str()).into()),
        }
    }
}

/// The parameters, cut once into their members; the whole text is kept for echo and relays.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Params<'a> {
    /// Left out.
    #[default]
    None,
    /// By name.
    Named(Vec<(Cow<'a, str>, Json<'a>)>),
    /// By position.
    Positional(Vec<Json<'a>>),
    /// Neither: a value. JSON-RPC has no place for it, and Round's examples pass some.
    Bare(Json<'a>),
}

/// A request; without an id it is a notification.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Request<'a> {
    /// The method as it was named.
    pub method: Cow<'a, str>,
    /// Its parameters.
    pub params: Params<'a>,
    /// The text of `params`.
    pub params_text: Option<Json<'a>>,
    /// A string, a number or null, as sent; none for a notification.
    pub id: Option<Json<'a>>,
    /// Lamport time of the sender.
    pub ts: Option<u64>,
    /// What it knew of boards.
    pub vts: Option<Box<Stamps>>,
    /// Who runs it.
    pub dest: Dest,
    /// Pass it on rather than answer where to send it.
    pub forward: bool,
    /// Boards that have passed it on so far.
    pub hops: u8,
    /// What its caller may do, found by the board that passes it on; never of a client.
    pub granted: Option<Scope>,
    /// Who its scripts are charged to, found by the board that passes it on; since protocol 5.
    pub origin: Option<Cow<'a, str>>,
    /// JavaScript: only if this is true.
    pub cond: Option<Cow<'a, str>>,
    /// So many boards run it.
    pub quorum: Option<usize>,
    /// More than half of the ring's boards have to succeed (`"type":"quorum"`).
    pub is_majority: bool,
    /// Nothing is changed: the answer says what would be.
    pub dry: bool,
}

/// A request that cannot be run, with what its answer needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invalid<'a> {
    /// The code to answer.
    pub code: Code,
    /// What was wrong and what to do.
    pub reason: String,
    /// The id to answer with; none for a notification, which is never answered.
    pub id: Option<Json<'a>>,
}

impl<'a> Invalid<'a> {
    fn request(reason: impl Into<String>, id: Option<Json<'a>>) -> Self {
        Invalid {
            code: Code::InvalidRequest,
            reason: reason.into(),
            id: Some(id.unwrap_or(Json::NULL)),
        }
    }
}

/// One document: a request or a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message<'a> {
    /// One object; also an empty batch, which is an invalid request (§6).
    Single(Result<Request<'a>, Invalid<'a>>),
    /// 1 to 64 of them, in order.
    Batch(Vec<Result<Request<'a>, Invalid<'a>>>),
}

impl<'a> Message<'a> {
    /// Reads a whole document.
    ///
    /// # Errors
    /// [`Fault`] when the document as a whole is refused; it is answered once, with a null id.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, Fault> {
        let mut scanner = Scanner::of_bytes(bytes)?;
        if scanner.peek() != b'[' {
            let request = element(&mut scanner, false)?;
            scanner.end()?;
            return Ok(Message::Single(request));
        }
        let mut requests = Vec::new();
        scanner.array(|scanner| {
            if requests.len() == limit::BATCH_MAX {
                return Err(Fault::Batch);
            }
            requests.push(element(scanner, true)?);
            Ok(())
        })?;
        scanner.end()?;
        Ok(if requests.is_empty() {
            let reason = "the batch is empty; put at least one request into it";
            Message::Single(Err(Invalid::request(reason, None)))
        } else {
            Message::Batch(requests)
        })
    }
}

impl<'a> Request<'a> {
    /// So many boards have to succeed that one alone may not be enough.
    pub fn is_for_several(&self) -> bool {
        self.quorum.is_some() || self.is_majority
    }

    /// Writes the request. Reading it back gives the same request.
    pub fn emit(&self) -> String {
        let params = self.params_text.map_or("", |params| params.text());
        let mut out = String::with_capacity(64 + self.method.len() + params.len());
        out.push_str(r#"{"jsonrpc":"2.0","method":"#);
        push_string(&mut out, &self.method);
        if let Some(params) = self.params_text {
            out.push_str(r#","params":"#);
            out.push_str(params.text());
        }
        if let Some(dest) = self.dest.text() {
            out.push_str(r#","dest":"#);
            push_string(&mut out, &dest);
        }
        if self.forward {
            out.push_str(r#","forward":true"#);
        }
        if self.hops > 0 {
            push_number(&mut out, "hops", self.hops.into());
        }
        if let Some(scope) = self.granted {
            out.push_str(r#","granted":"#);
            push_string(&mut out, scope.as_str());
        }
        if let Some(origin) = &self.origin {
            out.push_str(r#","origin":"#);
            push_string(&mut out, origin);
        }
        if let Some(cond) = &self.cond {
            out.push_str(r#","cond":"#);
            push_string(&mut out, cond);
        }
        if let Some(quorum) = self.quorum {
            push_number(&mut out, "quorum", quorum as u64);
        }
        if self.is_majority {
            out.push_str(r#","type":"quorum""#);
        }
        if self.dry {
            out.push_str(r#","dry":true"#);
        }
        if let Some(ts) = self.ts {
            push_number(&mut out, "ts", ts);
        }
        if let Some(vts) = &self.vts {
            vts::push(&mut out, vts);
        }
        if let Some(id) = self.id {
            out.push_str(r#","id":"#);
            out.push_str(id.text());
        }
        out.push('}');
        out
    }
}

/// Appends `text` as a JSON string.
pub(super) fn push_string(out: &mut String, text: &str) {
    out.push_str(&serde_json::to_string(text).expect("text can always be written as JSON"));
}

/// Appends a comma, a name and a number.
pub(super) fn push_number(out: &mut String, name: &str, number: u64) {
    write!(out, r#","{name}":{number}"#).expect("a String takes all that is written");
}

/// The members of a request as they stand, before they are judged.
#[derive(Default)]
struct Envelope<'a> {
    jsonrpc: Option<Json<'a>>,
    method: Option<Json<'a>>,
    params: Params<'a>,
    params_text: Option<Json<'a>>,
    id: Option<Json<'a>>,
    ts: Option<Json<'a>>,
    vts: Option<Json<'a>>,
    dest: Option<Json<'a>>,
    forward: Option<Json<'a>>,
    hops: Option<Json<'a>>,
    granted: Option<Json<'a>>,
    origin: Option<Json<'a>>,
    digest: Option<Json<'a>>,
    cond: Option<Json<'a>>,
    quorum: Option<Json<'a>>,
    kind: Option<Json<'a>>,
    dry: Option<Json<'a>>,
    foreign: Option<Cow<'a, str>>,
}

/// One request of a document, or what is wrong with it.
fn element<'a>(
    scanner: &mut Scanner<'a>,
    in_batch: bool,
) -> Result<Result<Request<'a>, Invalid<'a>>, Fault> {
    if scanner.peek() != b'{' {
        scanner.value()?;
        let reason = "a request is a JSON object; send {\"jsonrpc\":\"2.0\",\"method\":…}";
        return Ok(Err(Invalid::request(reason, None)));
    }
    let mut envelope = Envelope::default();
    scanner.object(|scanner, name| {
        if name == "params" {
            return params(scanner, &mut envelope);
        }
        let value = scanner.value()?;
        match name.as_ref() {
            "jsonrpc" => envelope.jsonrpc = Some(value),
            "method" => envelope.method = Some(value),
            "id" => envelope.id = Some(value),
            "ts" => envelope.ts = Some(value),
            "vts" => envelope.vts = Some(value),
            "dest" => envelope.dest = Some(value),
            "forward" => envelope.forward = Some(value),
            "hops" => envelope.hops = Some(value),
            "granted" => envelope.granted = Some(value),
            "origin" => envelope.origin = Some(value),
            "digest" => envelope.digest = Some(value),
            "cond" => envelope.cond = Some(value),
            "quorum" => envelope.quorum = Some(value),
            "type" => envelope.kind = Some(value),
            "dry" => envelope.dry = Some(value),
            _ => drop(envelope.foreign.get_or_insert(name.clone())),
        }
        Ok(())
    })?;
    // Of a single request it was judged before.
    envelope.digest = envelope.digest.filter(|_| in_batch);
    Ok(envelope.judge())
}

/// Takes the value of `params` and cuts it.
fn params<'a>(scanner: &mut Scanner<'a>, envelope: &mut Envelope<'a>) -> Result<(), Fault> {
    let before = scanner.mark();
    match scanner.peek() {
        b'{' => {
            let mut members = Vec::with_capacity(4);
            scanner.object(|scanner, name| {
                members.push((name.clone(), scanner.value()?));
                Ok(())
            })?;
            envelope.params = Params::Named(members);
        }
        b'[' => {
            let mut elements = Vec::new();
            scanner.array(|scanner| {
                elements.push(scanner.value()?);
                Ok(())
            })?;
            envelope.params = Params::Positional(elements);
        }
        _ => envelope.params = Params::Bare(scanner.value()?),
    }
    envelope.params_text = Some(scanner.since(before));
    Ok(())
}

impl<'a> Envelope<'a> {
    fn judge(self) -> Result<Request<'a>, Invalid<'a>> {
        let id = self
            .id
            .filter(|id| id.is_string() || id.is_number() || id.is_null());
        let invalid = |reason: &str| Err(Invalid::request(reason, id));
        if self.id.is_some() && id.is_none() {
            return invalid("id is a string, a number or null");
        }
        if self.jsonrpc.and_then(|v| v.as_string()).as_deref() != Some("2.0") {
            return invalid("member jsonrpc must be \"2.0\"; add it");
        }
        let Some(method) = self.method.and_then(|method| method.as_string()) else {
            return invalid("member method must be a string; name a method");
        };
        let refuse = |code, reason: String| Invalid { code, reason, id };
        if let Some(name) = self.foreign {
            return Err(refuse(Code::InvalidParams, foreign_member(&name, &MEMBERS)));
        }
        let wrong = |reason: &str| refuse(Code::InvalidParams, reason.to_owned());
        if self.digest.is_some() {
            return Err(wrong(
                "a batch has no member digest; send its credentials as a header",
            ));
        }
        Ok(Request {
            method,
            ts: read(self.ts, |ts| ts.as_u64().filter(|ts| *ts <= TS_MAX))
                .map_err(|()| wrong("ts is a whole number from 0 to 2^53"))?,
            vts: read(self.vts, vts::read)
                .map_err(|()| wrong("vts has a whole number for each of up to 64 ids of boards"))?
                .map(Box::new),
            dest: match self.dest {
                None => Dest::Here,
                Some(dest) => Dest::parse(&dest.as_string().unwrap_or_default())
                    .map_err(|reason| refuse(Code::BadDestination, reason))?,
            },
            forward: read(self.forward, |forward| forward.as_bool())
                .map_err(|()| wrong("forward is true or false"))?
                .unwrap_or(false),
            hops: read(self.hops, |hops| u8::try_from(hops.as_u64()?).ok())
                .map_err(|()| wrong("hops is a whole number from 0 to 255"))?
                .unwrap_or(0),
            granted: read(self.granted, |it| Scope::from_word(&it.as_string()?))
                .map_err(|()| wrong("granted is \"read\", \"write\" or \"admin\""))?,
            origin: read(self.origin, |origin| origin.as_string())
                .map_err(|()| wrong("origin is for boards among themselves; leave it out"))?,
            cond: read(self.cond, |cond| cond.as_string())
                .map_err(|()| wrong("cond is a string: an expression in JavaScript"))?,
            quorum: read(self.quorum, |quorum| usize::try_from(quorum.as_u64()?).ok())
                .map(|quorum| quorum.filter(|quorum| *quorum > 0))
                .map_err(|()| wrong("quorum is a whole number: so many boards have to succeed"))?,
            is_majority: read(self.kind, |kind| {
                (kind.as_string()? == "quorum").then_some(())
            })
            .map_err(|()| wrong("type is \"quorum\": most of the boards have to succeed"))?
            .is_some(),
            dry: read(self.dry, |dry| dry.as_bool())
                .map_err(|()| wrong("dry is true or false"))?
                .unwrap_or(false),
            params: self.params,
            params_text: self.params_text,
            id,
        })
    }
}

/// Reads an optional member; an error when it is there and cannot be read.
fn read<'a, T>(
    member: Option<Json<'a>>,
    reader: impl FnOnce(Json<'a>) -> Option<T>,
) -> Result<Option<T>, ()> {
    match member {
        None => Ok(None),
        Some(json) => reader(json).map(Some).ok_or(()),
    }
}

/// Why a member outside `members` is refused.
pub(super) fn foreign_member(name: &str, members: &[&'static str]) -> String {
    let shown: String = name.chars().take(64).collect();
    match nearest(name, members.iter().copied()) {
        Some(known) => format!("no member '{shown}' is known; did you mean '{known}'?"),
        None => format!("no member '{shown}' is known; leave it out"),
    }
}

/// The known name that a misspelt one most resembles, when it is near enough to suggest.
pub fn nearest<'k>(name: &str, known: impl IntoIterator<Item = &'k str>) -> Option<&'k str> {
    if name.len() > 64 {
        return None;
    }
    known
        .into_iter()
        .map(|known| (strsim::damerau_levenshtein(name, known), known))
        .min_by_key(|(distance, _)| *distance)
        .filter(|(distance, known)| *distance <= 1 + known.len() / 4)
        .map(|(_, known)| known)
}

#[cfg(test)]
mod tests;
