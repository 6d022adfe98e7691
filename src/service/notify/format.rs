//! The request that each service expects, and the meaning of its response.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use roundel_wire::conditional::parse_date;
use roundel_wire::device::request::Request;
use roundel_wire::device::url::Url;
use roundel_wire::form;

use crate::program::device::Response;

/// The kind of service behind a URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Format {
    Ntfy,
    Gotify,
    HomeAssistant,
    Discord,
    Slack,
    Telegram,
    Heartbeat,
    Webhook,
}

/// A part of the host and a part of the path, which together identify a service.
const SIGNS: [(&str, &str, Format); 9] = [
    ("discord", "/webhooks/", Format::Discord),
    ("hooks.slack", "/", Format::Slack),
    ("api.telegram.org", "/", Format::Telegram),
    ("ntfy", "/", Format::Ntfy),
    ("hc-ping.com", "/", Format::Heartbeat),
    ("", "/api/push/", Format::Heartbeat),
    ("", "/message?token=", Format::Gotify),
    ("", "/api/webhook/", Format::HomeAssistant),
    ("hooks.nabu.casa", "/", Format::HomeAssistant),
];

/// The reason for a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Event {
    Problem,
    Notice,
    Resolved,
    Test,
}

impl Event {
    /// Returns the title, and ntfy's priority and tag.
    fn heading(self) -> (&'static str, u8, &'static str) {
        match self {
            Event::Problem => ("roundel needs you", 4, "warning"),
            Event::Notice => ("roundel: for your information", 3, "information_source"),
            Event::Resolved => ("roundel: resolved", 3, "white_check_mark"),
            Event::Test => ("roundel: test", 3, "bell"),
        }
    }
}

/// The reason why a message has not arrived. It never quotes the response, which may have the URL.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Undelivered {
    pub(super) reason: String,
    pub(super) retry_after_s: u64,
}

impl From<String> for Undelivered {
    fn from(reason: String) -> Self {
        Undelivered {
            reason,
            retry_after_s: 0,
        }
    }
}

impl Format {
    pub(super) fn recognise(url: &Url) -> Format {
        let host = url.host.to_ascii_lowercase();
        let sign = SIGNS
            .iter()
            .find(|it| host.contains(it.0) && url.path.contains(it.1));
        // A server of Healthchecks has /ping/UUID and /ping/KEY/SLUG.
        let ping = url
            .path
            .split('?')
            .next()
            .and_then(|it| it.split_once("/ping/"));
        let parts = ping
            .into_iter()
            .flat_map(|it| it.1.trim_end_matches('/').split('/'));
        match Vec::from_iter(parts.map(str::len))[..] {
            [36] | [22, _] => Format::Heartbeat,
            _ => sign.map_or(Format::Webhook, |it| it.2),
        }
    }

