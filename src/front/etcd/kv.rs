//! The service KV: Range, Put, DeleteRange, Txn and Compact.

use roundel_base::access::Scope;
use roundel_base::strong::etcd::{EtcdCall, EtcdError, EtcdResult};

use super::error::RpcError;
use super::session::Session;
use super::{request, response};
use crate::wire::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
    PutResponse, RangeRequest, RangeResponse, Request, Response, ResponseHeader, TxnRequest,
    TxnResponse,
};

impl Session {
    /// Implements Range. A `serializable` read goes to the leader too.
    pub(crate) async fn range(&self, request: RangeRequest) -> Result<RangeResponse, RpcError> {
        match self.run_step(Request::RequestRange(request)).await? {
            (header, Response::ResponseRange(range)) => Ok(RangeResponse { header, ..range }),
            _ => Err(RpcError::unexpected_reply()),
        }
    }

    /// Implements Put.
    pub(crate) async fn put(&self, request: PutRequest) -> Result<PutResponse, RpcError> {
        match self.run_step(Request::RequestPut(request)).await? {
            (header, Response::ResponsePut(put)) => Ok(PutResponse { header, ..put }),
            _ => Err(RpcError::unexpected_reply()),
        }
    }

    /// Implements DeleteRange.
    pub(crate) async fn delete_range(
        &self,
        request: DeleteRangeRequest,
    ) -> Result<DeleteRangeResponse, RpcError> {
        match self.run_step(Request::RequestDeleteRange(request)).await? {
            (header, Response::ResponseDeleteRange(delete)) => {
                Ok(DeleteRangeResponse { header, ..delete })
            }
            _ => Err(RpcError::unexpected_reply()),
        }
    }

    /// Implements Txn.
    pub(crate) async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, RpcError> {
        self.transact(Request::RequestTxn(request)).await
    }

    /// Implements Compact. The history is bounded and in memory, so nothing is removed.
    pub(crate) async fn compact(
        &self,
        request: CompactionRequest,
    ) -> Result<CompactionResponse, RpcError> {
        self.check_access(Scope::Write)?;
        let header = self.current_header().await?;
        if request.revision > header.revision {
            return Err(EtcdError::FutureRevision.into());
        }
        let header = Some(header);
        Ok(CompactionResponse { header })
    }

    async fn run_step(
        &self,
        request: Request,
    ) -> Result<(Option<ResponseHeader>, Response), RpcError> {
        let mut txn = self.transact(request).await?;
        let response = txn.responses.pop().and_then(|step| step.response);
        Ok((txn.header, response.ok_or_else(RpcError::unexpected_reply)?))
    }

    async fn transact(&self, request: Request) -> Result<TxnResponse, RpcError> {
        let (txn, shape) = request::transaction(request, self.service.has_triggers())?;
        let (header, EtcdResult::Txn(results)) = self.call(EtcdCall::Txn(txn)).await? else {
            return Err(RpcError::unexpected_reply());
        };
        let after = header.revision;
        let mut before = after - i64::from(results.iter().any(response::is_change));
        match response::step(&shape, &mut results.into_iter(), &mut before, after) {
            Some(Response::ResponseTxn(txn)) => Ok(TxnResponse {
                header: Some(header),
                ..txn
            }),
            _ => Err(RpcError::unexpected_reply()),
        }
    }
}
