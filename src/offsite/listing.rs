//! Reads the roots of one state together, by name, with one open page for each.
//!
//! A root does not have the names in its pages, so a name is found by bisection. The caller reads
//! each page that a [`Step`] requests, and passes it to [`Listing::supply`].

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::{Cipher, Entry, PageRef, Root, Tag, encrypted_size};
use roundel_base::mtime;

/// A position among the names of one state. It only moves forward. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Listing {
    layers: Vec<Layer>,
    /// The next name is the first that is not less than this.
    from: String,
    has_gap: bool,
}

/// The result of [`Listing::step`].
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// This page must be supplied first.
    Open(PageRef),
    /// What each root has under the next name, in the order of the roots. It is never empty.
    File(Vec<Version>),
    End,
}

/// A file as one root lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    pub entry: Entry,
    pub page: Tag,
}

/// An object of the keeper that may hold a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    pub key: String,
    /// The length that it must have.
    pub size: u64,
    /// The entity tag that it must have, if it is not encrypted.
    pub plain_etag: Option<String>,
}

#[derive(Clone, Debug)]
struct Layer {
    root: Arc<Root>,
    /// The pages before this one end before the position.
    low: usize,
    /// The first page that is known to reach the position, or else the number of pages.
    high: usize,
    /// The entries of page `high`.
    entries: Option<Arc<[Entry]>>,
    /// The position has just left a page, so it is probably in the next one.
    is_near: bool,
    lost: BTreeSet<usize>,
}

impl Listing {
    /// Starts at the first name that is not less than `from`. The roots are in the order of
    /// [`Root::sort`].
    pub fn new(roots: &[Arc<Root>], from: &str) -> Self {
        let layer = |root: &Arc<Root>| Layer {
            root: root.clone(),
            low: 0,
            high: root.pages.len(),
            entries: None,
            is_near: from.is_empty(),
            lost: BTreeSet::new(),
        };
        Listing {
            layers: roots.iter().map(layer).collect(),
            from: from.to_owned(),
            has_gap: false,
        }
    }

    /// Skips the names that are less than `name`.
    pub fn skip_to(&mut self, name: String) {
        if name > self.from {
            self.from = name;
        }
    }

    /// Returns the next file and moves past it, unless a page is needed for that.
    pub fn step(&mut self) -> Step {
        for layer in &mut self.layers {
            layer.leave_page_before(&self.from);
            if let Some(at) = layer.wanted() {
                return Step::Open(layer.root.pages[at]);
            }
        }
        self.has_gap |= self.layers.iter().any(|it| it.has_gap_at(&self.from));
        let heads = self.layers.iter().filter_map(|it| it.head(&self.from));
        let Some(name) = heads.clone().map(|(entry, _)| &entry.name).min() else {
            return Step::End;
        };
        let versions = heads.filter(|(entry, _)| entry.name == *name);
        let versions = Vec::from_iter(versions.map(|(entry, page)| Version {
            entry: entry.clone(),
            page,
        }));
        self.from = format!("{name}\0");
        Step::File(versions)
    }

    /// Takes the page that the last step has requested, or `None` if it is missing or damaged.
    pub fn supply(&mut self, entries: Option<Arc<[Entry]>>) {
        let mut layers = self.layers.iter_mut();
        let Some((at, layer)) = layers.find_map(|it| Some((it.wanted()?, it))) else {
            return;
        };
        let is_valid = |all: &Arc<[Entry]>| all.is_sorted_by(|a, b| a.name < b.name);
        let Some(entries) = entries.filter(|it| !it.is_empty() && is_valid(it)) else {
            layer.lost.insert(at);
            return;
        };
        layer.is_near = false;
        if entries[entries.len() - 1].name < self.from {
            layer.low = at + 1;
            return;
        } else if entries[0].name <= self.from {
            layer.low = at;
        }
        (layer.high, layer.entries) = (at, Some(entries));
    }

    /// Returns whether a step may have passed over a name, because its page is lost.
    pub fn has_gap(&self) -> bool {
        self.has_gap
    }
}

