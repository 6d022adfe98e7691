//! Keys as HTTP resources: `GET`, `PUT` and `DELETE /kv/KEY`, and the listing at `/kv/`.
//!
//! A value is the bare body, and its version is the entity tag. Requests have the rights of the
//! JSON-RPC methods `get`, `put`, `remove` and `scan_items`. A browser never renders a value as a
//! page: it is served as JSON, plain text or bytes, inside a sandbox.
//!
//! Source: RFC 9110 §8.8.3, §13.1.1, §13.1.2; RFC 8288 (Link).

pub(super) mod events;
mod past;

use crate::method::bucket;
use roundel_base::call::{Call, CallError, Consistency, PageRequest, Reply, StrongCall};
use roundel_base::item::{Key, Value};
use roundel_base::limit;
use roundel_base::strong::request::{Condition, LeaseBinding, Revision, Step};
use roundel_base::strong::{PREFIX, is_strong};
use roundel_base::version::Version;
use roundel_wire::form::{self, FormError};
use roundel_wire::jsonrpc::{Code, Fault};

use super::guard::check_encoding;
use crate::call::ExecuteError;
use crate::context::CallContext;
use crate::exchange::{Answer, Fields, Request};
use crate::method::merge::{mutate, replacement};
use crate::method::result::type_name;
use crate::method::{check_value_size, encode_result, unexpected_reply};
use crate::principal::{Principal, Refusal};
use crate::{Failure, Service};

/// The parameters of a query, each of which the request may use.
struct Query(Vec<(String, String)>);

impl Service {
    /// Handles a request for `encoded_key`, the part of the path after `/kv/`.
    pub(super) async fn handle_kv(
        &self,
        request: &Request,
        fields: &Fields,
        encoded_key: &str,
        principal: &Principal,
    ) -> Result<Answer, Refusal> {
        let context = &CallContext::from(principal);
        let query = request.target.split_once('?').map_or("", |it| it.1);
        let answer = match (request.method.as_str(), encoded_key) {
            ("GET" | "HEAD", "") => self.list_keys(query, context).await,
            (_, "") => return Ok(self.not_allowed("GET, HEAD")),
            ("GET" | "HEAD", key) if past::is_requested(query) => {
                Box::pin(past::read(self, key, query, fields, context)).await
            }
            ("GET" | "HEAD", key) => self.get_key(key, query, fields, context).await,
            ("PUT", key) => {
                check_encoding(fields)?;
                let body = Some(&request.body[..]);
                self.write_key(key, query, fields, body, context).await
            }
            ("DELETE", key) => self.write_key(key, query, fields, None, context).await,
            _ => return Ok(self.not_allowed("GET, HEAD, PUT, DELETE")),
        };
        Ok(answer.unwrap_or_else(|failure| self.fail(failure)))
    }

    async fn list_keys(&self, query: &str, context: &CallContext) -> Result<Answer, Failure> {
        let names = ["prefix", "after", "before", "reverse", "limit"];
        let mut request = Query::parse(query, &names)?.page()?;
        let reply = self
            .call_as(context, Call::ScanItems(request.clone()))
            .await?;
        let page = bucket::page(reply)?;
        let text = String::from(Box::<str>::from(encode_result(&page)?));
        let answer = as_data(Answer::json(200, text));
        let Some(next) = page.next else {
            return Ok(answer);
        };
        request.advance(key_of(&next)?);
        let mut link = format!("</kv/?prefix={}", form::encode(&request.prefix));
        for (name, key) in [("after", request.after), ("before", request.before)] {
            link.extend(key.map(|key| format!("&{name}={}", form::encode(key.as_str()))));
        }
        link.extend(request.is_reverse.then_some("&reverse=true"));
        link += &format!("&limit={}>; rel=\"next\"", request.limit);
        Ok(answer.with("Link", link))
    }

    async fn get_key(
        &self,
        encoded_key: &str,
        query: &str,
        fields: &Fields,
        context: &CallContext,
    ) -> Result<Answer, Failure> {
        let key = key_of(&form::decode(encoded_key)?)?;
        let consistency = Query::parse(query, &["consistency"])?.consistency()?;
        let reply = self.call_as(context, Call::Get { key, consistency });
        let Reply::Value { value, version, .. } = reply.await? else {
            return Err(unexpected_reply());
        };
        let etag = etag(version);
        check_if_match(fields, Some(&etag))?;
        let accept = fields.accept.as_deref().unwrap_or_default();
        let answer = match value {
            _ if is_excluded(fields, Some(&etag)) => Answer::new(304, "", ""),
            Value::Binary(bytes) => Answer::new(200, "application/octet-stream", bytes),
            Value::Json(json) if accept.contains("application/json") => Answer::json(200, json),
            Value::Json(json) => match form::bare_text(&json) {
                Some(text) => Answer::new(200, "text/plain; charset=utf-8", text),
                None => Answer::json(200, json),
            },
        };
        let answer = as_data(answer).with("ETag", etag);
        Ok(match type_name(&version) {
            Some(name) => answer.with("X-Roundel-Type", name),
            None => answer,
        })
    }

