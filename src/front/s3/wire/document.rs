//! The documents that clients send: DeleteObjects, CompleteMultipartUpload, CreateBucket and
//! PutBucketVersioning.

use roundel_base::object::history::Versioning;
use roundel_base::object::{Checksum, PARTS_MAX};

use super::checksum;
use super::error::{Code, Error, quoted};
use super::xml::{malformed, read, unexpected};

/// The maximum number of keys of a DeleteObjects request, as in S3.
const DELETIONS_MAX: usize = 1_000;

/// A DeleteObjects request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Deletions {
    /// The objects, at least one.
    pub objects: Vec<Deletion>,
    /// The response lists only the failures.
    pub is_quiet: bool,
}

/// An object to delete.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Deletion {
    /// The key, which may be invalid.
    pub key: String,
    /// The id of a version, which may be invalid.
    pub version: Option<String>,
    /// The entity tag that the object must have.
    pub etag: Option<String>,
}

/// A part that a client wants in its object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChosenPart {
    /// The part's number.
    pub number: u16,
    /// The MD5 in its entity tag.
    pub md5: [u8; 16],
    /// The checksum that it must have.
    pub checksum: Option<Checksum>,
}

/// Parses the document of DeleteObjects.
///
/// # Errors
/// If it is malformed, has no key or over 1,000, or has a condition other than an entity tag.
pub fn deletions(bytes: &[u8]) -> Result<Deletions, Error> {
    let mut all = Deletions::default();
    read(bytes, "Delete", &mut |child| {
        match child.name.as_str() {
            "Quiet" => all.is_quiet = child.text.trim().eq_ignore_ascii_case("true"),
            "Object" if all.objects.len() < DELETIONS_MAX => {
                all.objects.push(deletion(child.members)?);
            }
            "Object" => return Err(malformed("lists more than 1,000 keys")),
            other => return Err(unexpected(other)),
        }
        Ok(())
    })?;
    match all.objects.is_empty() {
        true => Err(malformed("lists no key")),
        false => Ok(all),
    }
}

/// Parses the document of CompleteMultipartUpload. The order of the parts is not checked.
///
/// # Errors
/// If it is malformed or has no part, or a part cannot exist.
pub fn chosen_parts(bytes: &[u8]) -> Result<Vec<ChosenPart>, Error> {
    let mut parts = Vec::new();
    read(bytes, "CompleteMultipartUpload", &mut |child| {
        match child.name.as_str() {
            "Part" if parts.len() < usize::from(PARTS_MAX) => {
                parts.push(chosen_part(&child.members)?);
            }
            "Part" => return Err(malformed("lists more than 10,000 parts")),
            other => return Err(unexpected(other)),
        }
        Ok(())
    })?;
    match parts.is_empty() {
        true => Err(malformed("lists no part")),
        false => Ok(parts),
    }
}

/// Checks the optional document of CreateBucket. It may name any region.
///
/// # Errors
/// If it is malformed, or configures anything else.
pub fn check_bucket_configuration(bytes: &[u8]) -> Result<(), Error> {
    if bytes.is_empty() {
        return Ok(());
    }
    read(bytes, "CreateBucketConfiguration", &mut |child| {
        let is_empty = child.members.is_empty() && child.text.trim().is_empty();
        match child.name == "LocationConstraint" || is_empty {
            true => Ok(()),
            false => Err(not_implemented(&child.name)),
        }
    })
}

/// Parses the document of PutBucketVersioning.
///
/// # Errors
/// If it is malformed, has no status, or enables MFA.
pub fn versioning(bytes: &[u8]) -> Result<Versioning, Error> {
    let mut status = None;
    read(bytes, "VersioningConfiguration", &mut |child| {
        match (child.name.as_str(), child.text.trim()) {
            ("Status", "Enabled") => status = Some(Versioning::Enabled),
            ("Status", "Suspended") => status = Some(Versioning::Suspended),
            ("MfaDelete" | "MFADelete", "Disabled") | ("Status", _) => {}
            (other, _) => return Err(not_implemented(other)),
        }
        Ok(())
    })?;
    status.ok_or_else(|| malformed("has no Status that is Enabled or Suspended"))
}

fn not_implemented(element: &str) -> Error {
    Error::not_implemented(&format!("element {}", quoted(element)))
}

fn deletion(members: Vec<(String, String)>) -> Result<Deletion, Error> {
    let (mut key, mut version, mut etag) = (None, None, None);
    for (name, text) in members {
        let slot = match name.as_str() {
            "Key" => &mut key,
            "VersionId" => &mut version,
            "ETag" => &mut etag,
            "LastModifiedTime" | "Size" => return Err(not_implemented(&name)),
            _ => return Err(unexpected(&name)),
        };
        if slot.replace(text).is_some() {
            return Err(unexpected(&name));
        }
    }
    Ok(Deletion {
        key: key.ok_or_else(|| malformed("has an Object without a Key"))?,
        version: version.filter(|version| !version.is_empty()),
        etag,
    })
}

