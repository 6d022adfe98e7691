//! The authors in the parameters and results of the methods.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use roundel_base::access::{Caller, Scope};
use roundel_base::object::BucketName;
use roundel_proto::object::history::{Author, AuthorTag, History};

use super::Histories;
use crate::Failure;

/// The key, token or person that has written a file.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AuthorView {
    pub id: String,
    pub kind: String,
    pub name: Option<String>,
    pub revocable: bool,
    pub text: String,
}

impl Histories<'_> {
    /// Describes an author to the owner. Others learn nothing.
    pub(super) fn describe_author(&self, author: &Author, caller: Caller) -> Option<AuthorView> {
        self.service.authorize(caller, Scope::Admin).ok()?;
        let kind = match author {
            Author::Key { .. } => "key",
            Author::Token { .. } => "token",
            _ => "other",
        };
        Some(AuthorView {
            id: author.id(),
            kind: kind.into(),
            name: author.name().map(Into::into),
            revocable: self.service.is_revocable(author),
            text: author.to_string(),
        })
    }

    pub(super) fn describe_authors(
        &self,
        history: &History,
        tags: &[AuthorTag],
        caller: Caller,
    ) -> Vec<AuthorView> {
        let authors = tags.iter().filter_map(|it| history.authors().get(it));
        authors
            .filter_map(|it| self.describe_author(it, caller))
            .collect()
    }

    /// Calls the change of a warning normal. Without a time, the bucket must have only one.
    pub(super) async fn add_normal(
        &self,
        bucket: &BucketName,
        time_ms: Option<u64>,
    ) -> Result<(), Failure> {
        let objects = self.service.objects();
        let history = objects.history(bucket).await?;
        let mut warnings = history.warnings();
        warnings.retain(|it| time_ms.is_none_or(|ms| ms == it.time_ms));
        let [warning] = warnings[..] else {
            return Err(Failure::params(format!(
                "name one warning by its exact time, with --as-of; `roundel history \
                 ring:{bucket}` shows those that stand"
            )));
        };
        match history.patterns(warning.time_ms) {
            [] => Err(Failure::params(
                "an older release has given this warning; dismiss it, and call the next one normal",
            )),
            patterns => Ok(objects.add_normal(bucket, patterns).await?),
        }
    }
}

/// Reads the parameter `by`. An empty list stands for all authors.
pub(super) fn chosen_authors(
    history: &History,
    by: Option<&str>,
) -> Result<Option<Vec<AuthorTag>>, Failure> {
    let find = |word: &str| {
        let mut all = history.authors().values();
        let named = Vec::from_iter(all.clone().filter(|it| it.name() == Some(word)));
        match (all.find(|it| it.id() == word), &named[..]) {
            (Some(author), _) | (None, &[author]) => Ok(author.tag()),
            _ => Err(Failure::params(format!(
                "'{word:.64}' is not one key or token that has written this bucket; take its id \
                 from `roundel history ring:BUCKET --changes`"
            ))),
        }
    };
    match by {
        None => Ok(None),
        Some("all") => Ok(Some(Vec::new())),
        Some(words) => {
            let words = words.splitn(history.authors().len().max(1), ',');
            words.map(find).collect::<Result<_, _>>().map(Some)
        }
    }
}
