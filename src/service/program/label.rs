//! Labels: display names that the owner gives to boards, in any script.
//!
//! A label is a definition, so every board knows it, also while the labelled board is offline. The
//! board's `name` stays ASCII, because it is also a host name.

use serde_json::json;

use roundel_base::call::CallError;

use super::method::to_json;
use crate::context::CallContext;
use crate::method::{Args, Label, Outcome};
use crate::setting::{Setting, Table};
use crate::{Failure, Service};

/// The maximum length of a label, in characters.
const LABEL_CHARS_MAX: usize = 64;

impl Setting for Label {
    const TABLE: Table = Table::LABELS;
}

impl Service {
    /// Implements `set_label`.
    pub(super) async fn set_label(&self, args: &Args<'_>, context: &CallContext) -> Outcome {
        let node = args.id("node")?.unwrap_or(self.env().id);
        let label = args.text_of("label")?.unwrap_or_default().trim().to_owned();
        if label.chars().count() > LABEL_CHARS_MAX || label.chars().any(char::is_control) {
            return Err(Failure::params(format!(
                "a label is one line of at most {LABEL_CHARS_MAX} characters; shorten it"
            )));
        }
        let result = json!({"node": node, "label": label});
        let (settings, name) = (self.settings(), node.to_string());
        if label.is_empty() {
            settings
                .remove::<Label>(&name, context.dry.is_some())
                .await?;
        } else if self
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
        to_json(&result)
    }
}