    /// Returns the request for a message, or the reason why the URL cannot work.
    pub(super) fn request(
        self,
        url: &str,
        event: Event,
        text: &str,
        link: Option<&str>,
    ) -> Result<(Url, Request), String> {
        let parsed = Url::parse_strict(url).map_err(|error| error.to_string())?;
        let (title, priority, tag) = event.heading();
        let open = link.map(|it| format!(" → {it}")).unwrap_or_default();
        let mut target = parsed.path.clone();
        let (path, query) = parsed.path.split_once('?').unwrap_or((&parsed.path, ""));
        let mut headers = vec![(
            "User-Agent",
            format!("roundel/{}", env!("CARGO_PKG_VERSION")),
        )];
        headers.extend(authorization(url).map(|it| ("Authorization", it)));
        // A word joiner keeps a name from becoming a mention.
        let chat = format!("{title}\n{text}").replace('@', "@\u{2060}");
        let text = [text, &open].concat();
        let body = match self {
            Format::Heartbeat => Value::Null,
            Format::Ntfy if path == "/" => return Err("it names no topic; add /TOPIC".into()),
            Format::Ntfy => {
                headers.push(("Priority", priority.to_string()));
                headers.extend([("Title", title.into()), ("Tags", tag.into())]);
                headers.extend(link.map(|it| ("Click", it.into())));
                text.into()
            }
            Format::Gotify => json!({"title": title, "message": text, "priority": 2 * priority}),
            Format::Discord => {
                // Without `wait`, Discord also accepts a message that it then drops.
                let others = query
                    .split('&')
                    .filter(|it| !it.is_empty() && !it.starts_with("wait="));
                target = others.fold(format!("{path}?wait=true"), |all, it| all + "&" + it);
                // Markdown is not interpreted in a code block.
                let content = format!("```\n{}\n```{open}", chat.replace('`', "'"));
                json!({"content": content, "allowed_mentions": {"parse": []}})
            }
            Format::Slack => {
                let text = (chat + &open)
                    .replace('&', "&amp;")
                    .replace('<', "&lt;")
                    .replace('>', "&gt;");
                json!({"text": text, "mrkdwn": false})
            }
            Format::Telegram => {
                let mut body = Value::from_iter(form::parameters(query).unwrap_or_default());
                if !path.ends_with("/sendMessage") || body["chat_id"].is_null() {
                    return Err("it must end with /botTOKEN/sendMessage?chat_id=ID".into());
                }
                body.as_object_mut().map(|it| it.remove("parse_mode"));
                (target, body["text"]) = (path.to_owned(), (chat + &open).into());
                body
            }
            Format::HomeAssistant | Format::Webhook => {
                json!({"event": event, "title": title, "message": text})
            }
        };
        Ok((parsed, encode(target, headers, body)?))
    }

    /// Checks that a response confirms the delivery.
    pub(super) fn check(self, response: &Response) -> Result<(), Undelivered> {
        let (status, headers) = (response.status, &response.headers);
        let body = roundel_wire::jsonrpc::tree::parse(&response.body).unwrap_or_default();
        let is_unknown = response.body.starts_with("OK (not found)") || body["ok"] == false;
        let is_page = headers
            .get("content-type")
            .is_some_and(|it| it.starts_with("text/html"));
        let next = match status {
            200..300 if is_unknown => "but does not know this URL; copy it again",
            200..300 if is_page && matches!(self, Format::Ntfy | Format::Gotify) => {
                "with a web page; check the URL, and that no login page is in front of it"
            }
            200..300 => return Ok(()),
            300..=399 => "which is a redirect; use the URL that it leads to",
            401 | 403 => "which is a refusal; check the token or password in the URL",
            429 | 500.. => "so it is busy or has a fault; wait, or check that server",
            _ => "so the URL is wrong or has been removed; copy it again",
        };
        // The server's own date is the reference, because the board's clock may be wrong.
        let until = |date: &str| parse_date(date)?.checked_sub(parse_date(headers.get("date")?)?);
        let seconds = |text: &String| {
            text.parse()
                .ok()
                .map(|it: f64| it.ceil() as u64)
                .or(until(text))
        };
        let wait = headers.get("retry-after").and_then(seconds);
        Err(Undelivered {
            reason: format!("the server answers {status}, {next}"),
            retry_after_s: wait
                .or(body["parameters"]["retry_after"].as_u64())
                .unwrap_or(0),
        })
    }
}

/// Returns a GET without a body, or a POST with text or JSON.
fn encode(
    target: String,
    mut headers: Vec<(&str, String)>,
    body: Value,
) -> Result<Request, String> {
    let (method, content_type, body) = match body {
        Value::Null => ("GET", None, String::new()),
        Value::String(text) => ("POST", Some("text/plain; charset=utf-8"), text),
        json => ("POST", Some("application/json"), json.to_string()),
    };
    headers.extend(content_type.map(|it| ("Content-Type", it.to_owned())));
    let headers = headers
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value));
    Request::new(method, target, headers.collect(), body.into()).map_err(|it| it.to_string())
}