    /// Stores `body` under a key, or removes the key if there is no body.
    async fn write_key(
        &self,
        encoded_key: &str,
        query: &str,
        fields: &Fields,
        body: Option<&[u8]>,
        context: &CallContext,
    ) -> Result<Answer, Failure> {
        let key = key_of(&form::decode(encoded_key)?)?;
        let names = ["consistency", "ttl_s", "type"];
        let query = Query::parse(query, if body.is_some() { &names } else { &names[..1] })?;
        let (consistency, ttl_s) = (query.consistency()?, query.number("ttl_s", u64::MAX)?);
        let value = body.map(|body| form::value_of_body(fields.content_type.as_deref(), body));
        let value = value.transpose()?.map(check_value_size).transpose()?;
        let is_conditional = fields.if_match.is_some() || fields.if_none_match.is_some();
        let ordinary_ttl_s = bucket::ordinary_ttl(&key, ttl_s, query.get("type").is_some())?;
        let is_strong_write = is_conditional || (ttl_s.is_some() && ordinary_ttl_s.is_none());
        let call = match (value, query.get("type")) {
            (Some(_), Some(_)) if is_strong_write => {
                return Err(Failure::params(
                    "a merged value takes no If-Match, If-None-Match or ttl_s; leave them out",
                ));
            }
            (Some(value), Some(name)) => mutate(key, replacement(name, value)?, consistency)?,
            (value, _) if is_strong_write => {
                let write = self.strong_write(key, value, ttl_s, fields, context);
                Box::pin(write).await?
            }
            (Some(value), None) => Call::Put {
                key,
                value,
                consistency,
                ttl_s: ordinary_ttl_s,
            },
            (None, _) => Call::Remove { key, consistency },
        };
        let (version, existed, coverage) = match self.call_as(context, call).await? {
            Reply::Written {
                version,
                existed,
                coverage,
                ..
            } => (version, existed, coverage),
            Reply::Mutated {
                version, coverage, ..
            } => (version, false, coverage),
            _ => return Err(unexpected_reply()),
        };
        let (acks, degraded) = (coverage.acks, coverage.degraded);
        let mut members =
            format!("\"version\":\"{version}\",\"acks\":{acks},\"degraded\":{degraded}");
        if coverage.is_buffered {
            members += ",\"buffered\":true";
        }
        Ok(match body {
            Some(_) => Answer::json(200, format!("{{{members}}}\n")).with("ETag", etag(version)),
            None => Answer::json(200, format!("{{\"removed\":{existed},{members}}}\n")),
        })
    }

    /// Builds a write with a lease or preconditions, which only strong keys support.
    async fn strong_write(
        &self,
        key: Key,
        value: Option<Value>,
        ttl_s: Option<u64>,
        fields: &Fields,
        context: &CallContext,
    ) -> Result<Call, Failure> {
        if !is_strong(&key) {
            return Err(Failure::params(format!(
                "If-Match and If-None-Match apply only to writes of strong keys; name the key \
                 '{PREFIX}{key}'"
            )));
        }
        let binding = ttl_s.map(LeaseBinding::with_ttl).transpose()?;
        let mut conditions = Vec::new();
        if fields.if_match.is_some() || fields.if_none_match.is_some() {
            let revision = self.check_preconditions(&key, fields, context).await?;
            conditions.push(Condition::Version(key.clone(), revision));
        }
        let step = match value {
            Some(value) => Step::Put(key, value, binding.unwrap_or(LeaseBinding::Free)),
            None => Step::Remove(key),
        };
        Ok(Call::Strong(StrongCall::Write { conditions, step }))
    }

    /// Evaluates the preconditions against the key's current version, and returns that version. The
    /// write then requires it, so a change in between fails the request too.
    async fn check_preconditions(
        &self,
        key: &Key,
        fields: &Fields,
        context: &CallContext,
    ) -> Result<Option<Revision>, Failure> {
        let get = Call::Get {
            key: key.clone(),
            consistency: Consistency::Quorum,
        };
        let version = match self.call_as(context, get).await {
            Ok(Reply::Value { version, .. }) => Some(version),
            Ok(_) => return Err(unexpected_reply()),
            Err(ExecuteError::Board(CallError::NotFound)) => None,
            Err(error) => return Err(error.into()),
        };
        let etag = version.map(etag);
        check_if_match(fields, etag.as_deref())?;
        if is_excluded(fields, etag.as_deref()) {
            let reason = "the key exists and matches If-None-Match; read it, or use another key";
            return Err(Failure::new(Code::Unmet, reason));
        }
        Ok(version.map(Revision::from))
    }
}

