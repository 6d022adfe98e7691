//! Requests that carry files or secrets, which a signature alone does not protect.

use hyper::body::{Body, Incoming};
use hyper::header::{AUTHORIZATION, HOST, HeaderValue};
use hyper::{Request, Response};

use super::{Client, RequestBody, RpcError};
use crate::client::credential::Credential;
use crate::client::zone;
use roundel_runtime::client::Tls;
use roundel_runtime::tls::Pin;

impl Client {
    /// Returns a client for the same board whose traffic other machines cannot read. With the
    /// cluster key, the reply that gives the board's id for pinning is signed.
    pub(crate) async fn confidential(&mut self) -> Result<Client, RpcError> {
        let mut secure = self.another();
        if self.tls == Tls::Off
            && !self.address.ip().is_loopback()
            && let Ok(id) = self.node_state().await?.node.hash.parse()
        {
            secure = secure.with_tls(Tls::Pinned(Pin(id)));
        }
        Ok(secure)
    }

    /// Sends a request with the client's token, if it has one, and returns the response before its
    /// body has arrived. The caller sets the timeouts.
    pub(crate) async fn send(
        &mut self,
        mut request: Request<RequestBody>,
    ) -> Result<Response<Incoming>, RpcError> {
        let address = self.address;
        let has_body = !request.body().is_end_stream();
        let host =
            HeaderValue::try_from(zone::host_header(address)).expect("an address is printable");
        request.headers_mut().insert(HOST, host);
        if let Credential::Token(token) = &self.credential {
            request.headers_mut().insert(AUTHORIZATION, token.clone());
        }
        let response = self.transmit(request).await;
        // The connection of a failed request may still be busy with that request's body.
        if has_body && !response.as_ref().is_ok_and(|it| it.status().is_success()) {
            self.connection.detach();
        }
        response
    }
}
