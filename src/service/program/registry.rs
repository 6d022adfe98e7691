//! The methods for the registry: values in this board's memory.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use roundel_base::sync::lock;
use roundel_wire::jsonrpc::Code;

use crate::context::CallContext;
use crate::method::{Outcome, Raw};
use crate::registry::{Registry, RegistryEntry};
use crate::{Failure, Service, methods, params};

methods! {
    /// Stores a value in this board's memory until the board stops.
    set_registry: Write, Ring, ChangesUnlessDry, Plain;
    /// Reads a value from the memory of this board.
    get_registry: Read, Ring, Reads, Plain;
    /// Removes a value from the memory of this board.
    remove_registry: Write, Ring, ChangesUnlessDry, Plain;
}

params! {
    struct Entry {
        /// text
        key: String,
        /// any JSON
        value: Raw,
        /// alias of value
        val: Raw,
    }

    struct OfKey {
        /// text
        key: String,
    }
}

/// The result of `get_registry`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Registered {
    pub key: String,
    pub value: Box<RawValue>,
    pub val: Box<RawValue>,
    pub ts: u64,
    pub lts: u64,
}

async fn set_registry(service: &Service, params: Entry, context: &CallContext) -> Outcome<()> {
    let value = params.value.0.or(params.val.0);
    let entry = RegistryEntry {
        value: value.unwrap_or_else(|| RawValue::NULL.to_owned()),
        wall_ms: service.now().wall.0,
        lamport: service.rpc().clock().now(),
    };
    let reason = "the registry is full (1 MiB); remove something, or use put";
    let is_set = with_registry(service, context, |it| it.set(&params.key, entry));
    is_set
        .then_some(())
        .ok_or_else(|| Failure::new(Code::TooLarge, reason))
}

async fn get_registry(
    service: &Service,
    params: OfKey,
    context: &CallContext,
) -> Outcome<Registered> {
    let key = params.key;
    service.publication().check_prefix(context.caller, &key)?;
    let entry = with_registry(service, context, |it| it.get(&key));
    let entry = entry.ok_or_else(registry_key_not_found)?;
    Ok(Registered {
        key,
        value: entry.value.clone(),
        val: entry.value,
        ts: entry.wall_ms / 1_000,
        lts: entry.lamport,
    })
}

async fn remove_registry(service: &Service, params: OfKey, context: &CallContext) -> Outcome<()> {
    let is_removed = with_registry(service, context, |it| it.remove(&params.key));
    is_removed.then_some(()).ok_or_else(registry_key_not_found)
}

/// Calls `work` with the board's registry or, in a dry run, with a copy made at first use.
fn with_registry<T>(
    service: &Service,
    context: &CallContext,
    work: impl FnOnce(&mut Registry) -> T,
) -> T {
    let mut real = lock(&service.scripts().state.registry);
    match &context.dry {
        Some(dry) => work(lock(&dry.registry).get_or_insert_with(|| real.clone())),
        None => work(&mut real),
    }
}

fn registry_key_not_found() -> Failure {
    let reason = "this board's registry has no such key; the registry is cleared on every restart";
    Failure::new(Code::NotFound, reason)
}
