//! The error codes of JSON-RPC 2.0 §5.1 and of Round, their fixed texts and their HTTP statuses.
//!
//! Only the codes that roundel sends are listed. A code from another board is passed on as a
//! number.

/// A JSON-RPC error code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Code {
    /// -32700: the bytes are not JSON.
    ParseError,
    /// -32600: the JSON is not a request.
    InvalidRequest,
    /// -32601: no such method.
    MethodNotFound,
    /// -32602: a parameter or member is missing, wrong, unknown or not supported.
    InvalidParams,
    /// -32603: an internal invariant is violated.
    InternalError,
    /// -32000: `dest` does not name a known board.
    BadDestination,
    /// -32001: the request must go to another board, which the error's data names.
    MovedPermanently,
    /// -32002: the caller lacks permission, or its credentials are not valid.
    Unauthorized,
    /// -32003: too few boards answer, or there is no ring.
    Unavailable,
    /// -32004: the key or the board does not exist.
    NotFound,
    /// -32005: a request, key, value or response is too large.
    TooLarge,
    /// -32010: a condition on a strong key, or the member `cond`, is not met.
    Unmet,
    /// -32020: scripts cannot be run on this board.
    ScriptEngine,
    /// -32021: no engine supports the script's language.
    ScriptLanguage,
    /// -32022: the code does not compile, or defines no such function.
    ScriptCode,
    /// -32023: the code failed while it ran.
    ScriptFailed,
}

impl Code {
    /// Every code, in the order of the protocol's table.
    pub const ALL: [Code; 16] = [
        Code::ParseError,
        Code::InvalidRequest,
        Code::MethodNotFound,
        Code::InvalidParams,
        Code::InternalError,
        Code::BadDestination,
        Code::MovedPermanently,
        Code::Unauthorized,
        Code::Unavailable,
        Code::NotFound,
        Code::TooLarge,
        Code::Unmet,
        Code::ScriptEngine,
        Code::ScriptLanguage,
        Code::ScriptCode,
        Code::ScriptFailed,
    ];

    /// The number on the wire.
    pub const fn number(self) -> i64 {
        self.row().0
    }

    /// The fixed message. Details are in the error's data.
    pub const fn message(self) -> &'static str {
        self.row().1
    }

    /// The HTTP status of a single request that fails with this code.
    pub const fn status(self) -> u16 {
        self.row().2
    }

    /// The HTTP status for a numeric code. Unknown codes, which a newer board may send, give 500.
    pub fn status_of(number: i64) -> u16 {
        Code::ALL
            .into_iter()
            .find(|code| code.number() == number)
            .map_or(500, Code::status)
    }

    const fn row(self) -> (i64, &'static str, u16) {
        match self {
            Code::ParseError => (-32700, "Parse error", 400),
            Code::InvalidRequest => (-32600, "Invalid Request", 400),
            Code::MethodNotFound => (-32601, "Method not found", 404),
            Code::InvalidParams => (-32602, "Invalid params", 400),
            Code::InternalError => (-32603, "Internal error", 500),
            Code::BadDestination => (-32000, "Bad Destination", 400),
            Code::MovedPermanently => (-32001, "Moved Permanently", 307),
            Code::Unauthorized => (-32002, "Unauthorized", 401),
            Code::Unavailable => (-32003, "Unavailable", 503),
            Code::NotFound => (-32004, "Not Found", 404),
            Code::TooLarge => (-32005, "Too Large", 413),
            Code::Unmet => (-32010, "Condition Not Met", 412),
            Code::ScriptEngine => (-32020, "Internal Script Engine Error", 500),
            Code::ScriptLanguage => (-32021, "Invalid Script Language", 400),
            Code::ScriptCode => (-32022, "Invalid Script Code", 400),
            Code::ScriptFailed => (-32023, "Script Runtime Error", 500),
        }
    }
}
