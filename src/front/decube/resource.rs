//! Deltas as an HTTP resource: `GET` and `POST /crdt/delta`.

use roundel_service::Failure;
use roundel_service::context::CallContext;
use roundel_service::exchange::{Answer, Fields, Request, Transport};
use roundel_service::http::guard::check_json;
use roundel_service::http::kv::{as_data, page_request};
use roundel_service::principal::{Principal, Refusal, refuse};
use roundel_wire::form;

use super::Deltas;

impl Deltas<'_> {
    /// Handles a request for `/crdt/delta`.
    pub(super) async fn handle_deltas(
        &self,
        request: &Request,
        fields: &Fields,

        principal: &Principal,
    ) -> Result<Answer, Refusal> {
        // A forged datagram must not make the board sign a page that nobody receives.
        if request.transport == Transport::Udp {
            return refuse(400, "deltas need a connection; use HTTP over TCP");
        }
        let context = &CallContext::from(principal);
        let query = request
            .target
            .split_once('?')
            .map_or("", |(_, query)| query);
        let answer = match request.method.as_str() {
            "GET" | "HEAD" => self.list_deltas(query, context).await,
            "POST" if !query.is_empty() => Err(Failure::params(
                "a POST of deltas takes no query parameters; leave them out",
            )),
            "POST" => {
                check_json(fields)?;
                let applied = self.apply_all(&request.body, context).await;
                applied.map(|applied| Answer::json(200, format!("{{\"applied\":{applied}}}\n")))
            }
            _ => return Ok(self.service.not_allowed("GET, HEAD, POST")),
        };
        Ok(answer.unwrap_or_else(|failure| self.service.fail(failure)))
    }

    async fn list_deltas(&self, query: &str, context: &CallContext) -> Result<Answer, Failure> {
        let request = page_request(query)?;
        self.service.begin_heavy_work().await?;
        let page = self.delta_page(request, context).await?;
        let mut answer = as_data(Answer::json(200, page.deltas));
        if let Some(next) = page.next {
            answer = answer.with("X-Next", form::encode(next.as_str()));
        }
        Ok(match page.degraded {
            true => answer.with("X-Degraded", "true"),
            false => answer,
        })
    }
}
