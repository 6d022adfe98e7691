//! AWS Signature Version 4: the signatures of requests, of chunks and of trailers.
//!
//! `front/s3/wire` builds the canonical request. Signatures are compared in constant time.
//!
//! Source: the Amazon S3 API Reference, "Authenticating Requests (AWS Signature Version 4)".

use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

use crate::hmac::{MacKey, Tag, equal};

/// The SHA-256 of no bytes, in hex.
const EMPTY_HASH: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

/// Signs for one secret key, time and scope.
#[derive(Clone, Debug)]
pub struct Signer {
    key: MacKey,
    /// The lines that follow the algorithm in every signed text: the time and the scope.
    context: String,
}

impl Signer {
    /// Derives the signing key. `timestamp` is like `20130524T000000Z`, and `scope` like
    /// `20130524/us-east-1/s3/aws4_request`.
    pub fn new(secret: &str, timestamp: &str, scope: &str) -> Self {
        let first = MacKey::new(&Zeroizing::new([b"AWS4", secret.as_bytes()].concat()));
        let key = scope.split('/').fold(first, |key, part| {
            MacKey::new(&*Zeroizing::new(key.tag(&[part.as_bytes()])))
        });
        let context = format!("\n{timestamp}\n{scope}\n");
        Signer { key, context }
    }

    /// Returns the signature of a canonical request, in hex.
    pub fn sign(&self, canonical_request: &str) -> String {
        hex::encode(self.tag("", "", &Sha256::digest(canonical_request)))
    }

    /// Verifies the signature of a canonical request. Returns the chain that the signatures of its
    /// chunks continue, or `None` if the signature is wrong.
    pub fn verify(&self, canonical_request: &str, signature: &str) -> Option<Chain> {
        let previous = self.sign(canonical_request);
        equal(previous.as_bytes(), signature.as_bytes()).then(|| Chain {
            signer: self.clone(),
            previous,
            chunk: Sha256::new(),
        })
    }

    fn tag(&self, suffix: &str, lines: &str, hash: &[u8]) -> Tag {
        let hash = hex::encode(hash);
        let parts = ["AWS4-HMAC-SHA256", suffix, &self.context, lines, &hash];
        self.key.tag(&parts.map(str::as_bytes))
    }
}

/// The signatures of a chunked body. Each covers the previous one, so that chunks cannot be
/// dropped, reordered or moved to another request.
#[derive(Clone, Debug)]
pub struct Chain {
    signer: Signer,
    /// The last signature, in hex.
    previous: String,
    /// The hash of the current chunk so far.
    chunk: Sha256,
}

impl Chain {
    /// Adds bytes to the current chunk.
    pub fn update(&mut self, bytes: &[u8]) {
        self.chunk.update(bytes);
    }

    /// Ends the current chunk, and returns its signature in hex.
    pub fn sign_chunk(&mut self) -> &str {
        let hash = std::mem::take(&mut self.chunk).finalize();
        let lines = format!("{}\n{EMPTY_HASH}\n", self.previous);
        self.previous = hex::encode(self.signer.tag("-PAYLOAD", &lines, &hash));
        &self.previous
    }

    /// Ends the current chunk, and returns whether this is its signature.
    #[must_use]
    pub fn verify_chunk(&mut self, signature: &str) -> bool {
        equal(self.sign_chunk().as_bytes(), signature.as_bytes())
    }

    /// Returns the signature of the trailer that follows the last chunk, in hex.
    pub fn sign_trailer(&self, canonical: &str) -> String {
        let lines = format!("{}\n", self.previous);
        hex::encode(
            self.signer
                .tag("-TRAILER", &lines, &Sha256::digest(canonical)),
        )
    }

