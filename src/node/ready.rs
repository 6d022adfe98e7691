//! Readiness: when a board is ready, and how that is reported.
//!
//! `ready` is not printed as soon as the port is bound, because a script that waits for it would
//! find no ring. The wait ends after three seconds, or a board without a network would never start.

use roundel_base::access::Access;
use roundel_base::call::{Call, Reply};
use roundel_base::keys::Fingerprint;
use roundel_runtime::executable;
use roundel_service::owner::OwnerStore;
use roundel_service::web::PRESENTATION_PATH;

use super::Node;
use super::process::Process;

impl Node {
    /// Prints the `ready` line.
    async fn print_ready(&self) {
        use std::io::Write;
        let (members, fingerprint) = self.ring_summary().await;
        let mut out = std::io::stdout();
        // The write errors below are ignored: a closed standard output is no reason to stop.
        let keys = self.handle.keys().borrow().clone();
        let key = keys.keyring.as_ref().map(|keyring| keyring.current.kid());
        let key = key.map(|kid| kid.to_string());
        let (name, id, access) = (&self.info.name, self.info.id, keys.access.as_str());
        let http = format!("http://{}", self.info.endpoint);
        let _ = if self.config.prints_json {
            let ready = serde_json::json!({"name": name, "id": id, "http": http, "access": access,
                "key": key, "members": members, "fingerprint": fingerprint});
            writeln!(out, "{}", serde_json::json!({ "ready": ready }))
        } else {
            let key = key.as_deref().unwrap_or("none");
            let fingerprint = fingerprint.map(|digits| format!(" fingerprint={digits}"));
            writeln!(
                out,
                "ready name={name} id={id} http={http} access={access} key={key} \
                 members={members}{}",
                fingerprint.unwrap_or_default()
            )
        };
        let _ = out.flush();
    }

    pub(super) async fn report_ready(&self, process: &mut Process) {
        if !process.is_ready {
            process.is_ready = true;
            self.print_ready().await;
        }
        let _ = sd_notify::notify(&[sd_notify::NotifyState::Ready]);
        if let Err(error) = executable::release_code_pages() {
            tracing::debug!(%error, "cannot release the memory used during startup");
        }
        let service = self.service.clone();
        tokio::spawn(async move {
            service
                .scripts()
                .raise_event("post_activated", None, 0)
                .await
        });
        let (name, id, cluster) = (&self.info.name, &self.info.id, &self.config.cluster);
        tracing::info!(%name, %id, endpoint = %self.info.endpoint, %cluster, "serving");
        match self.handle.keys().borrow().access {
            Access::Keyed | Access::Closed => {}
            Access::Provisional => {
                tracing::info!(
                    "the ring has no owner yet: anyone on this LAN can read and write keys"
                );
            }
            Access::Open => {
                tracing::warn!("open = true: anyone on this LAN can join, read and write");
            }
        }
        if !self.owner.is_claimed()
            && let Ok(code) = self.owner.code()
        {
            let page = format!("https://{}{PRESENTATION_PATH}", self.info.endpoint);
            tracing::info!(
                %code,
                %page,
                "this board has no owner yet: open the page and claim it with the code"
            );
        }
    }

    /// Returns the number of boards in the ring, including this one, and its fingerprint.
    async fn ring_summary(&self) -> (usize, Option<String>) {
        let Ok(Reply::Overview(overview)) = self.handle.call(Call::Overview).await else {
            return (1, None);
        };
        let digits = overview.fingerprint.digits();
        let digits = digits.map(|digits| digits.plain());
        (overview.members.len().max(1), digits)
    }

    /// Returns whether the board is in a ring already, from before its last stop.
    pub(super) async fn is_in_ring(&self) -> bool {
        match self.handle.call(Call::Overview).await {
            Ok(Reply::Overview(overview)) => overview.cluster.is_some(),
            _ => false,
        }
    }

    /// Returns whether the boards have paired, are all online and are about to show their
    /// fingerprint.
    pub(super) async fn is_fingerprint_pending(&self) -> bool {
        match self.handle.call(Call::Overview).await {
            Ok(Reply::Overview(overview)) => {
                matches!(overview.fingerprint, Fingerprint::Waiting(_))
                    && overview.members.iter().all(|member| member.alive)
            }
            _ => false,
        }
    }
}
