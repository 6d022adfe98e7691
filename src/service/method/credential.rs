//! The methods for tokens, webhooks, S3 keys, the imported certificate, the cluster key file and
//! the labels of boards. `service/program` implements them.

use roundel_base::program::Kind;

use super::ServiceMethod;
use super::program::{NAME, method, remove};
use super::{Method, Param, ProgramMethod, Run, Scope, Takes};

/// The methods for credentials and labels.
pub(super) const METHODS: &[Method] = &[
    method(
        "create_token",
        Scope::Admin,
        ProgramMethod::CreateToken,
        &[
            NAME,
            Param::required("scope", "\"read\", \"write\" or \"admin\""),
            Param::optional("ttl_s", "seconds until it expires; never by default"),
            Param::optional("prefix", "limits it to the keys that begin with this text"),
            Param::optional(
                "bucket",
                "gives it this bucket, or \"*\" for all, and limits it",
            ),
        ],
        "{name, token}",
        "Creates a token that can be revoked. Only over TLS or on the board itself.",
    ),
    remove(
        Kind::Token,
        "revoke_token",
        "Revokes a token from create_token.",
    ),
    method(
        "end_shares",
        Scope::Admin,
        ProgramMethod::EndShares,
        &[],
        "{ended}",
        "Ends all share links that exist now.",
    ),
    Method {
        name: "keep_credential",
        aliases: &[],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[
            Param::optional("access_key", "that of an S3 key"),
            Param::optional("target", "the name of a notification target, instead"),
            Param::optional("secret", "any secret as get_credentials names it, instead"),
        ]),
        result: "{kept}",
        doc: "Stops reporting a secret that is older than a revocation.",
        run: Run::Service(ServiceMethod::KeepCredential),
    },
    Method {
        name: "get_published",
        aliases: &[],
        reads: true,
        scope: Scope::Read,
        takes: Takes::Params(&[]),
        result: "{prefixes: […]}",
        doc: "Lists the prefixes of the keys that unauthenticated clients may read.",
        run: Run::Service(ServiceMethod::GetPublished),
    },
    Method {
        name: "set_published",
        aliases: &[],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[
            Param::required("prefix", "text that the keys begin with"),
            Param::required("public", "true or false"),
        ]),
        result: "{prefix, public, prefixes: […]}",
        doc: "Lets unauthenticated clients read the keys with a prefix, or keeps those private.",
        run: Run::Service(ServiceMethod::SetPublished),
    },
    Method {
        name: "set_proxy_trust",
        aliases: &[],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[Param::required("on", "true or false")]),
        result: "{on}",
        doc: "Gives forwarded requests the rights of their proxy's address, or takes those away.",
        run: Run::Service(ServiceMethod::SetProxyTrust),
    },
    method(
        "create_hook",
        Scope::Admin,
        ProgramMethod::CreateHook,
        &[
            NAME,
            Param::optional("key", "the key to write"),
            Param::optional("prefix", "the prefix of the keys to write, instead of key"),
            Param::optional("method", "the script to call, instead of key"),
            Param::optional(
                "secret",
                "the secret of an earlier webhook, to keep its URL",
            ),
            Param::optional("count", "the key of a counter to add to, instead of key"),
        ],
        "{name, path}",
        "Creates a webhook. Only over TLS or on the board itself.",
    ),
    remove(Kind::Hook, "revoke_hook", "Revokes a webhook."),
    method(
        "get_credentials",
        Scope::Admin,
        ProgramMethod::GetCredentials,
        &[],
        "{tokens: [{name, scope, expires, valid, prefix?, bucket?}], hooks: [{name, key?, \
         prefix?, method?, count?, uses, last_used_ago_s}], exposed: [{secret, kind, name}]}",
        "Lists tokens, webhooks with their use on this board, and all that a revocation exposed.",
    ),
    method(
        "make_s3_key",
        Scope::Admin,
        ProgramMethod::MakeS3Key,
        &[
            Param::required("scope", "\"read\" or \"write\""),
            Param::optional("bucket", "the only bucket that it may use; all by default"),
            Param::optional("name", NAME.kind),
            Param::optional(
                "restore",
                "true: lists from the only board left, until it restarts",
            ),
        ],
        "{access_key, secret_key}",
        "Creates an S3 key, whose secret is shown only once. Only over TLS or on the board itself.",
    ),
    method(
        "list_s3_keys",
        Scope::Admin,
        ProgramMethod::ListS3Keys,
        &[],
        "{keys: [{access_key, name, scope, bucket, time_ms, last_used_ago_s, exposed, refused}]}",
        "Lists the S3 keys without their secrets, and the last use of each on this board.",
    ),
    method(
        "remove_s3_key",
        Scope::Admin,
        ProgramMethod::RemoveS3Key,
        &[Param::required("access_key", "text")],
        "{access_key}",
        "Revokes an S3 key.",
    ),
    Method {
        name: "get_authority",
        aliases: &[],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[Param::optional(
            "host",
            "the address or name at which a client will reach this board",
        )]),
        result: "{id, pem, old}",
        doc: "Returns the ring's certificate authority, with which clients verify every board.",
        run: Run::Service(ServiceMethod::GetAuthority),
    },
    Method {
        name: "drop_old_certificates",
        aliases: &[],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[]),
        result: "{dropped}",
        doc: "Ends the self-signed certificates that updated boards have kept.",
        run: Run::Service(ServiceMethod::DropOldCertificates),
    },
    method(
        "set_certificate",
        Scope::Admin,
        ProgramMethod::SetCertificate,
        &[Param::required(
            "pem",
            "the certificate, its issuers and its private key",
        )],
        "{names, expires_ms, fingerprint}",
        "Imports a TLS certificate for all boards. Only over TLS or on the board itself.",
    ),
    method(
        "get_certificate",
        Scope::Admin,
        ProgramMethod::GetCertificate,
        &[],
        "{names, expires_ms, fingerprint}",
        "Describes the imported certificate.",
    ),
    method(
        "remove_certificate",
        Scope::Admin,
        ProgramMethod::RemoveCertificate,
        &[],
        "{removed}",
        "Removes the imported certificate and its key.",
    ),
    method(
        "export_key",
        Scope::Admin,
        ProgramMethod::ExportKey,
        &[],
        "{key}",
        "Returns the text of the file cluster.key. Only over TLS or on the board itself.",
    ),
    method(
        "set_label",
        Scope::Admin,
        ProgramMethod::SetLabel,
        &[
            Param::required("label", "any text of up to 64 characters; \"\" removes it"),
            Param::optional("node", "a board's id; this board by default"),
        ],
        "{node, label}",
        "Sets the name under which the web page shows a board.",
    ),
];