/// Returns the header for the `USER:PASSWORD@` of a URL. ntfy sends no challenge.
fn authorization(url: &str) -> Option<String> {
    let authority = url.split_once("://")?.1.split(['/', '?']).next()?;
    let pair = Vec::from_iter(percent_decode_str(authority.rsplit_once('@')?.0));
    Some(format!("Basic {}", STANDARD.encode(pair)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(url: &str) -> Result<String, String> {
        let format = Format::recognise(&Url::parse(url).unwrap());
        let (_, request) = format.request(
            url,
            Event::Problem,
            "@everyone <!here> `\r\nX: y",
            Some("http://b/"),
        )?;
        Ok(String::from_utf8(request.emit("host", None))
            .unwrap()
            .replace('\u{2060}', "_"))
    }

    #[test]
    fn each_service_gets_its_format_and_names_stay_text() {
        for (url, in_head, in_body) in [
            (
                "https://:t%40@ntfy.sh/a",
                "Authorization: Basic OnRA\r\n",
                "@everyone",
            ),
            (
                "http://a/message?token=t",
                "POST /message?token=t ",
                r#""priority":8"#,
            ),
            (
                "http://a:8123/api/webhook/t",
                "application/json",
                r#""event":"problem""#,
            ),
            (
                "https://discord.com/api/webhooks/1/t",
                "/t?wait=true ",
                r#"{"parse":[]}"#,
            ),
            (
                "https://discord.com/api/webhooks/t?wait=0&a=1",
                "?wait=true&a=1 ",
                "> '",
            ),
            (
                "https://hooks.slack.com/services/t",
                "POST",
                "@_everyone &lt;!here&gt;",
            ),
            (
                "https://api.telegram.org/bot1/sendMessage?chat_id=-5",
                "ge ",
                r#"_id":"-5""#,
            ),
            (
                "http://a/api/push/t?status=up&ping=",
                "GET /api/push/t?status=up&ping= ",
                "",
            ),
            ("https://ntfy.sh/a", "Click: http://b/", "→ http://b/"),
            (
                "http://a/ping/0a1b2c3d-0000-4000-8000-0123456789ab",
                "GET /ping/",
                "",
            ),
            ("https://hc-ping.com/t", "GET /t ", ""),
            ("http://a", "POST / ", r#""title":"roundel needs you""#),
        ] {
            let request = sent(url).unwrap();
            let (head, body) = request.split_once("\r\n\r\n").unwrap();
            assert!(
                head.contains(in_head) && body.contains(in_body),
                "{request}"
            );
            assert!(head.contains("User-Agent: roundel/") && !head.contains("X: y"));
        }
        assert!(sent("https://ntfy.sh").unwrap_err().contains("topic"));
        assert!(
            sent("https://api.telegram.org/bot1")
                .unwrap_err()
                .contains("chat_id")
        );
    }

    #[test]
    fn response_decides_success_and_the_next_attempt() {
        for (status, wait, body, expected) in [
            (200, "", "OK", None),
            (200, "", "OK (not found)", Some(0)),
            (200, "", r#"{"ok":false}"#, Some(0)),
            (301, "-1", "", Some(0)),
            (429, "1.5", "", Some(2)),
            (503, "Thu, 01 Jan 2026 00:02:00 GMT", "", Some(120)),
            (429, "", r#"{"parameters":{"retry_after":34}}"#, Some(34)),
        ] {
            let headers = [
                ("retry-after", wait),
                ("date", "Thu, 01 Jan 2026 00:00:00 GMT"),
            ];
            let headers = headers.map(|it| (it.0.into(), it.1.into())).into();
            let checked = Format::Heartbeat.check(&Response {
                status,
                headers,
                body: body.into(),
            });
            assert_eq!(
                checked.err().map(|it| it.retry_after_s),
                expected,
                "{wait}{body}"
            );
        }
    }
}
