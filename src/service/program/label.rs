//! Labels: display names that the owner gives to boards, in any script.
//!
//! A label is a definition, so every board knows it, also while the labelled board is offline. The
//! board's `name` stays ASCII, because it is also a host name.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use roundel_base::call::CallError;
use roundel_base::id::Id;

use crate::context::CallContext;
use crate::method::{Label, Outcome};
use crate::setting::{Setting, Table};
use crate::{Failure, Service, methods, params};

/// The maximum length of a label, in characters.
const LABEL_CHARS_MAX: usize = 64;

impl Setting for Label {
    const TABLE: Table = Table::LABELS;
}

methods! {
    /// Sets the name under which the web page shows a board.
    set_label: Admin, Ring, ChangesUnlessDry, Plain;
}

params! {
    struct NewLabel {
        /// any text of up to 64 characters; "" removes it
        label: String,
        /// a board's id; this board by default
        node: Option<Id>,
    }
}

/// The result of `set_label`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Labelled {
    pub label: String,
    pub node: String,
}

async fn set_label(
    service: &Service,
    params: NewLabel,
    context: &CallContext,
) -> Outcome<Labelled> {
    let node = params.node.unwrap_or(service.env().id);
    let label = params.label.trim().to_owned();
    if label.chars().count() > LABEL_CHARS_MAX || label.chars().any(char::is_control) {
        return Err(Failure::params(format!(
            "a label is one line of at most {LABEL_CHARS_MAX} characters; shorten it"
        )));
    }
    let result = Labelled {
        label: label.clone(),
        node: node.to_string(),
    };
    let (settings, name) = (service.settings(), node.to_string());
    if label.is_empty() {
        settings
            .remove::<Label>(&name, context.dry.is_some())
            .await?;
    } else if service
        .overview()
        .await?
        .members
        .iter()
        .any(|it| it.id == node)
    {
        settings.set(&name, &Label { node, label }, context).await?;
    } else {
        return Err(CallError::UnknownNode(node).into());
    }
    Ok(result)
}