    /// Returns whether this is the signature of the trailer.
    #[must_use]
    pub fn verify_trailer(&self, canonical: &str, signature: &str) -> bool {
        equal(
            self.sign_trailer(canonical).as_bytes(),
            signature.as_bytes(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// The signer of all examples in the S3 API Reference.
    fn example() -> Signer {
        let secret = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";
        Signer::new(
            secret,
            "20130524T000000Z",
            "20130524/us-east-1/s3/aws4_request",
        )
    }

    /// Verifies the chunks of the published uploads: 65,536 and 1,024 times `a`, and the last one.
    fn verify_example_chunks(seed: &str, signatures: [&str; 3]) -> Chain {
        let mut chain = Chain {
            signer: example(),
            previous: seed.to_owned(),
            chunk: Sha256::new(),
        };
        for (kibibytes, signature) in [64, 1, 0].into_iter().zip(signatures) {
            (0..kibibytes).for_each(|_| chain.update(&[b'a'; 1_024]));
            assert!(chain.verify_chunk(signature), "{signature}");
        }
        chain
    }

    #[test]
    fn published_request_has_its_signature() {
        let request = format!(
            "GET\n/test.txt\n\nhost:examplebucket.s3.amazonaws.com\nrange:bytes=0-9\n\
             x-amz-content-sha256:{EMPTY_HASH}\nx-amz-date:20130524T000000Z\n\n\
             host;range;x-amz-content-sha256;x-amz-date\n{EMPTY_HASH}"
        );
        let signature = "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41";
        assert!(example().verify(&request, signature).is_some());
        assert!(example().verify(&request, &signature[..63]).is_none());
        assert!(example().verify(&request, "").is_none());
    }

    #[test]
    fn published_presigned_url_has_its_signature() {
        let request = "GET\n/test.txt\nX-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=\
                       AKIAIOSFODNN7EXAMPLE%2F20130524%2Fus-east-1%2Fs3%2Faws4_request&\
                       X-Amz-Date=20130524T000000Z&X-Amz-Expires=86400&X-Amz-SignedHeaders=host\n\
                       host:examplebucket.s3.amazonaws.com\n\nhost\nUNSIGNED-PAYLOAD";
        let signature = "aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404";
        assert_eq!(example().sign(request), signature);
    }

    #[test]
    fn published_chunks_have_their_signatures() {
        verify_example_chunks(
            "4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9",
            [
                "ad80c730a21e5b8d04586a2213dd63b9a0e99e0e2307b0ade35a65485a288648",
                "0055627c9e194cb4542bae2aa5492e3c1575bbb81b612b7d234b86a503ef5497",
                "b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9",
            ],
        );
    }

    #[test]
    fn published_trailer_has_its_signature() {
        let chain = verify_example_chunks(
            "106e2a8a18243abcf37539882f36619c00e2dfc72633413f02d3b74544bfeb8e",
            [
                "b474d8862b1487a5145d686f57f013e54db672cee1c953b3010fb58501ef5aa2",
                "1c1344b170168f8e65b41376b44b20fe354e373826ccbbe2c1d40a8cae51e5c7",
                "2ca2aba2005185cf7159c6277faf83795951dd77a3a99e6e65d5c9f85863f992",
            ],
        );
        let signature = "d81f82fc3505edab99d459891051a732e8730629a2e4a59689829ca17fe2e435";
        assert!(chain.verify_trailer("x-amz-checksum-crc32c:sOO8/Q==\n", signature));
        assert!(!chain.verify_trailer("x-amz-checksum-crc32c:AAAAAA==\n", signature));
    }

    proptest! {
        #[test]
        fn chunk_is_valid_only_unchanged_and_in_its_place(first: Vec<u8>, second: Vec<u8>) {
            let start = || example().verify("request", &example().sign("request")).unwrap();
            let mut chain = start();
            chain.update(&first);
            let of_first = chain.sign_chunk().to_owned();
            chain.update(&second);
            let of_second = chain.sign_chunk().to_owned();

            let mut reordered = start();
            reordered.update(&second);
            prop_assert!(!reordered.clone().verify_chunk(&of_second));
            prop_assert_eq!(reordered.verify_chunk(&of_first), first == second);
        }
    }
}
