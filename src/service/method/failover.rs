//! The methods for the ring's address and for one board of two that carries on. `service/failover`
//! implements them.

use super::ServiceMethod;
use super::{Method, Param, Run, Scope, Takes};

const RESULT: &str =
    "{on, state, synced_ms, incomplete, address, source, name, local, fingerprint}";

/// The methods for failover.
pub(super) const METHODS: &[Method] = &[
    Method {
        name: "get_failover",
        aliases: &[],
        reads: true,
        scope: Scope::Read,
        takes: Takes::Params(&[]),
        result: RESULT,
        doc: "Reports the ring's address, and whether one board of two serves the files alone.",
        run: Run::Service(ServiceMethod::GetFailover),
    },
    Method {
        name: "set_failover",
        aliases: &[],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[
            Param::optional(
                "on",
                "false keeps one board of two from listing files alone",
            ),
            Param::optional(
                "address",
                "an IPv4 address, a host name, \"auto\" or \"none\"",
            ),
            Param::optional("local", "whether roundel.local has the ring's certificate"),
        ]),
        result: RESULT,
        doc: "Sets the ring's address, or switches failover on or off.",
        run: Run::Service(ServiceMethod::SetFailover),
    },
];
