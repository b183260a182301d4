//! Avro's container files, without compression and with at most one block.

use protocol::wire::{get_varint, put_varint};

const MAGIC: &[u8] = b"Obj\x01";
/// Readers need the marker only to split a file, so it need not be random.
const SYNC_MARKER: &[u8; 16] = b"ottla-table-sync";

/// Encodes values.
#[derive(Default)]
pub(super) struct AvroWriter(Vec<u8>);

impl AvroWriter {
    pub(super) fn long(&mut self, number: i64) -> &mut Self {
        put_varint(&mut self.0, number);
        self
    }

    pub(super) fn bytes(&mut self, bytes: impl AsRef<[u8]>) -> &mut Self {
        self.long(bytes.as_ref().len() as i64);
        self.0.extend_from_slice(bytes.as_ref());
        self
    }

    /// Selects the second branch of a union whose first is null.
    pub(super) fn present(&mut self) -> &mut Self {
        self.long(1)
    }

    /// Writes a union of null and bytes or a string.
    pub(super) fn optional(&mut self, bytes: Option<impl AsRef<[u8]>>) -> &mut Self {
        match bytes {
            Some(bytes) => self.present().bytes(bytes),
            None => self.long(0),
        }
    }

    /// Writes an array or a map.
    pub(super) fn items<T>(&mut self, items: &[T], write: impl Fn(&mut Self, &T)) {
        if !items.is_empty() {
            self.long(items.len() as i64);
        }
        for item in items {
            write(self, item);
        }
        self.long(0);
    }
}

/// Returns a file of `records`. The header must have `avro.schema`.
pub(super) fn write_file<T>(
    header: &[(&str, &str)],
    records: &[T],
    write: impl Fn(&mut AvroWriter, &T),
) -> Vec<u8> {
    let (mut file, mut block) = (AvroWriter(MAGIC.to_vec()), AvroWriter::default());
    file.items(
        &[header, &[("avro.codec", "null")]].concat(),
        |file, (key, value)| {
            file.bytes(key).bytes(value);
        },
    );
    file.0.extend(SYNC_MARKER);
    for record in records {
        write(&mut block, record);
    }
    if !records.is_empty() {
        file.long(records.len() as i64)
            .bytes(block.0)
            .0
            .extend(SYNC_MARKER);
    }
    file.0
}

/// Decodes values. Each method returns `None` for invalid input.
pub(super) struct AvroReader<'a>(&'a [u8]);

impl<'a> AvroReader<'a> {
    pub(super) fn long(&mut self) -> Option<i64> {
        let (number, length) = get_varint(self.0)?;
        self.0 = &self.0[length..];
        Some(number)
    }

    pub(super) fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.long()?).ok()?;
        self.0.split_off(..length)
    }

    pub(super) fn string(&mut self) -> Option<String> {
        Some(str::from_utf8(self.bytes()?).ok()?.to_owned())
    }

    pub(super) fn present(&mut self) -> Option<&mut Self> {
        (self.long()? == 1).then_some(self)
    }

    /// Reads an array or a map. `read` must consume input, which bounds the result.
    pub(super) fn items<T>(&mut self, read: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let count = self.long()?;
        let items = (0..count).map(|_| read(self)).collect::<Option<_>>()?;
        (count == 0 || self.long()? == 0).then_some(items)
    }
}

/// Whether a file's header has this key with this value.
pub(super) fn has_header(bytes: &[u8], (key, value): (&str, &str)) -> bool {
    let mut file = AvroReader(bytes.strip_prefix(MAGIC).unwrap_or_default());
    let header = file.items(|file| file.bytes().zip(file.bytes()));
    header.is_some_and(|header| header.contains(&(key.as_bytes(), value.as_bytes())))
}

/// Reads the records of a file that [`write_file`] has written.
pub(super) fn read_file<T>(bytes: &[u8], read: impl Fn(&mut AvroReader<'_>) -> Option<T>) -> Option<Vec<T>> {
    let mut file = AvroReader(bytes.strip_prefix(MAGIC)?);
    file.items(|file| file.bytes().and_then(|_| file.bytes()).map(drop))?;
    file.0 = file.0.strip_prefix(SYNC_MARKER)?;
    if file.0.is_empty() {
        return Some(Vec::new());
    }
    let (count, mut block) = (file.long()?, AvroReader(file.bytes()?));
    let records = (0..count).map(|_| read(&mut block)).collect::<Option<_>>()?;
    (block.0.is_empty() && file.0 == SYNC_MARKER).then_some(records)
}
