//! The stored form of a board's label. `service/program/label` sets it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::program::{Kind, Program};

/// The display name of a board.
#[derive(Serialize, Deserialize)]
pub(crate) struct Label {
    pub(crate) node: Id,
    pub(crate) label: String,
}

/// Returns the label of each board that has one.
pub(crate) fn labels(program: &Program) -> BTreeMap<Id, String> {
    let own = program.definitions().filter(|it| it.1.kind == Kind::Label);
    own.filter_map(|(_, definition, _)| serde_json::from_str::<Label>(&definition.text).ok())
        .map(|it| (it.node, it.label))
        .collect()
}