impl Layer {
    fn leave_page_before(&mut self, from: &str) {
        if self.entries.is_some() && self.head(from).is_none() {
            (self.low, self.high) = (self.high + 1, self.root.pages.len());
            (self.entries, self.is_near) = (None, true);
        }
    }

    /// Returns the page that narrows the search, or `None` once it has ended.
    fn wanted(&self) -> Option<usize> {
        let middle = match self.is_near {
            true => self.low,
            false => self.low.midpoint(self.high),
        };
        let mut pages = (middle..self.high).chain((self.low..middle).rev());
        pages.find(|it| !self.lost.contains(it))
    }

    fn head(&self, from: &str) -> Option<(&Entry, Tag)> {
        let entries = self.entries.as_ref()?;
        let entry = entries.get(entries.partition_point(|it| it.name.as_str() < from))?;
        Some((entry, self.root.pages[self.high].tag))
    }

    /// After the search, the pages from `low` to `high` are all lost.
    fn has_gap_at(&self, from: &str) -> bool {
        let is_before_page = |entries: &Arc<[Entry]>| from < entries[0].name.as_str();
        self.low < self.high && self.entries.as_ref().is_none_or(is_before_page)
    }
}

impl Version {
    /// Returns the objects that may hold it, the better one first. While a copy is converted, the
    /// keeper may have only the plain file.
    pub fn holders(&self, cipher: &Cipher) -> Vec<Holder> {
        let entry = &self.entry;
        let encrypted = entry.content.map(|_| Holder {
            key: entry.object_key(cipher, self.page),
            size: encrypted_size(entry.size),
            plain_etag: None,
        });
        let plain = Holder {
            key: entry.name.clone(),
            size: entry.size,
            plain_etag: Some(entry.etag()),
        };
        encrypted.into_iter().chain([plain]).collect()
    }

    /// Returns whether both have the same content.
    pub fn is_same(&self, other: &Version) -> bool {
        let identity = |it: &Entry| (it.content, it.size, it.content.is_none().then_some(it.md5));
        identity(&self.entry) == identity(&other.entry)
    }
}

impl Holder {
    /// Returns whether an object with this length and entity tag can be the right one.
    pub fn accepts(&self, size: u64, etag: &str) -> bool {
        size == self.size && self.plain_etag.as_ref().is_none_or(|it| it == etag)
    }
}

impl Entry {
    /// Returns the stored header field with this lower-case name.
    pub fn header(&self, name: &str) -> Option<&str> {
        let field = self.metadata.iter().find(|(known, _)| known == name);
        field.map(|(_, value)| value.as_str())
    }

