//! The methods of a board, by name.

use std::collections::BTreeMap;

use roundel_wire::jsonrpc::nearest;

use super::Method;

/// The methods by name. The table refers to static data in the executable, since copies would take
/// memory on every idle board.
#[derive(Clone)]
pub struct Table {
    names: BTreeMap<&'static str, &'static Method>,
    methods: Vec<&'static Method>,
}

impl Table {
    /// Returns a table of exactly these methods.
    ///
    /// # Panics
    /// When two of them share a name.
    pub fn of(methods: impl IntoIterator<Item = &'static Method>) -> Self {
        let methods = Vec::from_iter(methods);
        let names = BTreeMap::from_iter(methods.iter().map(|it| (it.name, *it)));
        assert_eq!(names.len(), methods.len(), "two methods share a name");
        Table { names, methods }
    }

    /// Returns the method with this name, which may have a leading `_`.
    pub fn find(&self, name: &str) -> Option<&'static Method> {
        let name = name.strip_prefix('_').unwrap_or(name);
        self.names.get(name).copied()
    }

    /// Like [`Table::find`], and also accepts hyphens in place of underscores. The owner's own
    /// methods may have such names, and take precedence.
    pub fn find_spelt(&self, name: &str) -> Option<&'static Method> {
        self.find(name)
            .or_else(|| self.find(&name.replace('-', "_")))
    }

    /// Returns the method name that is closest to a misspelt one.
    pub fn nearest(&self, name: &str) -> Option<&str> {
        nearest(name, self.methods.iter().map(|method| method.name))
    }

    /// Returns every method, in the order of the rows.
    pub fn methods(&self) -> &[&'static Method] {
        &self.methods
    }
}

#[cfg(test)]
mod tests {
    use crate::front::FrontEnds;

    #[test]
    fn names_may_have_hyphens_and_a_leading_underscore() {
        let table = crate::method_table(&FrontEnds::default());
        for method in table.methods() {
            let hyphenated = method.name.replace('_', "-");
            for name in [
                &hyphenated,
                &format!("_{hyphenated}"),
                &format!("_{}", method.name),
            ] {
                assert_eq!(table.find_spelt(name).unwrap().name, method.name);
            }
        }
        assert!(table.find_spelt("__put").is_none());
        assert!(table.find("list-items").is_none());
    }
}
