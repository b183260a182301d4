//! Finds the files that do not give the stored values.

use std::collections::BTreeMap;

use protocol::BrokerId;

use super::access::AUTHORIZER;
use super::files::{self, Lines};
use super::settings::{ReadBy, SETTINGS};
use crate::ClusterImage;

/// A stored setting for which some nodes' files have another value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileDisagreement {
    /// The setting's name.
    pub key: &'static str,
    /// The internal key that holds the stored value. Deleting it stores the files' value.
    pub stored_key: String,
    /// The kind of nodes whose files count.
    pub read_by: ReadBy,
    /// The lines that are in effect. They are empty for the default.
    pub stored: Vec<String>,
    /// The nodes whose files differ from the stored value, by their lines.
    pub differing: BTreeMap<Vec<String>, Vec<BrokerId>>,
    /// Whether all nodes' files give the same value. Then the nodes that gave the stored one have been removed.
    pub is_unanimous: bool,
}

/// Lists the stored settings that are in effect, and from which a known file differs.
pub fn file_disagreements(image: &ClusterImage) -> Vec<FileDisagreement> {
    let in_effect = SETTINGS.iter().filter(|setting| {
        !setting.is_overridden(image) && (setting.applies(image) || setting.name() == AUTHORIZER)
    });
    let found = in_effect.filter_map(|setting| {
        let stored = Lines(setting.stored(image)?);
        let lines = |file| {
            setting
                .lines_in(file)
                .lines()
                .map(str::to_owned)
                .collect::<Vec<_>>()
        };
        let all = files::all(image, setting.read_by);
        let differs = |(&id, &file): (&BrokerId, &Option<_>)| {
            Some((id, file.filter(|&file| !setting.is_same(file, stored))?))
        };
        let nodes: Vec<_> = all.iter().filter_map(differs).collect();
        let &(_, first) = nodes.first()?;
        let mut differing: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for &(id, file) in &nodes {
            differing.entry(lines(file)).or_default().push(id);
        }
        Some(FileDisagreement {
            key: setting.name(),
            stored_key: setting.stored_key(),
            read_by: setting.read_by,
            stored: lines(stored),
            differing,
            is_unanimous: nodes.len() == all.len()
                && nodes.iter().all(|&(_, file)| setting.is_same(file, first)),
        })
    });
    found.collect()
}
