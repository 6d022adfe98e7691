//! Finds a name in its other Unicode form. Macs send `ö` as two characters (NFD), and most other
//! systems as one (NFC). Stored names never change, and an exact match comes first.

use unicode_normalization::UnicodeNormalization;

use roundel_base::access::Scope;
use roundel_base::object::ObjectName;
use roundel_proto::object::ObjectError;

use super::call::{DavCall, unless_offline};
use crate::wire::header::Place;

impl DavCall {
    /// Returns a place with each of its existing parts spelled as it is stored.
    pub(super) async fn stored_spelling(&self, place: Place) -> Result<Place, ObjectError> {
        let Some(Ok(name)) = (!place.key.is_ascii()).then(|| self.name(&place, Scope::Read)) else {
            return Ok(place);
        };
        if self.exists(&name, name.key()).await? {
            return Ok(place);
        }
        let mut parts = Vec::from_iter(place.key.split('/').map(str::to_owned));
        'parts: for at in 0..parts.len() {
            let given = parts[at].clone();
            let others = [given.nfc().collect::<String>(), given.nfd().collect()];
            if others[0] == others[1] && others[0] == given {
                continue;
            }
            for form in [&given].into_iter().chain(Vec::from_iter(
                others.iter().filter(|other| **other != given),
            )) {
                parts[at].clone_from(form);
                if self.exists(&name, &parts[..=at].join("/")).await? {
                    continue 'parts;
                }
            }
            parts[at] = given;
            break;
        }
        Ok(Place {
            key: parts.join("/"),
            ..place
        })
    }

    async fn exists(&self, beside: &ObjectName, key: &str) -> Result<bool, ObjectError> {
        let Ok(name) = ObjectName::new(beside.bucket().clone(), key) else {
            return Ok(false);
        };
        unless_offline(
            self.objects
                .resource(&name)
                .await
                .map(|resource| resource.is_some()),
            true,
        )
    }
}
