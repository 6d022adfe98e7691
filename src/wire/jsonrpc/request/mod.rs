//! JSON-RPC requests, notifications and batches. Boards parse them. Clients encode them, as does a
//! board that forwards one.
//!
//! A [`Request`] borrows from the bytes it was parsed from. Unknown members are refused, never
//! ignored, because a misspelt `forward` must not silently change the behaviour. `type` may only be
//! `"quorum"`. The member `digest` is verified before parsing (see
//! [`digest_member`](super::digest_member)), and is not allowed in a batch.
//!
//! Source: JSON-RPC 2.0 §4 and §6. `dest`, `digest`, `ts`, `vts`, `cond`, `quorum` and `type` are
//! Round's members; `forward`, `hops`, `granted`, `origin` and `dry` are roundel's.

use std::borrow::Cow;
use std::fmt::Write;

use roundel_base::access::Scope;
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::limit;
use roundel_base::site::SiteName;

use super::code::Code;
use super::scan::{Fault, Json, Scanner};
use super::vts::{self, Stamps};

/// Lamport times above this are refused: JSON numbers are exact only up to 2^53.
const TS_MAX: u64 = 1 << 53;

/// The members that a client may send; used to suggest a correction for an unknown one.
const MEMBERS: [&str; 14] = [
    "jsonrpc", "method", "params", "id", "ts", "dest", "forward", "hops", "digest", "cond",
    "quorum", "type", "dry", "vts",
];

impl Fault {
    /// The JSON-RPC error code to reply with.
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

/// Prefix of a `dest` that names a key.
const KEY_PREFIX: &str = "key:";

/// Which boards run a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Dest {
    /// The board that received the request (`.`, or no `dest`).
    #[default]
    Here,
    /// A random board (`?`).
    Random,
    /// Every board (`*` or `all`).
    All,
    /// The board with this id (64 hex digits).
    Node(Id),
    /// The first online replica of this key (`key:KEY`).
    Key(Key),
    /// Boards of a site: any one (`@SITE`), one by its id (`@SITE/ID`), or all (`@SITE/*`).
    Site(SiteName, Box<Dest>),
}

impl Dest {
    /// Parses the text of a `dest` member.
    ///
    /// # Errors
    /// A message for the caller if the text has none of the forms.
    pub fn parse(text: &str) -> Result<Self, String> {
        match text {
            "." => Ok(Dest::Here),
            "?" => Ok(Dest::Random),
            "*" | "all" => Ok(Dest::All),
            text if text.starts_with('@') => Dest::parse_site(&text[1..]),
            text if text.starts_with(KEY_PREFIX) => Key::new(&text[KEY_PREFIX.len()..])
                .map(Dest::Key)
                .map_err(|error| format!("dest names an invalid key: {error}; choose another key")),
            id => id.parse().map(Dest::Node).map_err(|error| {
                format!(
                    "dest must be \".\", \"?\", \"*\", \"all\", \"key:KEY\", \"@SITE\" or an id: \
                     {error}; \
                     list ids with `roundel nodes --json`"
                )
            }),
        }
    }

    fn parse_site(text: &str) -> Result<Self, String> {
        let (name, boards) = text.split_once('/').unwrap_or((text, "."));
        let name = SiteName::new(name).map_err(|error| format!("dest names no site: {error}"))?;
        let boards = match boards {
            "." => Dest::Here,
            "*" => Dest::All,
            id => Dest::Node(id.parse().map_err(|_| {
                format!("dest must be \"@{name}\", \"@{name}/*\" or \"@{name}/ID\"; correct it")
            })?),
        };
        Ok(Dest::Site(name, Box::new(boards)))
    }

    /// The text on the wire, or `None` for the receiver itself.
    fn text(&self) -> Option<Cow<'static, str>> {
        match self {
            Dest::Here => None,
            Dest::Random => Some("?".into()),
            Dest::All => Some("*".into()),
            Dest::Node(id) => Some(id.to_string().into()),
            Dest::Key(key) => Some(format!("{KEY_PREFIX}{}", key.as_str()).into()),
            Dest::Site(name, boards) => Some(match boards.text() {
                Some(boards) => format!("@{name}/{boards}").into(),
                None => format!("@{name}").into(),
            }),
        }
    }
}

