//! The task that converts a group of payloads, and its result.
//!
//! The result is a sequence of entries, each with a kind, the index of a tree, a length and that many bytes. A tree, in JSON,
//! precedes the first row that follows it.

use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Mapping, Primitive, RowField, RowWriter, TreeBuilder};
use crate::ParsedSchema;

const TREE: u8 = 0;
const COMPLETE_ROW: u8 = 1;
const PARTIAL_ROW: u8 = 2;
const MISFIT: u8 = 3;
const ENTRY_HEADER_BYTES: usize = 9;

/// The column of a root that is no record.
const ROOT_COLUMN: &str = "value";

/// What a schema language provides for the conversion.
pub(crate) trait RowFormat {
    /// One of the types that a payload can have.
    type Root: PartialEq;

    /// Determines a payload's type, and removes the bytes that name it.
    fn root_of(&self, body: &mut &[u8]) -> Result<Self::Root, String>;

    /// The type's tree, and whether it is a record.
    fn tree(&self, root: &Self::Root, mapping: Mapping) -> Result<(RowField, bool), String>;

    /// Writes a payload as a value of `tree`.
    fn write(
        &self,
        root: &Self::Root,
        tree: &RowField,
        body: &[u8],
        row: &mut RowWriter,
    ) -> Result<(), String>;
}

/// Converts each payload to one column with its JSON.
pub(crate) struct JsonRows<'a>(pub(crate) &'a ParsedSchema);

impl RowFormat for JsonRows<'_> {
    type Root = ();

    fn root_of(&self, _: &mut &[u8]) -> Result<(), String> {
        Ok(())
    }

    fn tree(&self, (): &(), mapping: Mapping) -> Result<(RowField, bool), String> {
        let tree = TreeBuilder::<()>::build(mapping, |tree| tree.primitive(Primitive::Json))?;
        Ok((tree, false))
    }

    fn write(&self, (): &(), _: &RowField, body: &[u8], row: &mut RowWriter) -> Result<(), String> {
        self.0.decode(body).map(|json| row.binary(json.as_bytes()))
    }
}

/// How payloads become rows.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RowOptions {
    /// The table's mapping.
    pub mapping: Mapping,
    /// Whether Protobuf payloads start with message indexes.
    pub is_framed: bool,
    /// The message of Protobuf payloads without indexes, if the topic names one.
    pub message: Option<String>,
    /// The message of the table's first Protobuf row. One that is added to the schema does not replace it.
    pub known_message: Option<String>,
    /// Whether a row has only the [payload's JSON](Row::json). The payloads must be framed.
    pub as_json: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RowRequest {
    pub(crate) sizes: Vec<usize>,
    pub(crate) options: RowOptions,
    /// The result ends before the payload that would make it larger, unless that is the first.
    pub(crate) result_bytes: usize,
}

fn push_entry(result: &mut Vec<u8>, kind: u8, tree: usize, bytes: &[u8]) {
    result.push(kind);
    result.extend((tree as u32).to_le_bytes());
    result.extend((bytes.len() as u32).to_le_bytes());
    result.extend_from_slice(bytes);
}

