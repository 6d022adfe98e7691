//! Keeps the first request of `curl --digest` or `--ntlm` from emptying a file.
//!
//! curl expects a challenge, and so sends that request without its body. Where no login is needed,
//! it looks like the upload of an empty file. If it would replace content, it gets a challenge that
//! any password passes. The client then has the rights of its address, as before.

use crate::stream::{StreamAnswer, StreamRequest};

const REALM: &str = "realm=\"roundel upload\"";
pub const REFUSAL: &str = "curl also sends an empty upload to start a login, so the file \
    was not replaced; send it again with `--anyauth -u any:any`";

/// Decides whether a request may be a probe, and removes an answer to this module's challenge.
pub(super) fn classify(request: &mut StreamRequest) {
    let login = request.header("authorization");
    if login.is_some_and(|it| it.starts_with("Digest ") && it.contains(REALM)) {
        request
            .headers
            .0
            .retain(|(name, _)| name != "authorization");
        if let Ok(fields) = &mut request.head.fields {
            fields.authorization = None;
        }
    } else if request.head.method == "PUT" && request.length == Some(0) {
        let is_curl = |agent: &str| agent.to_ascii_lowercase().contains("curl");
        request.may_be_login_probe = match login {
            Some(login) => login.starts_with("NTLM ") || login.starts_with("Negotiate "),
            None => request.header("user-agent").is_some_and(is_curl),
        };
    }
}

/// Adds the challenge to the refusal of a probe, unless that asks for a real login.
pub(super) fn challenge(answer: &mut StreamAnswer) {
    let own = answer.headers.get("www-authenticate");
    let asks_for_login = own.is_some_and(|it| it.starts_with("Digest") || it.starts_with("Basic"));
    if answer.status == 401 && !asks_for_login {
        answer
            .headers
            .set("www-authenticate", format!("Digest {REALM}, nonce=\"0\""));
    }
}
