//! S3's error codes.

use roundel_base::object::NameError;

/// Characters of a client's text that a message repeats.
const QUOTED_CHARS_MAX: usize = 64;

macro_rules! codes {
    ($($status:literal => $($name:ident)|+,)+) => {
        /// An error code of S3. Clients decide by it whether to retry.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Code {
            $($(#[doc = concat!("Sent with status ", $status, ".")] $name,)+)+
        }

        impl Code {
            /// Returns the HTTP status.
            pub fn status(self) -> u16 {
                match self {
                    $($(Code::$name)|+ => $status,)+
                }
            }

            /// Returns the code as it is sent.
            pub fn as_str(self) -> &'static str {
                match self {
                    $($(Code::$name => stringify!($name),)+)+
                }
            }
        }
    };
}

codes! {
    400 => AuthorizationHeaderMalformed | AuthorizationQueryParametersError | BadDigest
        | EntityTooLarge | EntityTooSmall | IncompleteBody | InvalidArgument | InvalidBucketName
        | InvalidDigest | InvalidPart | InvalidPartOrder | InvalidRequest | InvalidToken
        | InvalidURI | KeyTooLongError | MalformedTrailerError | MalformedXML | MetadataTooLarge
        | RequestTimeout | XAmzContentSHA256Mismatch,
    403 => AccessDenied | InvalidAccessKeyId | RequestTimeTooSkewed | SignatureDoesNotMatch,
    404 => NoSuchBucket | NoSuchKey | NoSuchTagSet | NoSuchUpload | NoSuchVersion
        | NoSuchBucketPolicy | NoSuchCORSConfiguration | NoSuchLifecycleConfiguration
        | NoSuchPublicAccessBlockConfiguration | NoSuchWebsiteConfiguration
        | ObjectLockConfigurationNotFoundError | ReplicationConfigurationNotFoundError
        | ServerSideEncryptionConfigurationNotFoundError,
    405 => MethodNotAllowed,
    409 => BucketNotEmpty | ConditionalRequestConflict,
    411 => MissingContentLength,
    412 => PreconditionFailed,
    416 => InvalidPartNumber | InvalidRange,
    500 => InternalError,
    501 => NotImplemented,
    503 => ServiceUnavailable | SlowDown,
    507 => InsufficientStorage | QuotaExceeded,
}

/// The refusal of an S3 request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {message}", code.as_str())]
pub struct Error {
    /// The code.
    pub code: Code,
    /// The cause and the next step, for the user.
    pub message: String,
    /// Further elements of the error document, such as `ServerTime`.
    pub details: Vec<(&'static str, String)>,
}

impl Error {
    /// Creates an error without details.
    pub fn new(code: Code, message: impl Into<String>) -> Self {
        Error {
            code,
            message: message.into(),
            details: Vec::new(),
        }
    }

    /// Refuses a feature of S3 that roundel lacks. `what` is the subject of the message.
    pub fn not_implemented(what: &str) -> Self {
        let message = format!("{what} is not supported; switch it off in the client's settings");
        Error::new(Code::NotImplemented, message)
    }

    /// Refuses the value of a parameter or header field, and says what is `expected`.
    pub fn invalid_argument(name: &str, found: &str, expected: &str) -> Self {
        let message = format!("{name} cannot be {}; send {expected}", quoted(found));
        Error::new(Code::InvalidArgument, message)
    }

    /// Adds an element to the document.
    pub fn with(mut self, name: &'static str, text: String) -> Self {
        self.details.push((name, text));
        self
    }
}

impl From<NameError> for Error {
    fn from(error: NameError) -> Self {
        let code = match error {
            NameError::Bucket => Code::InvalidBucketName,
            NameError::KeyLength(1..) => Code::KeyTooLongError,
            NameError::KeyLength(0) | NameError::Nul => Code::InvalidArgument,
        };
        Error::new(code, error.to_string())
    }
}

/// Quotes a client's text for a message: shortened, and with control characters escaped.
pub fn quoted(text: &str) -> String {
    let start: String = text.chars().take(QUOTED_CHARS_MAX).collect();
    format!("'{}'", start.escape_debug())
}