impl RowRequest {
    pub(crate) fn bodies<'a>(&self, mut data: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
        self.sizes.iter().map_while(move |&size| data.split_off(..size))
    }

    pub(crate) fn execute<F: RowFormat>(&self, format: &F, data: &[u8]) -> Vec<u8> {
        let mut trees = Vec::new();
        let (mut result, mut row) = (Vec::with_capacity(data.len() * 5 / 4), RowWriter::default());
        row.mapping = self.options.mapping;
        for body in self.bodies(data) {
            let start = result.len();
            match self.convert(format, body, &mut trees, &mut row, &mut result) {
                Ok(tree) if row.is_partial => push_entry(&mut result, PARTIAL_ROW, tree, &row.bytes),
                Ok(tree) => push_entry(&mut result, COMPLETE_ROW, tree, &row.bytes),
                Err(reason) => push_entry(&mut result, MISFIT, 0, format!("{reason:.500}").as_bytes()),
            }
            if start > 0 && result.len() > self.result_bytes {
                result.truncate(start);
                break;
            }
        }
        result
    }

    /// Fills `row`, and returns the index of its tree. A new tree is added to `result`.
    fn convert<F: RowFormat>(
        &self,
        format: &F,
        mut body: &[u8],
        trees: &mut Vec<KnownTree<F::Root>>,
        row: &mut RowWriter,
        result: &mut Vec<u8>,
    ) -> Result<usize, String> {
        row.restart(body.len());
        let root = format.root_of(&mut body)?;
        let index = trees.iter().position(|(known, _)| *known == root);
        let index = index.unwrap_or_else(|| {
            let mut tree = format.tree(&root, self.options.mapping);
            if let (Mapping::V1, Ok((v1, _))) = (self.options.mapping, &mut tree)
                && let Ok((v2, _)) = format.tree(&root, Mapping::V2)
            {
                v1.mark_differences(&v2);
            }
            let fields = match &mut tree {
                Ok((record, true)) => &record.children[..],
                Ok((value, false)) => {
                    ROOT_COLUMN.clone_into(&mut value.name);
                    std::slice::from_ref(&*value)
                }
                Err(_) => &[],
            };
            let json = serde_json::to_vec(fields).expect("a tree has no map");
            push_entry(result, TREE, trees.len(), &json);
            trees.push((root, tree));
            trees.len() - 1
        });
        let (root, tree) = &trees[index];
        let (tree, is_record) = tree.as_ref()?;
        if !is_record {
            row.begin_struct();
        }
        format.write(root, tree, body, row)?;
        row.check_size().map(|()| index)
    }
}

/// A root type, with the result of [`RowFormat::tree`].
type KnownTree<Root> = (Root, Result<(RowField, bool), String>);

/// A converted payload.
#[derive(Clone, Copy, Debug)]
pub struct Row<'a> {
    /// The fields of its root.
    pub fields: &'a Arc<Vec<RowField>>,
    /// Its values, in the [module's encoding](super).
    pub bytes: &'a [u8],
    /// Whether the payload has data that the row lacks, such as fields that the schema does not declare.
    pub is_partial: bool,
}

impl<'a> Row<'a> {
    /// The text of a row that was converted with [`RowOptions::as_json`].
    pub fn json(self) -> Option<&'a str> {
        str::from_utf8(self.bytes.strip_prefix(&[1, 1])?.get(size_of::<u32>()..)?).ok()
    }
}

/// The results for the first payloads of a group.
#[derive(Debug, Default)]
pub struct RowBatch {
    bytes: Vec<u8>,
    trees: Vec<Arc<Vec<RowField>>>,
    /// The kind, the tree and the bytes of each result.
    entries: Vec<(u8, usize, Range<usize>)>,
}

impl RowBatch {
    pub(crate) fn parse(bytes: Vec<u8>) -> Option<Self> {
        let (mut trees, mut entries, mut position) = (Vec::new(), Vec::new(), 0);
        while position < bytes.len() {
            let number = |at: usize| Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?) as usize);
            let (kind, tree, start) = (
                bytes[position],
                number(position + 1)?,
                position + ENTRY_HEADER_BYTES,
            );
            position = start.checked_add(number(position + 5)?)?;
            let contents = bytes.get(start..position)?;
            match kind {
                TREE => trees.push(Arc::new(serde_json::from_slice(contents).ok()?)),
                _ if kind == MISFIT || tree < trees.len() => entries.push((kind, tree, start..position)),
                _ => return None,
            }
        }
        Some(Self {
            bytes,
            trees,
            entries,
        })
    }

    /// The number of payloads that have a result.
    pub fn count(&self) -> usize {
        self.entries.len()
    }

    /// The row of a payload below [`Self::count`], or the reason why it does not fit.
    pub fn row(&self, index: usize) -> Result<Row<'_>, String> {
        let (kind, tree, range) = &self.entries[index];
        let bytes = &self.bytes[range.clone()];
        if *kind == MISFIT {
            return Err(String::from_utf8_lossy(bytes).into_owned());
        }
        Ok(Row {
            fields: &self.trees[*tree],
            bytes,
            is_partial: *kind == PARTIAL_ROW,
        })
    }
}
