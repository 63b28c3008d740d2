//! Reads the section `recipe`, and the secrets to generate.

use std::collections::BTreeMap;

use super::super::tree::Node;
use super::{Read, boolean, items, name, require, text, unreadable};
use crate::id::ApplicationName;
use crate::recipe::{Recipe, RecipeQuestion, RecipeVersion, parse_day};
use crate::secret::SecretFormat;

/// Reads the section `recipe`, if the manifest has one.
pub(in super::super) fn recipe(root: &Node) -> Read<Option<Recipe>> {
    let Some(node) = root.get("recipe") else {
        return Ok(None);
    };

    let optional = |node: &Node, key| node.get(key).map(text).transpose();
    let questions = items(node, "questions").map(|question| {
        Ok(RecipeQuestion {
            name: text(require(question, "name")?)?,
            prompt: text(require(question, "prompt")?)?,
            default: optional(question, "default")?,
            is_password: boolean(question, "password")?,
        })
    });

    Ok(Some(Recipe {
        id: RecipeVersion {
            name: name(require(node, "name")?, ApplicationName::parse)?,
            version: text(require(node, "version")?)?,
            supported_until: optional(node, "supported_until")?.as_deref().and_then(parse_day),
        },
        reviewed: optional(node, "reviewed")?.as_deref().and_then(parse_day),
        is_untried: boolean(node, "untried")?,
        title: text(node.get("title").map_or_else(|| require(node, "name"), Ok)?)?,
        description: optional(node, "description")?.unwrap_or_default(),
        questions: questions.collect::<Read<_>>()?,
        first_steps: optional(node, "first_steps")?.unwrap_or_default(),
    }))
}

/// The formats of the secrets to generate.
pub(in super::super) fn secrets(root: &Node) -> Read<BTreeMap<String, SecretFormat>> {
    require(root, "application")?
        .get("secrets")
        .map(Node::entries)
        .unwrap_or_default()
        .iter()
        .map(|entry| {
            let format = text(&entry.value)?.parse().map_err(|()| unreadable(&entry.value, SecretFormat::EXPECTED))?;
            Ok((entry.key.clone(), format))
        })
        .collect()
}
