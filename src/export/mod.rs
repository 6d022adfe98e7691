//! The public Rust API. It stays as it was released, while the crates behind it may change.

pub mod runtime;
pub mod service;
mod wrapper;

/// Exports the listed names of each layer. Its other public names serve only the layers above it.
macro_rules! export {
    ($($module:ident = $($layer:ident)::+ { $($name:ident)* }
       $(+ $from:path as $alias:ident)*;)*) => {$(
        #[doc = concat!("The exported names of [`", stringify!($($layer)::+), "`].")]
        pub mod $module {
            pub use $($layer)::+::{$($name),*};
            $(pub use $from as $alias;)*
        }
    )*};
}

export! {
    base = roundel_base {
        access call cell code endpoint hint id item keys limit member merge mount object owner pace
        pointer problem program rng site store strong sync table text time tree version
    };
    cli = roundel_cli {
        Cli args bench call client command completions credential demo doctor export failure fleet
        get import join key leave list lock log main man nodes out output pages picture progress put
        relay remove ring rpc run script search shape shell span status target terminal tls top
        update value watch zre
    };
    config = roundel_config {
        Config ConfigError File LogConfig LogFormat OnTerminate Overrides Salvage SsdpConfig
        Structure check default_name file salvage spoken valid
    };
    council = roundel_council::machine {
        Config Council Decision Ledger Member Motion Outcome Problem Progress ProofError RECORD Rows
        Submission Transmit Verify Write quorum verify_proof
    };
    node = roundel_node { RunError key_file run warning };
    proto = roundel_proto {
        admission board clock consensus detector duty fingerprint gena keyring mdns object owner
        placement program relay replication ring roster schedule session ssdp zmtp zre
    } + roundel_site::machine as site;
    script = roundel_script {
        Answered Asked BoxFuture Engine Fault Host HostCall HostReply Job JobResult Later Off Ran
        Realm RunId frame line_bytes queue
    };
    security = roundel_security {
        cipher hex hkdf hmac identity key password rnd1 seal sigv4 spake2 token window
    };
    telemetry = roundel_telemetry {
        count_http count_refused_connection count_request count_zmq count_zre_skipped head operation
        render
    };
    wire = roundel_wire {
        conditional control description device form frame gena httpu jsonrpc
        mdns peer relay scpd soap ssdp update xml zmtp zre
    }
        + roundel_council::wire as council
        + roundel_decube::wire as decube
        + roundel_etcd::wire as etcd
        + roundel_s3::wire as s3
        + roundel_site::wire as site;
}