    /// Returns the date that people see, in nanoseconds since 1970: the file's own if a client has
    /// set one, or else that of its upload.
    pub fn modified_ns(&self) -> i128 {
        let own = self.header(mtime::FIELD).and_then(mtime::parse);
        own.unwrap_or(i128::from(self.time_ms) * 1_000_000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ContentId, CopyKey};

    /// The pages of some roots. A page's id is its index.
    #[derive(Default)]
    struct Pages {
        all: Vec<Option<Arc<[Entry]>>>,
        roots: Vec<Arc<Root>>,
        opened: usize,
    }

    fn entry(name: &str, size: u64) -> Entry {
        Entry {
            name: name.to_owned(),
            size,
            md5: [0; 16],
            time_ms: 0,
            metadata: Vec::new(),
            checksum: None,
            parts: Vec::new(),
            content: Some(ContentId([size as u8; 16])),
            is_temporary: false,
            blocks: None,
        }
    }

    impl Pages {
        /// Adds a root. The size of its files is its index.
        fn with(mut self, names: &[impl AsRef<str>], per_page: usize) -> Self {
            let (mut root, size) = (Root::default(), self.roots.len() as u64);
            for names in names.chunks(per_page) {
                root.pages.push(PageRef {
                    tag: Tag([0; 6]),
                    id: ContentId((self.all.len() as u128).to_be_bytes()),
                    bytes: 0,
                    has_plain: false,
                });
                let entries = names.iter().map(|it| entry(it.as_ref(), size));
                self.all.push(Some(entries.collect()));
            }
            self.roots.push(Arc::new(root));
            self
        }

        fn next(&mut self, listing: &mut Listing) -> Option<Vec<Version>> {
            for _ in 0..=self.all.len() {
                match listing.step() {
                    Step::Open(page) => {
                        self.opened += 1;
                        listing.supply(self.all[u128::from_be_bytes(page.id.0) as usize].clone());
                    }
                    Step::File(versions) => return Some(versions),
                    Step::End => return None,
                }
            }
            panic!("a step has opened a page twice");
        }

        /// Returns the first name from a position, and whether there may be an earlier one.
        fn first(&mut self, from: &str) -> (Option<String>, bool) {
            let mut listing = Listing::new(&self.roots, from);
            let name = self.next(&mut listing).map(|it| it[0].entry.name.clone());
            (name, listing.has_gap())
        }
    }

    fn numbers(count: usize) -> Vec<String> {
        Vec::from_iter((0..count).map(|it| format!("{:05}", 2 * it)))
    }

    #[test]
    fn roots_are_merged_by_name_and_each_page_is_opened_once() {
        let pages = Pages::default().with(&["b", "c", "e"], 2);
        let mut pages = pages.with(&["a", "c", "d", "f"], 1).with(&[""; 0], 1);
        let mut listing = Listing::new(&pages.roots, "");
        let all = std::iter::from_fn(|| pages.next(&mut listing)).flatten();
        let all = Vec::from_iter(all.map(|it| format!("{}{}", it.entry.name, it.entry.size)));
        assert_eq!(all, ["a1", "b0", "c0", "c1", "d1", "e0", "f1"]);
        assert_eq!((pages.opened, listing.has_gap()), (6, false));
    }

    #[test]
    fn name_among_a_thousand_pages_is_found_in_ten() {
        let mut pages = Pages::default().with(&numbers(3_000), 3);
        for wanted in 0..6_001_usize {
            let expected = (wanted < 5_999).then(|| format!("{:05}", wanted.next_multiple_of(2)));
            assert_eq!(pages.first(&format!("{wanted:05}")), (expected, false));
            assert!(std::mem::take(&mut pages.opened) <= 10);
        }
    }

    #[test]
    fn lost_page_hides_only_its_own_names_and_is_noticed() {
        for lost in 0..1_u32 << 6 {
            let (names, is_lost) = (numbers(12), |at: usize| lost >> (at / 2) & 1 == 1);
            let mut pages = Pages::default().with(&names, 2);
            for at in (0..12).filter(|it| is_lost(*it)) {
                pages.all[at / 2] = None;
            }
            for (at, name) in names.iter().enumerate() {
                let expected = (at..12).find(|it| !is_lost(*it));
                let expected = expected.map(|it| names[it].clone());
                assert_eq!(pages.first(name), (expected, is_lost(at)));
            }
        }
    }

    #[test]
    fn names_out_of_order_cannot_make_a_loop() {
        let mut pages = Pages::default().with(&["c", "d", "a", "b", "f", "e", "g"], 2);
        let mut listing = Listing::new(&pages.roots, "");
        let all = std::iter::from_fn(|| pages.next(&mut listing)).take(9);
        let names = Vec::from_iter(all.map(|it| it[0].entry.name.clone()));
        assert_eq!(names, ["c", "d", "g"]);
        assert!(listing.has_gap());
    }

    #[test]
    fn plain_object_must_have_the_entity_tag_of_the_inventory() {
        let (entry, page) = (entry("a", 3), Tag([0; 6]));
        let etag = entry.etag();
        let holders = Version { entry, page }.holders(&Cipher::new(&CopyKey::new([7; 16])));
        assert!(holders[0].accepts(19, "any") && !holders[0].accepts(18, "any"));
        assert!(holders[1].accepts(3, &etag) && !holders[1].accepts(3, "other"));
    }
}
