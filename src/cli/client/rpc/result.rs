//! Reads the results of methods with the service's types.

use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::{Client, RpcError};
use roundel_service::method::state::{Cluster, ClusterState, NodeState};

/// A result together with its JSON. `--json` prints the latter, which has exactly the members that
/// the board's release has sent.
pub(crate) struct Parsed<T> {
    pub(crate) typed: T,
    pub(crate) json: Value,
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Parsed<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let json = Value::deserialize(from)?;
        let typed = T::deserialize(&json).map_err(D::Error::custom)?;
        Ok(Parsed { typed, json })
    }
}

/// One board's response to a call that was sent to all boards.
#[derive(Deserialize)]
pub(crate) struct Routed<T> {
    /// The board's id.
    pub(crate) dest: String,
    pub(crate) result: Option<T>,
    #[serde(default)]
    pub(crate) error: Value,
}

impl Client {
    /// Calls a method without parameters and deserializes its result.
    pub(crate) async fn fetch<T: DeserializeOwned>(&mut self, method: &str) -> Result<T, RpcError> {
        self.call_as(method, &json!({})).await
    }

    /// Returns the state of the board.
    pub(crate) async fn node_state(&mut self) -> Result<NodeState, RpcError> {
        self.fetch("get_node_state").await
    }

    /// Returns the ring as the board sees it.
    pub(crate) async fn cluster(&mut self) -> Result<Cluster, RpcError> {
        let state: ClusterState = self.fetch("get_cluster_state").await?;
        Ok(state.cluster)
    }

    /// Deserializes a result. One that does not match `T` is [`RpcError::Foreign`].
    pub(crate) fn parse<T: DeserializeOwned>(&self, result: &RawValue) -> Result<T, RpcError> {
        serde_json::from_str(result.get())
            .map_err(|_| self.unexpected_response(200, result.get().as_bytes()))
    }
}
