//! The arguments of one request, matched against its method's parameters.
//!
//! Unknown, missing, repeated and misplaced arguments are refused by name; the accessors parse the
//! values. Null means an omitted argument, except for the `value` of a put, which is read with
//! [`Args::raw`].

use std::borrow::Cow;
use std::fmt::Display;

use base64::Engine;
use bytes::Bytes;

use crate::Failure;
use crate::address::Address;
use roundel_base::call::Consistency;
use roundel_base::code::JoinCode;
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::limit;
use roundel_base::object::BucketName;
use roundel_base::strong::is_strong;
use roundel_base::strong::request::Revision;
use roundel_wire::jsonrpc::{Code, Fault, Json, Message, Params, Request, nearest};

use super::{Method, Param, Takes};

/// Parameters that are refused as unsupported, rather than unknown, by a method that lacks them.
const NOT_SUPPORTED: [&str; 1] = ["expect"];
/// The largest revision: the largest integer that every JSON parser represents exactly.
const REVISION_MAX: u64 = (1 << 53) - 1;

/// The parameters of a request that are kept in parsed form: more than any built-in method takes,
/// so that binding still refuses a longer list. Scripts and other boards receive the whole text.
pub(crate) const PARSED_PARAMS_MAX: usize = 64;

/// Parses a document into the form that is kept while it runs.
pub fn parse_message(body: &[u8]) -> Result<Message<'_>, Fault> {
    let mut message = Message::parse(body)?;
    let requests = match &mut message {
        Message::Single(request) => std::slice::from_mut(request),
        Message::Batch(requests) => requests,
    };
    for request in requests.iter_mut().flatten() {
        trim_params(&mut request.params);
    }
    Ok(message)
}

/// Drops the parameters beyond [`PARSED_PARAMS_MAX`]. A long list of short ones takes eight times
/// the memory of its text.
pub(crate) fn trim_params(params: &mut Params<'_>) {
    fn trim<T>(list: &mut Vec<T>) {
        list.truncate(PARSED_PARAMS_MAX);
        list.shrink_to(PARSED_PARAMS_MAX);
    }
    match params {
        Params::Named(members) => trim(members),
        Params::Positional(elements) => trim(elements),
        Params::None | Params::Bare(_) => {}
    }
}

/// The parameter that [`Args::key_required`] reads in the methods on one key.
pub(super) const KEY: Param = Param::required("key", "text of 1 to 1,024 bytes");
/// The parameter that [`Args::consistency`] reads.
pub(super) const CONSISTENCY: Param =
    Param::optional("consistency", "\"one\", \"quorum\" or \"all\"");

/// The arguments of a request.
pub struct Args<'a> {
    params: &'static [Param],
    values: Vec<Option<Json<'a>>>,
    text: Option<Json<'a>>,
}

impl<'a> Args<'a> {
    /// Matches the request's params against the method's parameters.
    ///
    /// # Errors
    /// -32602 that names the argument.
    pub fn bind(method: &Method, request: &Request<'a>) -> Result<Self, Failure> {
        let Takes::Params(params) = method.takes else {
            return Ok(Args {
                params: &[],
                values: Vec::new(),
                text: request.params_text,
            });
        };
        let mut values = vec![None; params.len()];
        match &request.params {
            Params::None => {}
            Params::Bare(_) => {
                return Err(Failure::new(
                    Code::InvalidRequest,
                    "params must be an object or an array; leave it out when there are none",
                ));
            }
            Params::Positional(elements) if elements.len() > params.len() => {
                return Err(Failure::params(format!(
                    "too many parameters for {}: it takes at most {} and got {}{}; leave the \
                     rest out",
                    method.name,
                    params.len(),
                    elements.len(),
                    if elements.len() == PARSED_PARAMS_MAX {
                        " or more"
                    } else {
                        ""
                    }
                )));
            }
            Params::Positional(elements) => {
                for (value, element) in values.iter_mut().zip(elements) {
                    *value = Some(*element);
                }
            }
            Params::Named(members) => {
                for (name, value) in members {
                    let index = params.iter().position(|param| param.name == name);
                    values[index.ok_or_else(|| unknown_parameter(method, params, name))?] =
                        Some(*value);
                }
            }
        }
        for (param, value) in params.iter().zip(&values) {
            if param.required && value.is_none() {
                return Err(Failure::params(format!(
                    "{} needs parameter '{}': {}; add it",
                    method.name, param.name, param.kind
                )));
            }
        }
        Ok(Args {
            params,
            values,
            text: request.params_text,
        })
    }

    /// Matches the members of an object against a method's parameters.
    ///
    /// # Errors
    /// -32602 that names the argument.
    pub(crate) fn of(method: &Method, object: Json<'a>) -> Result<Self, Failure> {
        let members = object.members();
        let members = members.ok_or_else(|| Failure::params("it must be an object; use {…}"))?;
        let request = Request {
            params: Params::Named(members),
            params_text: Some(object),
            ..Request::default()
        };
        Args::bind(method, &request)
    }

