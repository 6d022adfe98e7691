//! Decides whether the media server exists, which board announces it, and when its content counts
//! as changed.
//!
//! The server exists while a public bucket does. The online board with the lowest id announces it,
//! as it answers for `roundel.local`. While no bucket can be public, only a change of the program
//! or of the cluster key wakes the task.

use std::future::pending;
use std::time::Duration;

use tokio::sync::watch;

use roundel_base::access::Access;
use roundel_base::call::Overview;
use roundel_base::object::BucketName;
use roundel_base::rng::RngExt;
use roundel_base::sync::lock;
use roundel_base::time::Time;
use roundel_proto::object::ObjectError;
use roundel_proto::ssdp::SharedDevice;
use roundel_service::{Publisher, race};

use super::MediaServer;
use super::description::{PATH, describe, udn};
use super::folder::CACHE_TIME;

/// Changes within this time are handled together. It also lets the `ssdp:byebye` of a board that
/// stops precede the announcements of the next one.
const REFRESH_DELAY: Duration = Duration::from_secs(1);

/// The state of the task between two refreshes.
#[derive(Default)]
struct Presence {
    /// A public bucket that existed at the last refresh.
    bucket: Option<BucketName>,

    /// The UDN that this board announces.
    announced: Option<String>,
    /// When SystemUpdateID last changed.
    updated_at: Option<Time>,
    /// The content may have changed since then.
    is_stale: bool,
    /// This board may miss a change, or the last refresh failed, so it must look again.
    must_poll: bool,
}

impl MediaServer<'_> {
    /// Runs the media server until the board stops. It is started once the ring is raised.
    ///
    /// `changes` signals that the board has stored something or that its ring has changed.
    /// `publisher` holds the subscriptions to [`topics`](super::topics), and `updated` is signalled
    /// when their values change. `announce` passes the state of the device to SSDP.
    pub async fn run_media_server(
        &self,
        mut changes: watch::Receiver<()>,
        publisher: Publisher,
        updated: watch::Sender<()>,
        announce: &(dyn Fn(&SharedDevice) + Send + Sync),
    ) {
        self.state.publisher.get_or_init(|| publisher);
        // A player must not mistake the content after a restart for the one that it has cached.
        self.state.update_id.set(self.service.rng().random());
        let (mut program, mut keys) = (
            self.service.env().program.clone(),
            self.service.env().entrance.keys.clone(),
        );
        let mut presence = Presence::default();
        loop {
            changes.mark_unchanged();
            program.mark_unchanged();
            keys.mark_unchanged();
            self.refresh_presence(&mut presence, announce).await;
            let update_delay = self.update_content(&mut presence, &updated);
            let follows_store = self.can_have_public_buckets();
            let stored = async {
                match follows_store {
                    true => changes.changed().await,
                    false => pending().await,
                }
            };
            let rules = async {
                race(program.changed(), async { _ = keys.changed().await }).await;
            };
            let timer = async {
                match update_delay.or(presence.must_poll.then_some(CACHE_TIME)) {
                    Some(delay) => self.service.sleep(delay).await,
                    None => pending().await,
                }
            };
            let has_changed = race(race(stored, rules), timer).await.is_some();
            presence.is_stale |= has_changed || presence.must_poll;
            self.service.sleep(REFRESH_DELAY).await;
            if changes.has_changed().is_err() {
                return;
            }
        }
    }

    /// Returns the public buckets that exist.
    pub(super) async fn media_buckets(&self) -> Result<Vec<BucketName>, ObjectError> {
        let buckets = self
            .service
            .objects()
            .buckets()
            .await?
            .into_iter()
            .map(|(name, _)| name);
        Ok(buckets
            .filter(|name| self.service.is_bucket_public(name))
            .collect())
    }

    fn can_have_public_buckets(&self) -> bool {
        self.service.keys().access == Access::Open || !self.service.public_buckets().is_empty()
    }

    async fn refresh_presence(
        &self,
        presence: &mut Presence,
        announce: &(dyn Fn(&SharedDevice) + Send + Sync),
    ) {
        presence
            .bucket
            .take_if(|name| !self.service.is_bucket_public(name));
        presence.must_poll = false;
        let mut overview = None;
        if self.can_have_public_buckets() {
            self.find_public_bucket(presence).await;
            let Ok(current) = self.service.overview().await else {
                presence.must_poll = true;
                return;
            };
            // In a larger ring, a record may be written without reaching this board.
            let copies = current.cluster.as_ref().map_or(0, |it| it.copies);
            presence.must_poll |= current.members.len() > usize::from(copies);
            overview = Some(current);
        }
        let cluster = overview.as_ref().and_then(|it| it.cluster.as_ref());
        let cluster = cluster.filter(|_| presence.bucket.is_some());
        let udn = cluster.map(udn);
        let mut description = lock(&self.state.description);
        if description.as_ref().map(|it| &it.device.udn) != udn.as_ref() {
            *description = cluster.map(describe);
        }
        let wanted = udn
            .clone()
            .filter(|_| overview.as_deref().is_some_and(is_announcer));
        if wanted != presence.announced {
            announce(&match (&*description, &wanted) {
                (Some(description), Some(_)) => SharedDevice::Announced {
                    description: Box::new(description.clone()),
                    path: PATH,
                },
                _ if udn == presence.announced => SharedDevice::HandedOver,
                _ => SharedDevice::Withdrawn,
            });
            presence.announced = wanted;
        }
    }

    /// Updates [`Presence::bucket`], and keeps it if the ring cannot be asked.
    async fn find_public_bucket(&self, presence: &mut Presence) {
        let objects = self.service.objects();

        if let Some(name) = &presence.bucket
            && objects.check_bucket(name).await != Err(ObjectError::NoSuchBucket)
        {
            return;
        }
        let buckets = self.media_buckets().await;
        presence.must_poll = buckets.is_err();
        presence.bucket = buckets.unwrap_or_default().pop();
    }

    /// Changes SystemUpdateID and clears the cache if the content may have changed, but at most
    /// once in [`CACHE_TIME`]. Returns the delay of an update that has to wait.
    fn update_content(
        &self,
        presence: &mut Presence,
        updated: &watch::Sender<()>,
    ) -> Option<Duration> {
        if presence.bucket.is_none() {
            lock(&self.state.cache).clear();
            presence.updated_at = None;
            return None;
        }
        if !presence.is_stale {
            return None;
        }
        let now = (self.service.env().entrance.now)().time;
        let due = presence.updated_at.map_or(now, |at| at + CACHE_TIME);
        if now < due {
            return Some(due.since(now));
        }
        (presence.updated_at, presence.is_stale) = (Some(now), false);
        let update_id = &self.state.update_id;
        update_id.set(update_id.get() + 1);
        lock(&self.state.cache).clear();
        updated.send_replace(());
        None
    }
}

fn is_announcer(overview: &Overview) -> bool {
    let online = overview.members.iter().filter(|member| member.alive);
    online.map(|member| member.id).min() == Some(overview.id)
}
