//! Authenticates and routes the requests whose bodies are streamed: files, chunks, WebDAV, S3 and
//! etcd's gateway.

use roundel_proto::object::ObjectError;
use roundel_security::rnd1::SCHEME;
use roundel_wire::dav::ROOT;

use super::file::Rejection;
use super::guard::{check_head, check_s3_head};
use super::path::{CHUNKS, FILES, below, is_file_path, path};
use super::proxy::{self, is_outsider};
use super::revocation::{REVOKED, Revocable, grant_of};
use crate::etcd::transport::is_gateway_path;
use crate::exchange::Request;
use crate::file::FileError;
use crate::principal::{Refusal, refuse};
use crate::stream::{AnswerBody, StreamAnswer, StreamRequest};
use crate::{Service, s3};

const SIGNED_FILE: &str = "an RND1 signature covers the whole body, so it is not accepted for \
    files; create a token with `roundel key token` and send it over https://, or use \
    `roundel cp`";

/// Returns whether a request must be passed to [`Service::handle_stream`], and not to
/// [`Service::handle`]. `authorization` is the value of that header field.
pub fn is_streamed(authorization: Option<&str>, target: &str) -> bool {
    let path = path(target);
    is_file_path(path)
        || is_gateway_path(path)
        || below(ROOT, path).is_some()
        || s3::is_s3(authorization, target)
}

/// Returns whether a request may change a whole folder, and should run to its end even if the
/// client disconnects.
#[doc(hidden)]
pub fn outlives_client(head: &Request) -> bool {
    matches!(head.method.as_str(), "COPY" | "MOVE" | "DELETE")
        && below(ROOT, path(&head.target)).is_some()
}

/// Returns whether a request is for S3. The arguments are those of [`is_streamed`].
pub fn is_s3(authorization: Option<&str>, target: &str) -> bool {
    s3::is_s3(authorization, target)
}

impl Service {
    /// Handles a request for which [`is_streamed`] holds. No request makes this panic.
    pub async fn handle_stream(&self, mut request: StreamRequest) -> StreamAnswer {
        super::login_probe::classify(&mut request);
        let target = &request.head.target;
        if is_gateway_path(path(target)) && !s3::is_s3(request.header("authorization"), target) {
            return self.route_gateway(request).await;
        }
        let is_s3 = s3::is_s3(request.header("authorization"), target);
        let (account, may_be_probe) = (request.account.clone(), request.may_be_login_probe);
        let routed = self.route_stream(request).await;
        let mut answer = routed.unwrap_or_else(|refusal| self.refuse(&refusal).into());
        if may_be_probe {
            super::login_probe::challenge(&mut answer);
        }
        answer.body = match (answer.body, account.grant()) {
            (_, Some(grant)) if answer.status == 400 && !is_s3 && !grant() => {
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
    }

    async fn route_gateway(&self, request: StreamRequest) -> StreamAnswer {
        let checked = check_head(self, &request.head);
        match checked.map(|fields| self.redirect_port_80(&request.head, fields)) {
            Err(refusal) => self.refuse(&refusal).into(),
            Ok(Some(redirect)) => redirect.into(),
            Ok(None) => Box::pin(self.handle_gateway(request)).await,
        }
    }

    async fn route_stream(&self, mut request: StreamRequest) -> Result<StreamAnswer, Refusal> {
        if s3::is_s3(request.header("authorization"), &request.head.target) {
            let foreign;
            (request.host_bucket, foreign) = check_s3_head(self, &request.head)?;
            return Ok(Box::pin(self.handle_s3(request, foreign)).await);
        }
        if below(ROOT, path(&request.head.target)).is_some() {
            return Box::pin(super::dav::handle(self, request)).await;
        }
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
            handled => Ok(handled.unwrap_or_else(|rejection| self.reject(rejection))),
        }
    }
}