    /// Returns the params as they were sent.
    pub fn text(&self) -> Option<Json<'a>> {
        self.text
    }

    /// Returns an argument as it was sent, including null.
    ///
    /// # Panics
    /// When the method does not declare a parameter of that name.
    pub fn raw(&self, name: &str) -> Option<Json<'a>> {
        let index = self
            .params
            .iter()
            .position(|param| param.name == name)
            .expect("a method reads only the parameters it declares");
        self.values[index]
    }

    /// Returns a string argument.
    ///
    /// # Errors
    /// -32602 when it is something else.
    pub fn text_of(&self, name: &str) -> Result<Option<Cow<'a, str>>, Failure> {
        match self.raw(name).filter(|value| !value.is_null()) {
            None => Ok(None),
            Some(value) => value.as_string().map(Some).ok_or_else(|| {
                Failure::params(format!(
                    "parameter '{name}' must be a string; put it in quotes"
                ))
            }),
        }
    }

    /// Returns a boolean parameter, or `None` if it is absent.
    pub fn switch(&self, name: &str) -> Result<Option<bool>, Failure> {
        let given = self.raw(name).filter(|it| !it.is_null());
        given.map(|_| flag(self, name)).transpose()
    }

    /// Returns whether the method has a parameter `triggers` and the argument is false.
    ///
    /// # Errors
    /// -32602 when it is not a boolean.
    pub(crate) fn skips_triggers(&self) -> Result<bool, Failure> {
        let index = self.params.iter().rposition(|it| it.name == "triggers");
        let value = index.and_then(|index| self.values[index]);
        match value
            .filter(|value| !value.is_null())
            .map(|value| value.as_bool())
        {
            None => Ok(false),
            Some(Some(fires)) => Ok(!fires),
            Some(None) => Err(Failure::params(
                "parameter 'triggers' must be true or false",
            )),
        }
    }

    /// Returns a required string argument.
    ///
    /// # Errors
    /// As [`Args::text_of`]; -32602 when it is null.
    pub fn text_required(&self, name: &str) -> Result<Cow<'a, str>, Failure> {
        self.text_of(name)?.ok_or_else(|| null_argument(name))
    }

    /// Returns a key argument.
    ///
    /// # Errors
    /// -32602 if it is not a string or is empty, -32005 if it is too long.
    pub fn key(&self, name: &str) -> Result<Option<Key>, Failure> {
        let Some(text) = self.text_of(name)? else {
            return Ok(None);
        };
        Key::new(&text).map(Some).map_err(|error| {
            let code = if text.is_empty() {
                Code::InvalidParams
            } else {
                Code::TooLarge
            };
            Failure::new(
                code,
                format!("parameter '{name}': {error}; choose another key"),
            )
        })
    }

    /// Returns a required key argument.
    ///
    /// # Errors
    /// As [`Args::key`]; -32602 when it is null.
    pub fn key_required(&self, name: &str) -> Result<Key, Failure> {
        self.key(name)?.ok_or_else(|| null_argument(name))
    }

    /// Returns an argument that names a bucket.
    ///
    /// # Errors
    /// -32602 when it is something else.
    pub fn bucket(&self, name: &str) -> Result<Option<BucketName>, Failure> {
        let bucket = self.text_of(name)?.map(|text| BucketName::new(&text));
        let refuse = |error| Failure::params(format!("parameter '{name}': {error}"));
        bucket.transpose().map_err(refuse)
    }

    /// Returns a required argument that names a bucket.
    ///
    /// # Errors
    /// As [`Args::bucket`]; -32602 when it is null.
    pub(crate) fn bucket_required(&self, name: &str) -> Result<BucketName, Failure> {
        self.bucket(name)?.ok_or_else(|| null_argument(name))
    }

    /// Returns an id argument.
    ///
    /// # Errors
    /// -32602 when it is something else.
    pub fn id(&self, name: &str) -> Result<Option<Id>, Failure> {
        let Some(text) = self.text_of(name)? else {
            return Ok(None);
        };
        text.parse().map(Some).map_err(|error| {
            Failure::params(format!(
                "parameter '{name}': {error}; list ids with `roundel nodes --json`"
            ))
        })
    }

    /// Returns a required id argument.
    ///
    /// # Errors
    /// As [`Args::id`]; -32602 when it is null.
    pub fn id_required(&self, name: &str) -> Result<Id, Failure> {
        self.id(name)?.ok_or_else(|| null_argument(name))
    }

    /// Returns a required one-time join code.
    ///
    /// # Errors
    /// -32602 when it is something else.
    pub fn join_code(&self, name: &str) -> Result<JoinCode, Failure> {
        let text = self.text_required(name)?;
        let code = text.parse::<JoinCode>();
        code.map_err(|error| Failure::params(format!("parameter '{name}': {error}")))
    }

    /// Returns a required numeric address.
    ///
    /// # Errors
    /// -32602 when it is something else.
    pub fn address(&self, name: &str) -> Result<SocketAddr, Failure> {
        let text = self.text_required(name)?;
        Address::parse(&text)
            .map(|address| address.endpoint)
            .ok_or_else(|| {
                Failure::params(format!(
                    "parameter '{name}' must be a numeric address and port like 192.168.1.7:38400"
                ))
            })
    }

    /// Returns an integer argument in `min..=max`.
    ///
    /// # Errors
    /// -32602 when it is something else.
    pub fn number<N: TryFrom<u64> + PartialOrd + Display + Copy>(
        &self,
        name: &str,
        min: N,
        max: N,
    ) -> Result<Option<N>, Failure> {
        let Some(value) = self.raw(name).filter(|value| !value.is_null()) else {
            return Ok(None);
        };
        value
            .as_u64()
            .and_then(|number| N::try_from(number).ok())
            .filter(|number| (min..=max).contains(number))
            .map(Some)
            .ok_or_else(|| {
                Failure::params(format!(
                    "parameter '{name}' must be a whole number from {min} to {max}"
                ))
            })
    }

    /// Returns the bytes of a base64 argument.
    ///
    /// # Errors
    /// -32602 when it is something else.
    pub fn base64(&self, name: &str) -> Result<Option<Bytes>, Failure> {
        let Some(text) = self.text_of(name)? else {
            return Ok(None);
        };
        let bytes = base64::engine::general_purpose::STANDARD.decode(text.as_bytes());
        bytes.map(|bytes| Some(bytes.into())).map_err(|_| {
            Failure::params(format!(
                "parameter '{name}' must be base64 with padding (RFC 4648 §4); check its encoding"
            ))
        })
    }

    /// Returns the consistency level: how many replicas must respond.
    ///
    /// # Errors
    /// -32602 if it is not "one", "quorum" or "all". Strong keys also accept "strong", which is the
    /// level of all their operations except a read with "one".
    pub fn consistency(&self, key: &Key) -> Result<Consistency, Failure> {
        match self.text_of("consistency")?.as_deref() {
            None | Some("quorum") => Ok(Consistency::Quorum),
            Some("one") => Ok(Consistency::One),
            Some("all") => Ok(Consistency::All),
            Some("strong") if is_strong(key) => Ok(Consistency::Quorum),
            Some("strong") => Err(Failure::params(
                "consistency \"strong\" applies only to keys that begin with strong/; rename the \
                 key, or use \"quorum\" or \"all\"",
            )),
            Some(_) => Err(Failure::params(
                "consistency must be \"one\", \"quorum\" or \"all\"; leave it out for \"quorum\"",
            )),
        }
    }

    /// Returns the key prefix; empty if it is omitted.
    ///
    /// # Errors
    /// -32602 if it is not a string, -32005 if it is longer than any key.
    pub fn prefix(&self) -> Result<String, Failure> {
        let prefix = self.text_of("prefix")?.unwrap_or_default();
        if prefix.len() > limit::KEY_BYTES_MAX {
            return Err(Failure::new(
                Code::TooLarge,
                "parameter 'prefix' is longer than any key can be; shorten it",
            ));
        }
        Ok(prefix.into_owned())
    }
}

