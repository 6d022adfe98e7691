//! Pins a UPnP device that has secrets to one address, since any host can announce its USN.
//!
//! The address is that of the only host that announces the USN when the device is defined. For a
//! device that is off then, or that an older release defined, it is found at the first request.
//! It is stored in the definition, so it holds on every board and after a restart.

use std::net::IpAddr;
use std::sync::Arc;

use crate::program::Scripts;
use roundel_base::call::Call;
use roundel_base::program::{Definition, Kind, Namespace};

use super::secret::secret_headers;
use crate::Failure;
use crate::program::catalog::{Device, read};
use crate::program::define::{Draft, slot};

/// Returns the USN of a device that needs a pinned address and has none.
fn unpinned(device: &Device) -> Option<String> {
    let has_secrets = device.password.is_some() || secret_headers(device).next().is_some();
    let is_unpinned = device.address.is_none() && has_secrets;
    device.usn.clone().filter(|_| is_unpinned)
}

fn with_address(device: &Device, address: Option<IpAddr>) -> Device {
    Device {
        address,
        ..device.clone()
    }
}

impl Scripts<'_> {
    /// Adds the address to new device definitions. A device that is not found keeps its old
    /// address.
    pub(in crate::program) async fn pin_devices(self, draft: &mut [Draft]) {
        let devices = draft.iter_mut().filter(|it| it.kind == Kind::Device);
        let devices = devices.filter_map(|draft| {
            let device: Device = read(&draft.text)?;
            Some((unpinned(&device)?, (draft, device)))
        });
        let (usns, devices): (Vec<_>, Vec<_>) = devices.unzip();
        if usns.is_empty() {
            return;
        }
        let found = self.service.env().devices.locate(usns).await;
        for ((draft, device), found) in devices.into_iter().zip(found) {
            let stored = self.stored_device(&device.name).map(|(_, it)| it);
            let old = stored.filter(|it| it.usn == device.usn);
            let address = found.ok().or(old.and_then(|it| it.address));
            if let Ok(text) = serde_json::to_string(&with_address(&device, address)) {
                draft.text = text;
            }
        }
    }

    /// Returns the device with an address, if it needs one. A dry run stores none.
    ///
    /// # Errors
    /// -32003 unless exactly one host announces it.
    pub(super) async fn pinned(
        self,
        device: Arc<Device>,
        is_dry: bool,
    ) -> Result<Arc<Device>, Failure> {
        let Some(usn) = unpinned(&device) else {
            return Ok(device);
        };
        let Some(found) = self.service.env().devices.locate(vec![usn]).await.pop() else {
            return Ok(device);
        };
        let address = found.map_err(|it| it.about(&format!("device '{}'", device.name)))?;
        let pinned = with_address(&device, Some(address));
        // The device may have been changed or removed during the search.
        if let Some((definition, stored)) = self.stored_device(&device.name)
            && !is_dry
            && unpinned(&stored) == device.usn
            && let Ok(text) = serde_json::to_string(&with_address(&stored, Some(address)))
        {
            let definition = Some(Definition { text, ..definition });
            let change = vec![(slot(Kind::Device, &device.name), definition)];
            // If the ring accepts no definitions now, the next request tries again.
            let _ = self.service.board.call(Call::Define(change)).await;
        }
        Ok(Arc::new(pinned))
    }

    fn stored_device(&self, name: &str) -> Option<(Definition, Device)> {
        let program = self.service.env().program.borrow().clone();
        let (definition, _) = program.get(Namespace::Device, name)?;
        Some((definition.clone(), read(&definition.text)?))
    }
}
