//! Finds the programs that are refused because they have no credentials.
//!
//! Attempts with the S3 key of open rings are kept among the outcomes of real keys (`s3_key`), one
//! for each bucket, so that a later write with a real key ends the report on every board.

use roundel_base::object::BucketName;

use super::{Health, Report};
use roundel_base::health::Board;
use roundel_base::health::{Guest, Refusal, Release};

/// Precedes the bucket in the name of such an outcome.
pub(super) const OPEN_KEY: &str = "roundel/";
/// The buckets that are remembered. Anybody can name one.
pub(super) const BUCKETS_MAX: usize = 16;

impl Health<'_> {
    /// Records a request for a bucket that was refused because it used the key of open rings.
    pub(crate) fn note_open_key(&self, bucket: &BucketName) {
        self.note_key_outcome(&format!("{OPEN_KEY}{bucket}"), Some(Refusal::Other));
    }

    /// Records that a real key may write to a bucket.
    pub(crate) fn note_own_key(&self, bucket: &BucketName) {
        if self.state().key_uses.has_refusal() {
            let name = format!("{OPEN_KEY}{bucket}");
            if self.key_refusal(&name).is_some() {
                self.note_key_outcome(&name, None);
            }
        }
    }

    pub(super) fn add_guests(&self, report: &mut Report) {
        let state = self.state();
        let theirs = state.peers.values().flat_map(|it| it.refused_reads.clone());
        let theirs = theirs.flatten().collect();
        let names = state.key_uses.names_below(OPEN_KEY);
        let is_older = |id| (state.peers.get(id)).is_some_and(|it| it.refused_reads.is_none());
        let members = report.overview.members.iter();
        let older = Vec::from_iter(members.filter(|it| is_older(&it.id)).map(Board::of));
        drop(state);
        if !older.is_empty() && self.service.keys().access.has_owner() && !self.service.is_private()
        {
            report.add(Release::WithoutOwnership(older));
        }
        let prefixes = self.service.publication().undecided(theirs);
        report.add_all((!prefixes.is_empty()).then_some(Guest::Reads { prefixes }));
        let refused = names.iter().filter(|it| self.key_refusal(it).is_some());
        let buckets = Vec::from_iter(refused.map(|it| it[OPEN_KEY.len()..].to_owned()));
        report.add_all((!buckets.is_empty()).then_some(Guest::OpenKey { buckets }));
    }
}