fn chosen_part(members: &[(String, String)]) -> Result<ChosenPart, Error> {
    let (mut number, mut etag, mut checksum) = (None, None, None);
    for (name, text) in members {
        let text = text.trim();
        match (name.as_str(), checksum::algorithm("Checksum", name)) {
            ("PartNumber", _) if number.is_none() => number = Some(text),
            ("ETag", _) if etag.is_none() => etag = Some(text.trim_matches('"')),
            // Some clients send an empty element for each algorithm that they do not use.
            _ if name.starts_with("Checksum") && text.is_empty() => {}
            (_, Some(algorithm)) if checksum.is_none() => {
                checksum = Some(checksum::parse(algorithm, text)?);
            }
            _ => return Err(unexpected(name)),
        }
    }
    let (number, etag) =
        (number.zip(etag)).ok_or_else(|| malformed("has a Part without PartNumber or ETag"))?;
    let is_md5 = etag.len() == 32 && !etag.starts_with('+');
    match (number.parse(), u128::from_str_radix(etag, 16)) {
        (Ok(number), Ok(md5)) if is_md5 => Ok(ChosenPart {
            number,
            md5: md5.to_be_bytes(),
            checksum,
        }),
        _ => Err(Error::new(
            Code::InvalidPart,
            format!(
                "no part {} with the ETag {} was uploaded; list what UploadPart returned",
                quoted(number),
                quoted(etag)
            ),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::super::xml::{DOCUMENT_BYTES_MAX, Writer};
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn parts_are_read_with_quoted_etags_and_checksums() {
        let md5 = "0f".repeat(16);
        let document = format!(
            "<s:CompleteMultipartUpload xmlns:s='x'>\n <Part><ETag>&#34;{md5}&quot;</ETag>\
             <ChecksumSHA1/><ChecksumCRC32>AAAAAQ==</ChecksumCRC32>\n<PartNumber> 7 </PartNumber>\
             </Part></s:CompleteMultipartUpload>"
        );
        let parts = chosen_parts(document.as_bytes()).unwrap();
        assert_eq!(
            (parts.len(), parts[0].number, parts[0].md5),
            (1, 7, [15; 16])
        );
        assert_eq!(parts[0].checksum.as_ref().unwrap().digest, [0, 0, 0, 1]);
    }

    #[test]
    fn malformed_documents_are_refused() {
        let object = "<Object><Key>a</Key></Object>";
        let valid = format!("<Delete>{object}</Delete>");
        assert!(deletions(valid.as_bytes()).is_ok());
        for document in [
            String::new(),
            "<Delete/>".into(),
            format!("<Delete>{object}"),
            format!("<Other>{object}</Other>"),
            format!("<!DOCTYPE Delete [<!ENTITY a 'b'>]>{valid}"),
            format!("<Delete>{}</Delete>", object.repeat(1_001)),
            format!("<Delete>{}", "<a>".repeat(100_000)),
            valid.replace(">a<", ">&a;<"),
            valid.replace(">a<", ">a<b/>c<"),
            valid.replace("</Key>", "</Key><Key>b</Key>"),
            valid.repeat(2),
            valid.clone() + &" ".repeat(DOCUMENT_BYTES_MAX),
        ] {
            let error = deletions(document.as_bytes()).unwrap_err();
            assert_eq!(error.code, Code::MalformedXML, "{document:.80}");
        }
    }

    #[test]
    fn unsupported_elements_are_not_ignored() {
        let sized = b"<Delete><Object><Key>a</Key><Size>1</Size></Object></Delete>";
        assert_eq!(deletions(sized).unwrap_err().code, Code::NotImplemented);
        let check = |inner: &str| {
            let root = "CreateBucketConfiguration";
            check_bucket_configuration(format!("<{root}>{inner}</{root}>").as_bytes())
        };
        assert_eq!(check("<LocationConstraint>a</LocationConstraint>"), Ok(()));
        let tagged = check("<Tags><Tag><Key>a</Key></Tag></Tags>");
        assert_eq!(tagged.unwrap_err().code, Code::NotImplemented);
    }

    proptest! {
        #[test]
        fn keys_survive_with_white_space_and_control_characters(
            key in "([\x01-\x20<>&\"'\\]\u{85}\u{2028}\u{feff}\u{ffff}]|\\PC){0,12}",
        ) {
            let mut xml = Writer::new("Delete");
            xml.open("Object", "");
            xml.text("Key", &key);
            let read = deletions(xml.finish().as_bytes()).unwrap();
            prop_assert_eq!(&read.objects[0].key, &key);
        }
    }
}
