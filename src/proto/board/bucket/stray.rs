//! Strays: items whose copies this board does not know.
//!
//! In mode `partial` so many boards may join at once that one holds items whose copies it does not
//! know any longer. It asks the ring for each. It drops the item once the ring holds that version
//! or a newer one, or nothing although it once had it: then the item was removed, and must not come
//! back when the boards between leave again.

use super::errand::Kind;
use super::*;

impl Bucket {
    /// Items whose copies this board does not know: the ring is asked for them.
    pub(in crate::board) fn look_after_strays(
        &mut self,
        cx: &mut Context,
        strays: Vec<(Key, Version)>,
    ) {
        if cx.is_returning() {
            return;
        }
        for (key, version) in strays {
            let errands = &self.operations.errands;
            if errands.is_full() {
                return;
            }
            if !errands.is_about(&key) {
                self.run_errand(cx, Kind::Stray, Goal::Get, key, version);
            }
        }
    }
}