impl Query {
    fn parse(text: &str, allowed: &[&str]) -> Result<Self, Failure> {
        let parameters = form::parameters(text)?;
        let mut names = parameters.iter().map(|(name, _)| name.as_str());
        match names.find(|name| !allowed.contains(name)) {
            None => Ok(Query(parameters)),
            Some(name) => Err(Failure::params(format!(
                "this request has no parameter '{name:.64}'; it takes {}, and a '?' in a key is \
                 written as %3F",
                allowed.join(", ")
            ))),
        }
    }

    fn get(&self, name: &str) -> Option<&str> {
        let found = self.0.iter().find(|(known, _)| known == name);
        found.map(|(_, value)| value.as_str())
    }

    fn number(&self, name: &str, max: u64) -> Result<Option<u64>, Failure> {
        let parse = |text: &str| match text.parse() {
            Ok(number) if number > max => Err(format!("at most {max}")),
            Ok(0) | Err(_) => Err("a positive whole number".to_owned()),
            Ok(number) => Ok(number),
        };
        let number = self.get(name).map(parse).transpose();
        number.map_err(|rule| Failure::params(format!("parameter '{name}' must be {rule}")))
    }

    fn page(&self) -> Result<PageRequest, Failure> {
        let key = |name| {
            self.get(name)
                .filter(|it| !it.is_empty())
                .map(key_of)
                .transpose()
        };
        let limit = self.number("limit", limit::PAGE_ITEMS_MAX as u64)?;
        let is_reverse = self.get("reverse").map_or(Ok(false), str::parse);
        Ok(PageRequest {
            prefix: key("prefix")?.map(String::from).unwrap_or_default(),
            after: key("after")?,
            before: key("before")?,
            limit: limit.map_or(limit::PAGE_ITEMS_MAX, |limit| limit as usize),
            is_reverse: is_reverse
                .map_err(|_| Failure::params("parameter 'reverse' must be true or false"))?,
        })
    }

    fn consistency(&self) -> Result<Consistency, Failure> {
        match self.get("consistency") {
            None | Some("quorum") => Ok(Consistency::Quorum),
            Some("one") => Ok(Consistency::One),
            Some("all") => Ok(Consistency::All),
            Some(_) => Err(Failure::params(
                "consistency must be one, quorum or all; leave it out for quorum",
            )),
        }
    }
}

impl From<FormError> for Failure {
    fn from(error: FormError) -> Self {
        let code = match error {
            FormError::Json(Fault::Syntax { .. }) | FormError::Binary => Code::ParseError,
            _ => Code::InvalidRequest,
        };
        Failure::new(code, error.to_string())
    }
}

/// Parses the query of a listing in ascending order.
pub fn page_request(query: &str) -> Result<PageRequest, Failure> {
    Query::parse(query, &["prefix", "after", "limit"])?.page()
}

/// Checks the length of a key.
pub(super) fn key_of(text: &str) -> Result<Key, Failure> {
    let code = match text.is_empty() {
        true => Code::InvalidParams,
        false => Code::TooLarge,
    };
    Key::new(text).map_err(|error| Failure::new(code, format!("{error}; choose another key")))
}

fn etag(version: Version) -> String {
    format!("\"{version}\"")
}

/// Returns whether a list of entity tags has this one. Users often leave out the quotes.
fn has_tag<'a>(mut tags: impl Iterator<Item = &'a str>, etag: Option<&str>) -> bool {
    let version = etag.map(|etag| etag.trim_matches('"'));
    version.is_some_and(|version| tags.any(|tag| tag == "*" || tag.trim_matches('"') == version))
}

fn check_if_match(fields: &Fields, etag: Option<&str>) -> Result<(), Failure> {
    match &fields.if_match {
        Some(tags) if !has_tag(tags.split(',').map(str::trim), etag) => Err(Failure::new(
            Code::Unmet,
            "the key does not have the version in If-Match; read it again and use its ETag",
        )),
        _ => Ok(()),
    }
}

/// Returns whether If-None-Match names this entity tag, by weak comparison.
fn is_excluded(fields: &Fields, etag: Option<&str>) -> bool {
    let tags = fields.if_none_match.iter().flat_map(|tags| tags.split(','));
    has_tag(tags.map(|tag| tag.trim().trim_start_matches("W/")), etag)
}

/// Keeps browsers from running stored data, from giving it to other sites, and from reusing it.
pub fn as_data(answer: Answer) -> Answer {
    answer
        .with("Content-Security-Policy", "sandbox")
        .with("X-Content-Type-Options", "nosniff")
        .with("Cross-Origin-Resource-Policy", "same-origin")
        .with("Cache-Control", "no-store")
}
