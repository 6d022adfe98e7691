//! PROPPATCH: stores a client's properties, and the date of a file.

use roundel_base::access::Scope;
use roundel_base::mtime;
use roundel_base::object::Metadata;
use roundel_proto::object::ObjectError;
use roundel_service::file::FileError;
use roundel_wire::conditional::parse_date;
use roundel_wire::xml::Element;

use super::WebDavFrontEnd;
use super::call::{DavCall, Outcome, xml};
use super::lock::Write;
use super::property::{COMPUTED, STORED};
use crate::wire::DAV;
use crate::wire::request::{self, decode_stored, encode_stored, fragment, is_same, name_of};
use crate::wire::response::{MULTISTATUS_END, MULTISTATUS_START, push_properties};

/// The properties with which clients set the date of a file.
const DATES: [(&str, &str); 3] = [
    ("urn:schemas-microsoft-com:", "Win32LastModifiedTime"),
    (DAV, "getlastmodified"),
    (DAV, "lastmodified"),
];

fn is_date(property: &Element) -> bool {
    DATES.contains(&(&property.namespace, &property.name))
}

/// Returns the nanoseconds since 1970 in a date as HTTP writes it, or in a number of seconds.
fn date_of(property: &Element) -> Option<i128> {
    let text = property.text.trim();
    parse_date(text)
        .map(|seconds| i128::from(seconds) * 1_000_000_000)
        .or_else(|| mtime::parse(text))
}

fn is_refused((property, is_set): &(Element, bool)) -> bool {
    match is_date(property) {
        true => *is_set && date_of(property).is_none(),
        false => property.namespace == DAV && COMPUTED.contains(&property.name.as_str()),
    }
}

fn apply(changes: &[(Element, bool)], metadata: &mut Metadata) -> Result<(), ObjectError> {
    let mut take = |name: &str| {
        Some(
            metadata
                .remove(metadata.iter().position(|(field, _)| *field == name)?)
                .1,
        )
    };
    let mut stored = take(STORED)
        .as_deref()
        .map(decode_stored)
        .unwrap_or_default();
    let mut date = take(mtime::FIELD);
    for (property, is_set) in changes {
        if is_date(property) {
            date = date_of(property).filter(|_| *is_set).map(mtime::format);
        } else {
            stored.retain(|other| !is_same(other, property));
            stored.extend(is_set.then(|| property.clone()));
        }
    }
    metadata.extend(date.map(|it| (mtime::FIELD.to_owned(), it)));
    if !stored.is_empty() {
        let value = encode_stored(stored).ok_or(ObjectError::MetadataTooLarge)?;
        metadata.push((STORED.to_owned(), value));
    }
    Ok(())
}

impl DavCall {
    pub(super) async fn patch(&mut self) -> Outcome {
        let name = self.name(&self.place, Scope::Write)?;
        let document = self.document().await?;
        let changes = request::patch(&document)?;
        // The changes wait for their turn without a permit.
        let parsed_bytes: usize = changes
            .iter()
            .map(|(property, _)| property.parsed_bytes())
            .sum();
        let charged = self
            .service
            .charge_body(&self.request, document.len() + parsed_bytes);
        charged.map_err(FileError::from)?;
        drop(document);
        let resource = self.existing(&name).await?;
        self.condition(Some(&resource))?;
        self.check_locks(&[(&name, Write::Change)]).await?;
        let status = if changes.iter().any(is_refused) {
            424
        } else {
            let (turns, time_ms) = (
                &self.service.front_ends().get::<WebDavFrontEnd>().amendments,
                self.service.write_time_ms().await,
            );
            self.request.account.release_permit();
            let _turn = turns[crc32fast::hash(name.key().as_bytes()) as usize % turns.len()]
                .lock()
                .await;
            match self
                .objects
                .amend((&name, &resource), time_ms, |metadata| {
                    apply(&changes, metadata)
                })
                .await
            {
                Err(ObjectError::MetadataTooLarge) => 507,
                amended => amended.map(|()| 200)?,
            }
        };
        let names = |wanted: bool| -> String {
            let chosen = changes.iter().filter(|change| is_refused(change) == wanted);
            chosen
                .map(|(property, _)| fragment(&name_of(property)))
                .collect()
        };
        let (mut text, href) = (
            MULTISTATUS_START.to_owned(),
            self.place.href(resource.is_folder()),
        );
        push_properties(
            &mut text,
            &href,
            &[(status, &names(false)), (403, &names(true))],
        );
        Ok(xml(207, text + MULTISTATUS_END))
    }
}
