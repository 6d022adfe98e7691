//! Authenticates and routes the requests whose bodies are streamed: files, chunks, followed keys,
//! and the streamed routes of front ends.

use roundel_proto::object::ObjectError;
use roundel_script::BoxFuture;
use roundel_security::rnd1::SCHEME;

use super::file::Rejection;
use super::guard::check_head;
use super::kv::events;
use super::path::{CHUNKS, FILES, below, is_file_path, path};
use super::proxy::{self, is_outsider};
use super::revocation::{REVOKED, Revocable, grant_of};
use crate::Service;
use crate::file::FileError;
use crate::front::FrontEnds;
use crate::principal::{Refusal, refuse};
use crate::stream::{AnswerBody, StreamAnswer, StreamRequest};
use crate::web::sentence_page;

const SIGNED_FILE: &str = "an RND1 signature covers the whole body, so it is not accepted for \
    files; create a token with `roundel key token` and send it over https://, or use \
    `roundel cp`";

/// Returns whether a request must be passed to [`Service::handle_stream`], and not to
/// [`Service::handle`]. `authorization` and `accept` are the values of those header fields.
pub fn is_streamed(
    front_ends: &FrontEnds,
    [authorization, accept]: [Option<&str>; 2],
    target: &str,
) -> bool {
    is_file_path(path(target))
        || events::is_requested(target, accept)
        || front_ends.stream_route(authorization, target).is_some()
}

/// Returns whether a person has followed a link. A program does not ask for HTML.
fn is_page_visit(request: &StreamRequest) -> bool {
    let accepted = request.header("accept").unwrap_or_default();
    request.head.method == "GET" && accepted.starts_with("text/html")
}

impl Service {
    /// Handles a request for which [`is_streamed`] holds. No request makes this panic.
    pub fn handle_stream(&self, mut request: StreamRequest) -> BoxFuture<'_, StreamAnswer> {
        Box::pin(async move {
            super::login_probe::classify(&mut request);
            let route = self
                .front_ends()
                .stream_route(request.header("authorization"), &request.head.target);
            let (account, may_be_probe) = (request.account.clone(), request.may_be_login_probe);
            let routed = match route {
                Some(route) => (route.handle)(self, request).await,
                None if events::is_requested(&request.head.target, request.header("accept")) => {
                    events::open(self, request).await
                }
                None => self.route_file(request).await,
            };
            let mut answer = routed.unwrap_or_else(|refusal| self.refuse(&refusal).into());
            if route.is_some_and(|route| route.guards_response) {
                return answer;
            }
            let has_own_errors = route.is_some_and(|route| route.has_own_errors);
            if may_be_probe {
                super::login_probe::challenge(&mut answer);
            }
            answer.body = match (answer.body, account.grant()) {
                (_, Some(grant)) if answer.status == 400 && !has_own_errors && !grant() => {
                    return self.refuse_with(403, REVOKED).into();
                }
                (AnswerBody::Pieces(pieces), Some(grant)) => {
                    AnswerBody::Pieces(Box::new(Revocable(pieces, grant)))
                }
                (body, _) => body,
            };
            if let AnswerBody::Whole(body) = &mut answer.body {
                match self
                    .quota()
                    .hold_answer(account.source(), std::mem::take(body))
                {
                    Ok(charged) => *body = charged,
                    Err(overload) => return self.overloaded(overload).into(),
                }
            }
            answer
        })
    }

    async fn route_file(&self, mut request: StreamRequest) -> Result<StreamAnswer, Refusal> {
        let fields = check_head(self, &request.head)?;
        if let Some(redirect) = self.redirect_port_80(&request.head, fields) {
            return Ok(redirect.into());
        }
        if (fields.authorization.as_ref()).is_some_and(|it| it.starts_with(SCHEME)) {
            return refuse(401, SIGNED_FILE);
        }
        let principal = self.principal(&request.head, fields, &self.keys())?;
        let caller = principal.caller;
        request.author = self.file_author(caller, principal.token.id);
        let path = path(&request.head.target).to_owned();
        let may_be_link = matches!(request.head.method.as_str(), "GET" | "HEAD")
            && request.path_and_query().1.contains("share=");
        if is_outsider(&request.head, caller) && !may_be_link {
            return refuse(401, proxy::NEEDS_CREDENTIALS);
        } else if let Some(grant) = grant_of(self, &request.head, caller) {
            request.account.set_credential(&fields.authorization);
            request.account.depend_on(move || grant());
        } else {
            // Sets the grant of a client whose address has rights.
            let _ = self.check_address(&request);
        }
        let handled = match below(CHUNKS, &path) {
            Some(hash) => self.handle_chunk(&mut request, hash, caller).await,
            None => {
                let name = below(FILES, &path).unwrap_or_default();
                self.handle_file(&mut request, name, caller).await
            }
        };
        match handled {
            Err(Rejection::Failed(FileError::Object(error @ ObjectError::Full(_)))) => {
                refuse(507, Box::pin(self.explain_full(&error.to_string())).await)
            }
            Err(Rejection::Refused(status, reason)) if is_page_visit(&request) => {
                Ok(sentence_page(status, &reason).into())
            }
            handled => Ok(handled.unwrap_or_else(|rejection| self.reject(rejection))),
        }
    }
}
