//! The primitive types of Kafka's flexible encoding (KIP-482), which all metadata records use.

use uuid::Uuid;

use super::KraftRecordError;

type Result<T> = std::result::Result<T, KraftRecordError>;

/// A cursor over a record's bytes. It allocates only for elements that it has read.
#[derive(Debug)]
pub(super) struct FlexibleReader<'a>(pub(super) &'a [u8]);

impl<'a> FlexibleReader<'a> {
    fn take(&mut self, len: usize) -> Result<&'a [u8]> {
        self.0
            .split_off(..len)
            .ok_or(KraftRecordError::Malformed("is truncated"))
    }

    pub(super) fn fixed<const N: usize>(&mut self) -> Result<[u8; N]> {
        Ok(self.take(N)?.try_into().expect("N bytes were taken"))
    }

    pub(super) fn i8(&mut self) -> Result<i8> {
        self.fixed().map(i8::from_be_bytes)
    }

    pub(super) fn i16(&mut self) -> Result<i16> {
        self.fixed().map(i16::from_be_bytes)
    }

    pub(super) fn i32(&mut self) -> Result<i32> {
        self.fixed().map(i32::from_be_bytes)
    }

    pub(super) fn i64(&mut self) -> Result<i64> {
        self.fixed().map(i64::from_be_bytes)
    }

    pub(super) fn uuid(&mut self) -> Result<Uuid> {
        self.fixed().map(Uuid::from_bytes)
    }

    pub(super) fn varint(&mut self) -> Result<u32> {
        let value = prost::encoding::decode_varint(&mut self.0).ok();
        let value = value.and_then(|value| u32::try_from(value).ok());
        value.ok_or(KraftRecordError::Malformed("has an invalid varint"))
    }

    /// A length or count, which is stored plus one. Zero means null.
    fn length(&mut self) -> Result<Option<usize>> {
        Ok((self.varint()? as usize).checked_sub(1))
    }

    pub(super) fn bytes(&mut self) -> Result<Vec<u8>> {
        let len = self.length()?.unwrap_or(0);
        Ok(self.take(len)?.to_vec())
    }

    pub(super) fn nullable_string(&mut self) -> Result<Option<String>> {
        let Some(len) = self.length()? else {
            return Ok(None);
        };
        let text = str::from_utf8(self.take(len)?);
        let text = text.map_err(|_| KraftRecordError::Malformed("has a string that is not UTF-8"))?;
        Ok(Some(text.to_owned()))
    }

    pub(super) fn string(&mut self) -> Result<String> {
        self.nullable_string()?
            .ok_or(KraftRecordError::Malformed("has a null string"))
    }

    /// Reads an array. `element` must consume input, so that a false count fails at the end of the record.
    pub(super) fn nullable_array<T>(
        &mut self,
        mut element: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<Option<Vec<T>>> {
        let count = self.length()?;
        count
            .map(|count| (0..count).map(|_| element(self)).collect())
            .transpose()
    }

    pub(super) fn array<T>(&mut self, element: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        Ok(self.nullable_array(element)?.unwrap_or_default())
    }

    /// Calls `field` with the tag and the contents of each tagged field.
    pub(super) fn tagged_fields(
        &mut self,
        mut field: impl FnMut(u32, &mut Self) -> Result<()>,
    ) -> Result<()> {
        for _ in 0..self.varint()? {
            let (tag, len) = (self.varint()?, self.varint()?);
            field(tag, &mut Self(self.take(len as usize)?))?;
        }
        Ok(())
    }

    pub(super) fn skip_tagged_fields(&mut self) -> Result<()> {
        self.tagged_fields(|_, _| Ok(()))
    }
}
