//! `GET /kv/KEY?history`: a key's past, as JSON or CSV. It has the parameters and the rights of
//! `get_key_history`.

use roundel_wire::form;

use super::{Query, as_data, key_of};
use crate::context::CallContext;
use crate::exchange::{Answer, Fields};
use crate::method::encode_result;
use crate::reading::query::{Past, TIME_MS_MAX, get_key_history};
use crate::{Failure, Service};

const PARAMETERS: [&str; 7] = [
    "history", "from_ms", "to_ms", "last", "step_ms", "field", "before",
];

pub(super) fn is_requested(query: &str) -> bool {
    query
        .split('&')
        .any(|it| it.split('=').next() == Some("history"))
}

pub(super) async fn read(
    service: &Service,
    encoded_key: &str,
    text: &str,
    fields: &Fields,
    context: &CallContext,
) -> Result<Answer, Failure> {
    service.authorize_as("get_key_history", context)?;
    let query = Query::parse(text, &PARAMETERS)?;
    let is_csv = match query.get("history") {
        Some("csv") => true,
        Some("json") => false,
        Some("") | None => (fields.accept.as_ref()).is_some_and(|it| it.contains("text/csv")),
        Some(_) => {
            return Err(Failure::params(
                "parameter 'history' must be json, csv or empty",
            ));
        }
    };
    let time = |name| match query.get(name) {
        Some("0") => Ok(Some(0)),
        _ => query.number(name, TIME_MS_MAX),
    };
    let params = Past {
        key: key_of(&form::decode(encoded_key)?)?,
        from_ms: time("from_ms")?,
        to_ms: time("to_ms")?,
        last: query.number("last", u32::MAX.into())?,
        step_ms: query.number("step_ms", TIME_MS_MAX)?,
        field: query.get("field").map(Into::into),
        before: query.get("before").map(Into::into),
    };
    let (key, last) = (form::encode(params.key.as_str()), params.last);
    let past = get_key_history(service, params, context).await?;
    let answer = as_data(match is_csv {
        true => Answer::new(200, "text/csv; charset=utf-8", past.to_csv()),
        false => Answer::json(200, String::from(Box::<str>::from(encode_result(&past)?))),
    });
    let Some(next) = &past.next else {
        return Ok(answer);
    };
    let kept = (query.0.iter()).filter(|(name, _)| name != "before" && name != "last");
    let mut link = format!("</kv/{key}?before={next}");
    link.extend(kept.map(|(name, value)| format!("&{name}={}", form::encode(value))));
    let count = past.readings.iter().flatten().count() + past.steps.iter().flatten().count();
    link.extend(last.map(|it| format!("&last={}", it.saturating_sub(count as u64).max(1))));
    Ok(answer.with("Link", link + ">; rel=\"next\""))
}