/// The parameters, split into their members. [`Request::params_text`] keeps the whole text for echo
/// and forwarding.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Params<'a> {
    /// The request has no `params`.
    #[default]
    None,
    /// By name.
    Named(Vec<(Cow<'a, str>, Json<'a>)>),
    /// By position.
    Positional(Vec<Json<'a>>),
    /// A scalar. JSON-RPC does not allow this, but Round's examples use it.
    Bare(Json<'a>),
}

/// A request; without an id it is a notification.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Request<'a> {
    /// The method name as sent.
    pub method: Cow<'a, str>,
    /// The parameters, split into their members.
    pub params: Params<'a>,
    /// The text of `params`.
    pub params_text: Option<Json<'a>>,
    /// A string, a number or null, as sent. `None` for a notification.
    pub id: Option<Json<'a>>,
    /// Lamport time of the sender.
    pub ts: Option<u64>,
    /// The sender's vector time.
    pub vts: Option<Box<Stamps>>,
    /// The boards that are to run the request.
    pub dest: Dest,
    /// Whether to forward the request to `dest` instead of replying with a redirect.
    pub forward: bool,
    /// How many boards have forwarded the request so far.
    pub hops: u8,
    /// The caller's scope, as the forwarding board determined it. Never accepted from a client.
    pub granted: Option<Scope>,
    /// The source that scripts are charged to, as the forwarding board determined it.
    pub origin: Option<Cow<'a, str>>,
    /// A JavaScript expression. The request runs only if it is true.
    pub cond: Option<Cow<'a, str>>,
    /// The number of boards on which the request has to succeed.
    pub quorum: Option<usize>,
    /// More than half of the ring's boards have to succeed (`"type":"quorum"`).
    pub is_majority: bool,
    /// A dry run: nothing is changed, and the response reports what would be.
    pub dry: bool,
}

/// An invalid request, with the data for its error response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invalid<'a> {
    /// The error code.
    pub code: Code,
    /// A message that describes the problem and its remedy.
    pub reason: String,
    /// The id for the response. `None` for a notification, which gets no response.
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
    /// 1 to 64 requests, in order.
    Batch(Vec<Result<Request<'a>, Invalid<'a>>>),
}

