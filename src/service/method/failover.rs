//! The methods for the ring's address and for one board of two that carries on. `service/failover`
//! implements them.

use serde_json::value::RawValue;

use roundel_base::call::{Call, Reply};
use roundel_base::integrity::{CheckCall, CheckReply};
use roundel_base::pair::FailoverChange;

use super::{Args, Method, Outcome, Param, Run, Scope, Takes, unexpected_reply};
use crate::{Environment, Failure};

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
        run: Run::Board {
            call: |_| Ok(Call::Check(CheckCall::Failover(None))),
            result,
        },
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
        run: Run::Board { call, result },
    },
];

fn call(args: &Args<'_>) -> Result<Call, Failure> {
    let flag = |name| {
        let wrong = || Failure::params(format!("parameter '{name}' must be true or false"));
        let given = args.raw(name).filter(|it| !it.is_null());
        given.map(|it| it.as_bool().ok_or_else(wrong)).transpose()
    };
    Ok(Call::Check(CheckCall::Failover(Some(Box::new(
        FailoverChange {
            is_on: flag("on")?,
            address: args.text_of("address")?.map(Into::into),
            is_local: flag("local")?,
        },
    )))))
}

fn result(_: &Environment, _: &Args<'_>, reply: Reply) -> Outcome {
    match reply {
        Reply::Check(CheckReply::Failover(text)) => {
            RawValue::from_string(text).map_err(|_| unexpected_reply())
        }
        _ => Err(unexpected_reply()),
    }
}
