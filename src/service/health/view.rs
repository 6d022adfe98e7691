//! The result of `get_health`.

use std::ops::Not;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The verdict on the ring, and its problems.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct HealthView {
    pub alerts: Vec<AlertView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file_replicas: Option<usize>,
    #[serde(skip_serializing_if = "Not::not")]
    pub kept_apart: bool,
    pub note: Option<String>,
    pub problems: Vec<String>,
    pub room_mib: u32,
    pub verdict: String,
}

/// One problem.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AlertView {
    pub action: Value,
    pub advice: String,
    /// The index of the problem that has caused this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<usize>,
    pub code: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub details: Option<Value>,
    pub explanation: String,
    pub headline: String,
    #[serde(skip_serializing_if = "Not::not")]
    pub hidden: bool,
    pub kind: Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<Value>,
    pub severity: String,
    pub subject: Value,
    pub text: String,
}
