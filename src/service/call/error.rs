//! The errors of the typed entry, and their JSON-RPC form.

use roundel_base::call::CallError;
use roundel_wire::jsonrpc::Code;

use super::access::Denial;
use crate::Failure;
use crate::failure::code_of;
use crate::quota::Overload;

/// The reason why [`Service::execute`](crate::Service::execute) returns no reply.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExecuteError {
    /// No method of this service makes such a call; it is internal to the board.
    #[error("this call is not open to clients")]
    Unsupported,
    /// The caller may not make the call.
    #[error(transparent)]
    Denied(#[from] Denial),
    /// A limit of the source or of the board is reached; the client may try again.
    #[error(transparent)]
    Overloaded(#[from] Overload),
    /// The board refused the call, or could not complete it.
    #[error(transparent)]
    Board(#[from] CallError),
    /// The call may have run, but the caller may no longer see its result.
    #[error(
        "the ring became private while this request ran, so its result is withheld; ask again \
         with credentials over https://"
    )]
    Withheld,
}

impl ExecuteError {
    fn code(&self) -> Code {
        match self {
            ExecuteError::Unsupported => Code::MethodNotFound,
            ExecuteError::Denied(_) => Code::Unauthorized,
            ExecuteError::Overloaded(_) | ExecuteError::Withheld => Code::Unavailable,
            ExecuteError::Board(error) => code_of(error),
        }
    }
}

/// An error with a JSON-RPC code. The request counter and the audit log use these codes for every
/// front end.
pub(crate) trait ErrorCode {
    /// Returns the number of the code.
    fn error_code(&self) -> i64;
}

impl ErrorCode for ExecuteError {
    fn error_code(&self) -> i64 {
        self.code().number()
    }
}

impl ErrorCode for Failure {
    fn error_code(&self) -> i64 {
        self.code
    }
}

impl From<ExecuteError> for Failure {
    fn from(error: ExecuteError) -> Self {
        match error {
            ExecuteError::Board(error) => error.into(),
            other => Failure::new(other.code(), other.to_string()),
        }
    }
}

impl From<Denial> for Failure {
    fn from(denial: Denial) -> Self {
        ExecuteError::Denied(denial).into()
    }
}