impl<'a> Message<'a> {
    /// Parses a whole document.
    ///
    /// # Errors
    /// [`Fault`] if the document as a whole is refused. It then gets one response, with a null id.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, Fault> {
        let mut scanner = Scanner::from_bytes(bytes)?;
        if scanner.peek() != b'[' {
            let request = parse_request(&mut scanner, false)?;
            scanner.end()?;
            return Ok(Message::Single(request));
        }
        let mut requests = Vec::new();
        scanner.array(|scanner| {
            if requests.len() == limit::BATCH_MAX {
                return Err(Fault::Batch);
            }
            requests.push(parse_request(scanner, true)?);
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
    /// Whether the request sets a quorum, so that success on one board may not be enough.
    pub fn is_for_several(&self) -> bool {
        self.quorum.is_some() || self.is_majority
    }

    /// Encodes the request. Parsing the result gives the same request.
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
    write!(out, r#","{name}":{number}"#).expect("writing to a String cannot fail");
}

/// The raw members of a request, before validation.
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
    unknown_member: Option<Cow<'a, str>>,
}

/// Parses one request of a document. The inner error affects only this request.
fn parse_request<'a>(
    scanner: &mut Scanner<'a>,
    in_batch: bool,
) -> Result<Result<Request<'a>, Invalid<'a>>, Fault> {
    if scanner.peek() != b'{' {
        scanner.value()?;
        let reason = "a request must be a JSON object; send {\"jsonrpc\":\"2.0\",\"method\":…}";
        return Ok(Err(Invalid::request(reason, None)));
    }
    let mut envelope = Envelope::default();
    scanner.object(|scanner, name| {
        if name == "params" {
            return parse_params(scanner, &mut envelope);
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
            _ => drop(envelope.unknown_member.get_or_insert(name.clone())),
        }
        Ok(())
    })?;
    // The digest of a single request was verified before parsing.
    envelope.digest = envelope.digest.filter(|_| in_batch);
    Ok(envelope.validate())
}

/// Consumes the value of `params` and splits it into its members.
fn parse_params<'a>(scanner: &mut Scanner<'a>, envelope: &mut Envelope<'a>) -> Result<(), Fault> {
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
    fn validate(self) -> Result<Request<'a>, Invalid<'a>> {
        let id = self
            .id
            .filter(|id| id.is_string() || id.is_number() || id.is_null());
        let invalid = |reason: &str| Err(Invalid::request(reason, id));
        if self.id.is_some() && id.is_none() {
            return invalid("id must be a string, a number or null");
        }
        if self.jsonrpc.and_then(|v| v.as_string()).as_deref() != Some("2.0") {
            return invalid("member jsonrpc must be \"2.0\"; add it");
        }
        let Some(method) = self.method.and_then(|method| method.as_string()) else {
            return invalid("member method must be a string; name a method");
        };
        let refuse = |code, reason: String| Invalid { code, reason, id };
        if let Some(name) = self.unknown_member {
            return Err(refuse(
                Code::InvalidParams,
                unknown_member_message(&name, &MEMBERS),
            ));
        }
        let wrong = |reason: &str| refuse(Code::InvalidParams, reason.to_owned());
        if self.digest.is_some() {
            return Err(wrong(
                "digest is not allowed in a batch; send the credentials as a header",
            ));
        }
        Ok(Request {
            method,
            ts: parse_optional(self.ts, |ts| ts.as_u64().filter(|ts| *ts <= TS_MAX))
                .map_err(|()| wrong("ts must be a whole number from 0 to 2^53"))?,
            vts: parse_optional(self.vts, vts::read)
                .map_err(|()| wrong("vts must map up to 64 board ids to whole numbers"))?
                .map(Box::new),
            dest: match self.dest {
                None => Dest::Here,
                Some(dest) => Dest::parse(&dest.as_string().unwrap_or_default())
                    .map_err(|reason| refuse(Code::BadDestination, reason))?,
            },
            forward: parse_optional(self.forward, |forward| forward.as_bool())
                .map_err(|()| wrong("forward must be true or false"))?
                .unwrap_or(false),
            hops: parse_optional(self.hops, |hops| u8::try_from(hops.as_u64()?).ok())
                .map_err(|()| wrong("hops must be a whole number from 0 to 255"))?
                .unwrap_or(0),
            granted: parse_optional(self.granted, |it| Scope::from_word(&it.as_string()?))
                .map_err(|()| wrong("granted must be \"read\", \"write\" or \"admin\""))?,
            origin: parse_optional(self.origin, |origin| origin.as_string()).map_err(|()| {
                wrong("origin is reserved for requests between boards; leave it out")
            })?,
            cond: parse_optional(self.cond, |cond| cond.as_string())
                .map_err(|()| wrong("cond must be a string with a JavaScript expression"))?,
            quorum: parse_optional(self.quorum, |quorum| usize::try_from(quorum.as_u64()?).ok())
                .map(|quorum| quorum.filter(|quorum| *quorum > 0))
                .map_err(|()| wrong("quorum must be a whole number of boards"))?,
            is_majority: parse_optional(self.kind, |kind| {
                (kind.as_string()? == "quorum").then_some(())
            })
            .map_err(|()| wrong("type must be \"quorum\" (a majority)"))?
            .is_some(),
            dry: parse_optional(self.dry, |dry| dry.as_bool())
                .map_err(|()| wrong("dry must be true or false"))?
                .unwrap_or(false),
            params: self.params,
            params_text: self.params_text,
            id,
        })
    }
}

/// Parses an optional member. Fails if it is present but invalid.
fn parse_optional<'a, T>(
    member: Option<Json<'a>>,
    reader: impl FnOnce(Json<'a>) -> Option<T>,
) -> Result<Option<T>, ()> {
    match member {
        None => Ok(None),
        Some(json) => reader(json).map(Some).ok_or(()),
    }
}

/// The error message for a member that is not in `members`.
pub(super) fn unknown_member_message(name: &str, members: &[&'static str]) -> String {
    let shown: String = name.chars().take(64).collect();
    match nearest(name, members.iter().copied()) {
        Some(known) => format!("no member '{shown}' is known; did you mean '{known}'?"),
        None => format!("no member '{shown}' is known; leave it out"),
    }
}

/// Returns the known name that is closest to a misspelt one, if it is close enough to suggest.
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
