//! The parameters of a method, and the arguments of a request that are matched against them.
//!
//! Unknown, missing and misplaced arguments are refused by name. `argument` parses their values.
//! This is not left to serde, because arguments may come by position, null stands for an omitted
//! one, and an error must name its parameter and have its own code.

use serde_json::value::RawValue;

use roundel_wire::jsonrpc::{self, Code, Fault, Json, Message, Request, nearest};

use super::{Method, Outcome};
use crate::Failure;

/// Parameters that are refused as unsupported, rather than unknown, by a method that lacks them.
const NOT_SUPPORTED: [&str; 1] = ["expect"];

/// The parameters of a request that are kept in parsed form: more than any built-in method takes,
/// so that binding still refuses a longer list. Scripts and other boards receive the whole text.
pub(crate) const PARSED_PARAMS_MAX: usize = 64;

/// Defines structs of [`Params`]. Each field is an [`Argument`](crate::method::Argument), and its
/// comment describes it to users. `= RANGE` limits a number, and `as "TYPES"` replaces the JSON
/// types that `rpc.discover` reports.
#[macro_export]
macro_rules! params {
    ($(
        $(#[$attribute:meta])*
        $visibility:vis struct $name:ident {$(
            $(#[doc = $doc:literal])+
            $field:ident: $type:ty $(as $types:literal)? $(= $range:expr)?,
        )+}
    )+) => {$(
        $(#[$attribute])*
        $visibility struct $name {
            $($visibility $field: $type,)+
        }

        impl $crate::method::Params for $name {
            const TAKES: $crate::method::Takes = $crate::method::Takes::Params(&[$(
                $crate::method::Param {
                    name: $crate::method::Param::name_of(stringify!($field)),
                    doc: concat!($($doc),+).trim_ascii(),
                    types: [$($types,)? <$type as $crate::method::Argument>::TYPES][0],
                    required: <$type as $crate::method::Argument>::IS_REQUIRED,
                }
            ),+]);

            fn read(args: &$crate::method::Args<'_>) -> $crate::method::Outcome<Self> {
                let mut values = args.values();
                Ok($name {$($field: {
                    let (name, value) = values.next().expect("each field is a parameter");
                    $($crate::method::check_range(name, value, $range)?;)?
                    $crate::method::Argument::read(name, value)?
                },)+})
            }
        }
    )+};
}

/// The parsed arguments of a method.
pub trait Params: Sized {
    const TAKES: Takes;

    /// Parses arguments that were matched against [`Params::TAKES`].
    fn read(args: &Args<'_>) -> Outcome<Self>;
}

impl Params for () {
    const TAKES: Takes = Takes::Params(&[]);

    fn read(_: &Args<'_>) -> Outcome<Self> {
        Ok(())
    }
}

/// Any parameters, as they were sent.
impl Params for Box<RawValue> {
    const TAKES: Takes = Takes::Anything;

    fn read(args: &Args<'_>) -> Outcome<Self> {
        Ok(args.text.unwrap_or(Json::NULL).to_raw())
    }
}

/// The parameters that a method accepts.
#[derive(Clone, Copy, Debug)]
pub enum Takes {
    /// The listed parameters, by name or by position.
    Params(&'static [Param]),
    /// Any parameters.
    Anything,
}

/// A parameter of a method.
#[derive(Clone, Copy, Debug)]
pub struct Param {
    /// The parameter's name in requests.
    pub name: &'static str,
    /// A description for users.
    pub doc: &'static str,
    /// Its types in JSON Schema, separated by spaces.
    pub types: &'static str,
    /// Whether the parameter is required.
    pub required: bool,
}

impl Param {
    /// Returns the parameter's name for a field, which may be a raw identifier.
    pub const fn name_of(field: &'static str) -> &'static str {
        match field.as_bytes() {
            [b'r', b'#', ..] => field.split_at(2).1,
            _ => field,
        }
    }
}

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
        let Takes::Params(params) = method.takes() else {
            return Ok(Args {
                params: &[],
                values: Vec::new(),
                text: request.params_text,
            });
        };
        let mut values = vec![None; params.len()];
        match &request.params {
            jsonrpc::Params::None => {}
            jsonrpc::Params::Bare(_) => {
                return Err(Failure::new(
                    Code::InvalidRequest,
                    "params must be an object or an array; leave it out when there are none",
                ));
            }
            jsonrpc::Params::Positional(elements) if elements.len() > params.len() => {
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
            jsonrpc::Params::Positional(elements) => {
                for (value, element) in values.iter_mut().zip(elements) {
                    *value = Some(*element);
                }
            }
            jsonrpc::Params::Named(members) => {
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
                    method.name, param.name, param.doc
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
            params: jsonrpc::Params::Named(members),
            params_text: Some(object),
            ..Request::default()
        };
        Args::bind(method, &request)
    }

    /// Returns the name and the argument of each parameter, in order.
    pub fn values(&self) -> impl Iterator<Item = (&'static str, Option<Json<'a>>)> {
        (self.params.iter().map(|it| it.name)).zip(self.values.iter().copied())
    }

    /// Returns an argument, if the method has that parameter.
    pub(crate) fn get(&self, name: &str) -> Option<Json<'a>> {
        self.values().find(|it| it.0 == name)?.1
    }
}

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
pub(crate) fn trim_params(params: &mut jsonrpc::Params<'_>) {
    fn trim<T>(list: &mut Vec<T>) {
        list.truncate(PARSED_PARAMS_MAX);
        list.shrink_to(PARSED_PARAMS_MAX);
    }
    match params {
        jsonrpc::Params::Named(members) => trim(members),
        jsonrpc::Params::Positional(elements) => trim(elements),
        jsonrpc::Params::None | jsonrpc::Params::Bare(_) => {}
    }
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
