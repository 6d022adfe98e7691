//! Lists the secrets that every board stores, and that outlive the cluster key.
//!
//! Tokens, share links and the ring's own certificates end with that key, and a council's seat
//! follows the roster. A new kind of secret that does neither belongs in [`list`].

use roundel_base::health::{ExposedSecret, SecretKind};
use roundel_base::id::Id;
use roundel_base::program::{Kind, Program, Slot};

use super::catalog::{Device, Hook, Link, StoredS3Key, read};
use super::define::slot;
use super::device::url_secrets;
use crate::Service;
use crate::certificate::Stored;
use crate::setting::Setting;

/// The part of a value's hash that is stored.
const DIGEST_BYTES: usize = 8;

/// One thing that the owner can replace, remove or keep.
pub(super) struct Secret {
    pub(super) listed: ExposedSecret,
    /// The definition that holds it. The password has none.
    pub(super) slot: Option<Slot>,
    /// The hashes of its values, by which they are recognised if they are set again.
    pub(super) digests: Vec<String>,
}

impl Secret {
    fn new<T: AsRef<[u8]>>(
        (kind, name): (SecretKind, &str),
        slot: &Slot,
        values: impl IntoIterator<Item = T>,
    ) -> Self {
        let digest = |value: T| hex::encode(&Id::of(value.as_ref()).as_bytes()[..DIGEST_BYTES]);
        Secret {
            listed: ExposedSecret::new(kind, name),
            slot: Some(slot.clone()),
            digests: values.into_iter().map(digest).collect(),
        }
    }
}

/// Returns the secrets of a ring whose owner's password has this hash.
pub(super) fn list(service: &Service, program: &Program, password: Option<String>) -> Vec<Secret> {
    let mut all = Vec::from_iter(password.map(|hash| Secret {
        listed: ExposedSecret::new(SecretKind::Password, ""),
        slot: None,
        digests: vec![hash],
    }));
    for (slot, definition, _) in program.definitions() {
        if let Some(key) = StoredS3Key::read(slot, definition) {
            let name = (SecretKind::S3Key, key.access_key.as_str());
            let mut secret = Secret::new(name, slot, [&key.secret_key]);
            secret.listed.name = key.name.as_deref().unwrap_or(&key.access_key).to_owned();
            all.push(secret);
        } else if let Some(target) = service.notifier().target_in(slot, definition) {
            let values = url_secrets(&target.url, Vec::new());
            let mut secret = Secret::new((SecretKind::Target, &target.name), slot, values);
            secret.listed.outbox = Some(target.id);
            all.push(secret);
        } else if let Some(hook) = Hook::read(slot, definition) {
            // A board has only the hash, but whoever had its cluster key could create a webhook.
            let values = [hook.digest.as_bytes()];
            all.push(Secret::new((SecretKind::Hook, &hook.name), slot, values));
        } else if let Some(link) = Link::read(slot, definition) {
            let values = [link.digest.as_bytes()];
            all.push(Secret::new((SecretKind::Link, &link.name), slot, values));
        } else if Stored::read(slot, definition).is_some() {
            // A renewed certificate may have the same key.
            let chain = service.imported_certificate().current();
            let key = chain
                .as_ref()
                .and_then(|it| it.certified().key.public_key());
            all.push(Secret::new((SecretKind::Certificate, ""), slot, key));
        } else if definition.kind == Kind::Device
            && let Some(device) = read::<Device>(&definition.text)
        {
            let secret = Secret::new((SecretKind::Device, &device.name), slot, device.secrets());
            all.extend((!secret.digests.is_empty()).then_some(secret));
        }
    }
    all.extend(sites(service));
    all
}

/// A site accepts this ring's former boards until it uses a new invitation.
fn sites(service: &Service) -> Vec<Secret> {
    let Some(links) = service.site_links() else {
        return Vec::new();
    };
    let secrets = links.paired().into_iter().map(|site| {
        let pairings = [Some(site.pairing), links.used_pairing(&site.name)];
        let values = pairings.iter().flatten().map(Id::as_bytes);
        let name = site.name.as_str();
        Secret::new((SecretKind::Site, name), &slot(Kind::Site, name), values)
    });
    secrets.collect()
}