/// Returns a revision or lease argument.
pub(super) fn revision(args: &Args<'_>, name: &str) -> Result<Option<Revision>, Failure> {
    let number = args.number(name, 0, REVISION_MAX)?;
    Ok(number.map(Revision))
}

fn null_argument(name: &str) -> Failure {
    Failure::params(format!("parameter '{name}' is null; give it a value"))
}

fn unknown_parameter(method: &Method, params: &[Param], name: &str) -> Failure {
    let shown: String = name.chars().take(64).collect();
    if NOT_SUPPORTED.contains(&name) {
        return Failure::params(format!(
            "parameter '{shown}' is not supported by this version; leave it out"
        ));
    }
    let names = || params.iter().map(|param| param.name);
    let hint = match nearest(name, names()) {
        Some(known) => format!("did you mean '{known}'?"),
        None if params.is_empty() => "leave it out".to_owned(),
        None => format!("it takes {}", names().collect::<Vec<_>>().join(", ")),
    };
    Failure::params(format!(
        "{} has no parameter '{shown}'; {hint}",
        method.name
    ))
}

/// Reads a number of seconds whose range a constructor in `base/strong/bounds` checks. Any value
/// other than a whole number becomes `u64::MAX`, so that it is refused with the same message.
pub fn seconds(args: &Args<'_>, name: &str) -> Option<u64> {
    let value = args.raw(name).filter(|value| !value.is_null())?;
    Some(value.as_u64().unwrap_or(u64::MAX))
}

pub fn flag(args: &Args<'_>, name: &str) -> Result<bool, Failure> {
    let value = args.raw(name).filter(|value| !value.is_null());
    let read = value.map(|value| value.as_bool().ok_or(()));
    read.transpose()
        .map(Option::unwrap_or_default)
        .map_err(|()| Failure::params(format!("parameter '{name}' must be true or false")))
}
