//! The field encodings of ZRE and @Once: numbers, length-prefixed strings and count-prefixed lists.

use bytes::{BufMut, Bytes, BytesMut};

use roundel_base::limit;

use super::ZreError;

/// Reads fields in their order.
pub(super) struct FieldReader<'a>(&'a [u8]);

impl<'a> FieldReader<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        FieldReader(bytes)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn chunk<const N: usize>(&mut self) -> Result<[u8; N], ZreError> {
        let (chunk, rest) = self.0.split_first_chunk().ok_or(ZreError::Malformed)?;
        self.0 = rest;
        Ok(*chunk)
    }

    fn text(&mut self, length: usize) -> Result<String, ZreError> {
        let parts = self.0.split_at_checked(length).ok_or(ZreError::Malformed)?;
        self.0 = parts.1;
        Ok(String::from_utf8_lossy(parts.0).into_owned())
    }

    pub(super) fn u8(&mut self) -> Result<u8, ZreError> {
        Ok(self.chunk::<1>()?[0])
    }

    pub(super) fn u16(&mut self) -> Result<u16, ZreError> {
        self.chunk().map(u16::from_be_bytes)
    }

    pub(super) fn u32(&mut self) -> Result<u32, ZreError> {
        self.chunk().map(u32::from_be_bytes)
    }

    /// Reads a string with a one-byte length prefix.
    pub(super) fn short_string(&mut self) -> Result<String, ZreError> {
        let length = self.u8()?;
        self.text(usize::from(length))
    }

    /// Reads a string with a four-byte length prefix.
    pub(super) fn long_string(&mut self) -> Result<String, ZreError> {
        let length = self.u32()?;
        self.text(length as usize)
    }

    /// Reads a list with a four-byte count prefix.
    pub(super) fn list<T>(
        &mut self,
        read: impl Fn(&mut Self) -> Result<T, ZreError>,
    ) -> Result<Vec<T>, ZreError> {
        let count = self.u32()? as usize;
        if count > limit::ZRE_LIST_MAX {
            return Err(ZreError::Malformed);
        }
        (0..count).map(|_| read(self)).collect()
    }
}

/// Writes fields in their order.
pub(super) struct FieldWriter(BytesMut);

impl FieldWriter {
    pub(super) fn new(signature: [u8; 2], id: u8, version: u8) -> Self {
        let mut out = BytesMut::new();
        out.put_slice(&signature);
        out.put_slice(&[id, version]);
        FieldWriter(out)
    }

    pub(super) fn u8(&mut self, number: u8) {
        self.0.put_u8(number);
    }

    pub(super) fn u16(&mut self, number: u16) {
        self.0.put_u16(number);
    }

    pub(super) fn u32(&mut self, number: u32) {
        self.0.put_u32(number);
    }

    /// Writes a string with a one-byte length prefix, truncated to 255 bytes.
    pub(super) fn short_string(&mut self, text: &str) {
        let text = &text.as_bytes()[..text.len().min(usize::from(u8::MAX))];
        self.0.put_u8(text.len() as u8);
        self.0.put_slice(text);
    }

    /// Writes a string with a four-byte length prefix.
    pub(super) fn long_string(&mut self, text: &str) {
        self.0.put_u32(text.len() as u32);
        self.0.put_slice(text.as_bytes());
    }

    pub(super) fn list<T>(&mut self, items: &[T], write: impl Fn(&mut Self, &T)) {
        self.0.put_u32(items.len() as u32);
        items.iter().for_each(|item| write(self, item));
    }

    pub(super) fn finish(self) -> Bytes {
        self.0.freeze()
    }
}
