//! A counter in etcd: a number under one key, which clients raise in a compare-and-set loop.
//!
//! The loop makes as few calls as etcd's API allows. A client remembers the last value that it saw,
//! and a transaction whose comparison fails returns the current one, so no attempt needs a read.

use roundel::cli::bench::load::{Kind, Operation};

use super::{Client, EtcdError, KeyValue, PutRequest, RangeRequest, RangeResponse};

const KEY: &[u8] = b"bench/counter";
/// `etcdserverpb.Compare.CompareTarget.MOD`.
const TARGET_MOD_REVISION: i32 = 2;

/// A client that adds 1 to the counter in each operation.
pub struct Counter {
    client: Client,
    /// The total at `revision`.
    total: u64,
    /// The last revision of the key that this client has seen; 0 while the key does not exist.
    revision: i64,
    /// Number of transactions sent.
    pub attempts: u64,
    /// Number of transactions that succeeded.
    pub acknowledged: u64,
}

impl Counter {
    pub fn new(client: Client) -> Self {
        Counter {
            client,
            total: 0,
            revision: 0,
            attempts: 0,
            acknowledged: 0,
        }
    }

    /// Returns the total, by a linearizable read.
    pub async fn read(&mut self) -> Result<u64, EtcdError> {
        let range = RangeRequest { key: KEY.to_vec() };
        let found: RangeResponse = self.client.unary("/etcdserverpb.KV/Range", range).await?;
        self.remember(found.kvs.first())?;
        Ok(self.total)
    }

    fn remember(&mut self, item: Option<&KeyValue>) -> Result<(), EtcdError> {
        let item = item.ok_or(EtcdError::MissingKey)?;
        let total = <[u8; 8]>::try_from(&item.value[..]).map_err(|_| EtcdError::MissingKey)?;
        (self.total, self.revision) = (u64::from_be_bytes(total), item.mod_revision);
        Ok(())
    }

    fn transaction(&self) -> TxnRequest {
        let put = PutRequest {
            key: KEY.to_vec(),
            value: (self.total + 1).to_be_bytes().to_vec(),
        };
        TxnRequest {
            compare: vec![Compare {
                target: TARGET_MOD_REVISION,
                key: KEY.to_vec(),
                mod_revision: Some(self.revision),
            }],
            success: vec![RequestOp {
                request_range: None,
                request_put: Some(put),
            }],
            failure: vec![RequestOp {
                request_range: Some(RangeRequest { key: KEY.to_vec() }),
                request_put: None,
            }],
        }
    }
}

impl Operation for Counter {
    type Error = EtcdError;

    /// Retries until a transaction succeeds. The load generator's timeout bounds the loop.
    async fn once(&mut self, _: u64) -> Result<Kind, EtcdError> {
        loop {
            self.attempts += 1;
            let request = self.transaction();
            let response: TxnResponse = self.client.unary("/etcdserverpb.KV/Txn", request).await?;
            if response.succeeded {
                self.acknowledged += 1;
                self.total += 1;
                self.revision = response.header.unwrap_or_default().revision;
                return Ok(Kind::Write);
            }
            let first = response.responses.first();
            self.remember(first.and_then(|it| it.response_range.as_ref()?.kvs.first()))?;
        }
    }
}

/// `etcdserverpb.TxnRequest`.
#[derive(Clone, PartialEq, prost::Message)]
struct TxnRequest {
    #[prost(message, repeated, tag = "1")]
    compare: Vec<Compare>,
    #[prost(message, repeated, tag = "2")]
    success: Vec<RequestOp>,
    #[prost(message, repeated, tag = "3")]
    failure: Vec<RequestOp>,
}

/// `etcdserverpb.Compare` for equality, which is the default.
#[derive(Clone, PartialEq, prost::Message)]
struct Compare {
    #[prost(int32, tag = "2")]
    target: i32,
    #[prost(bytes = "vec", tag = "3")]
    key: Vec<u8>,
    #[prost(int64, optional, tag = "6")]
    mod_revision: Option<i64>,
}

/// `etcdserverpb.RequestOp`. Exactly one field is set.
#[derive(Clone, PartialEq, prost::Message)]
struct RequestOp {
    #[prost(message, optional, tag = "1")]
    request_range: Option<RangeRequest>,
    #[prost(message, optional, tag = "2")]
    request_put: Option<PutRequest>,
}

/// `etcdserverpb.TxnResponse`.
#[derive(Clone, PartialEq, prost::Message)]
struct TxnResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<ResponseHeader>,
    #[prost(bool, tag = "2")]
    succeeded: bool,
    #[prost(message, repeated, tag = "3")]
    responses: Vec<ResponseOp>,
}

/// The field of `etcdserverpb.ResponseHeader` that is used here.
#[derive(Clone, PartialEq, prost::Message)]
struct ResponseHeader {
    #[prost(int64, tag = "3")]
    revision: i64,
}

/// The variant of `etcdserverpb.ResponseOp` that answers a read.
#[derive(Clone, PartialEq, prost::Message)]
struct ResponseOp {
    #[prost(message, optional, tag = "1")]
    response_range: Option<RangeResponse>,
}
