//! Fetches the ring's certificate authority, and saves it for other programs.

use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;

use serde_json::json;

use super::login::{Login, replace_file};
use super::rpc::{Client, RpcError};
use crate::failure::{Failure, Kind};
use roundel_base::id::Id;
use roundel_service::failover::authority::AuthorityView;
use roundel_wire::jsonrpc::Code;

/// The files in which Linux systems list the authorities that they trust.
const SYSTEM_FILES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// Returns what a client needs to verify the ring at an address, which has a port. Returns
/// `None` if the board's release has no authority.
pub(crate) async fn fetch(
    client: &mut Client,
    address: &str,
) -> Result<Option<AuthorityView>, Failure> {
    let host = address.rsplit_once(':').map_or(address, |it| it.0);
    let host = host.trim_matches(['[', ']']).split('%').next();
    let mut client = client.confidential().await?;
    let params = json!({"host": host});
    match client.call_as("get_authority", &params).await {
        Err(RpcError::Answer(it)) if it.code == Code::MethodNotFound.number() => Ok(None),
        result => Ok(Some(result?)),
    }
}

/// Saves the authority together with those of the system, so that a program that is given the
/// file still reaches the internet. Returns its path, which depends on the ring's certificates.
pub(crate) fn save(authority: &AuthorityView) -> Result<PathBuf, Failure> {
    let write = || {
        let name = format!("trusted-{}.crt", Id::of(authority.pem.as_bytes()).short());
        let path = Login::path()
            .ok_or(ErrorKind::NotFound)?
            .with_file_name(name);
        let system = SYSTEM_FILES.iter().find_map(|it| fs::read(it).ok());
        let text = [authority.pem.as_bytes(), &system.unwrap_or_default()].concat();
        fs::create_dir_all(path.parent().ok_or(ErrorKind::NotFound)?)?;
        replace_file(&path, &text).map(|()| path)
    };
    write().map_err(|error| {
        let what = format!("cannot store the ring's certificate authority: {error}");
        let next = "set XDG_CONFIG_HOME to a folder that you may write";
        Failure::new(Kind::Failed, what, next)
    })
}
