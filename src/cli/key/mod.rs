//! `roundel key`: subcommands for the cluster key and other credentials.

use clap::Subcommand;

use super::failure::Failure;
use super::output::out::Out;

mod exclusion;
mod exposure;
pub mod file;
mod hook;
pub mod join_code;
mod link;
pub(crate) mod login;
mod other_ring;
pub mod owner_code;
mod password;
pub mod private;
pub mod ring;
mod s3;
pub mod token;

use ring::KeyRequest;

/// Arguments of `roundel key`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Print the owner code, which sets or resets the password of this board's web page.
    OwnerCode(owner_code::Args),
    /// Generate a cluster key and write it to a file.
    New(file::NewArgs),
    /// Show the state of the cluster key, and the boards that are waiting to join.
    Show(ring::PlainArgs),
    /// Replace the cluster key without interrupting the ring.
    Rotate(ring::RotateArgs),
    /// Shut out a present or former board, and replace the cluster key so that it cannot rejoin.
    Revoke(ring::BoardArgs),
    /// List the secrets that a revoked board has and that still work, or keep them.
    Exposed(exposure::Args),
    /// Give a revoked board a new id and make it a new ring, or let it ask to join again.
    Reset(exclusion::ResetArgs),
    /// Admit boards that do not have the cluster key.
    Accept(ring::AcceptArgs),
    /// Make a board that is alone give up its cluster key, and ask to join another ring.
    Join(other_ring::JoinArgs),
    /// Stop reporting the other rings of this name on the LAN, because they are meant to be there.
    Apart(other_ring::ApartArgs),
    /// Create a join code that admits one new board within ten minutes.
    Code(join_code::CodeArgs),
    /// Join a ring with a code from `roundel key code`.
    Enter(join_code::EnterArgs),
    /// Finish pairing, after checking that every board shows the same fingerprint. The online
    /// boards get a new cluster key, and unauthenticated clients can then only read.
    Confirm(ring::PlainArgs),
    /// Show or change whether the ring serves only authenticated clients, over TLS.
    Private(private::Args),
    /// Install a cluster key for the board to use from its next start.
    Import(file::ImportArgs),
    /// Write this board's current cluster key to a file.
    Export(file::ExportArgs),
    /// Create, list or remove access tokens, for clients that should not have the cluster key.
    Token(token::Args),
    /// Create, list or remove the keys of S3 clients, such as restic and rclone.
    S3(s3::Args),
    /// Create, list or remove webhooks: URLs with which devices count, write keys or call scripts.
    Hook(hook::Args),
    /// Create, list or remove links: URLs with which UPnP control points read or write keys.
    Link(link::Args),
}

impl Args {
    /// Returns whether JSON output was requested.
    pub fn json(&self) -> bool {
        match &self.verb {
            Verb::OwnerCode(args) => args.json,
            Verb::Token(args) => args.client.json,
            Verb::Show(args) | Verb::Confirm(args) => args.client.json,
            Verb::Rotate(args) => args.client.json,
            Verb::Exposed(args) => args.client.json,
            Verb::Reset(args) => args.client.json,
            Verb::Revoke(args) => args.client.json,
            Verb::Accept(args) => args.client.json,
            Verb::Join(args) => args.client.json,
            Verb::Apart(args) => args.client.json,
            Verb::S3(args) => args.client.json,
            Verb::Hook(args) => args.client.json,
            Verb::Link(args) => args.client.json,
            Verb::Private(args) => args.client.json,
            Verb::Code(args) => args.client.json,
            Verb::Enter(args) => args.client.json,
            Verb::New(args) => args.json,
            Verb::Import(args) => args.json,
            Verb::Export(args) => args.json,
        }
    }
}

/// Runs the subcommand.
///
/// # Errors
/// The subcommand's [`Failure`].
pub async fn run(args: &Args, out: &mut Out) -> Result<(), Failure> {
    let request = match &args.verb {
        Verb::New(args) => return file::new(args, out),
        Verb::Import(args) => return file::import(args, out),
        Verb::Export(args) => return file::export(args, out),
        Verb::OwnerCode(args) => return owner_code::run(args, out).await,
        Verb::Code(args) => return join_code::make(args, out).await,
        Verb::Enter(args) => return join_code::enter(args, out).await,
        Verb::Private(args) => return private::run(args, out).await,
        Verb::S3(args) => return s3::run(args, out).await,
        Verb::Hook(args) => return hook::run(args, out).await,
        Verb::Link(args) => return link::run(args, out).await,
        Verb::Token(args) if args.is_named() => return token::run_named(args, out).await,
        Verb::Token(args) => return token::run(args, out),
        Verb::Exposed(args) => return exposure::run(args, out).await,
        Verb::Reset(args) => return exclusion::reset(args, out).await,
        Verb::Join(args) => return other_ring::join(args, out).await,
        Verb::Apart(args) => return other_ring::keep_apart(args, out).await,
        Verb::Show(args) => KeyRequest::Show(args),
        Verb::Rotate(args) => KeyRequest::Rotate(args),
        Verb::Confirm(args) => KeyRequest::Confirm(args),
        Verb::Accept(args) => KeyRequest::Accept(args),
        Verb::Revoke(args) => KeyRequest::Revoke(args),
    };
    ring::run(request, out).await
}
