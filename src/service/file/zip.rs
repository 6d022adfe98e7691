//! The records of a ZIP archive that is written in one pass, without compression.
//!
//! Source: PKWARE's APPNOTE 6.3 §4.3 (records), §4.5.3 (ZIP64); Info-ZIP's extended timestamp.

use bytes::BufMut;

use roundel_base::time::WallTime;

/// A field of 32 bits has this value if the real one is in a ZIP64 record.
const OVERFLOW: u64 = u32::MAX as u64;
/// The checksum follows the content, and the name is UTF-8.
const FLAGS: u16 = 1 << 3 | 1 << 11;
/// Version 4.5, on Unix.
const MADE_BY: u16 = 3 << 8 | 45;
/// The years 1980 to 2037. The extended timestamp also holds those from 1970.
const DOS_SECONDS: (u64, u64) = (315_532_800, 2_145_916_799);

/// A file in an archive.
#[derive(Debug, Default)]
pub struct Member {
    /// Its path. That of a folder ends with a slash.
    pub name: String,
    /// The length of its content.
    pub size: u64,
    /// Its last change, in milliseconds since 1970.
    pub time_ms: u64,
    /// The same on the reader's clock, for programs that know no time zones. UTC by default.
    pub local_ms: Option<u64>,
    /// Its type and permissions on Unix, unless it is a plain file or folder.
    pub mode: Option<u16>,
    /// The position of its header.
    pub offset: u64,
    /// The CRC-32 of its content.
    pub crc: u32,
}

impl Member {
    /// Returns the record before the content.
    pub fn header(&self) -> Vec<u8> {
        let mut out = b"PK\x03\x04".to_vec();
        let extra = self.put_fields(&mut out, &[self.size; 2]);
        [&out, self.name.as_bytes(), &extra].concat()
    }

    /// Returns the record after the content.
    pub fn descriptor(&self) -> Vec<u8> {
        let size = &self.size.to_le_bytes()[..if self.size < OVERFLOW { 4 } else { 8 }];
        [b"PK\x07\x08", &self.crc.to_le_bytes(), size, size].concat()
    }

    /// Returns its record in the directory.
    pub fn directory_entry(&self) -> Vec<u8> {
        let mut out = b"PK\x01\x02".to_vec();
        out.put_u16_le(MADE_BY);
        let extra = self.put_fields(&mut out, &[self.size, self.size, self.offset]);
        out.put_bytes(0, 6);
        let mode = if self.name.ends_with('/') {
            0o40_755
        } else {
            0o100_644
        };
        out.put_u32_le(u32::from(self.mode.unwrap_or(mode)) << 16);
        out.put_u32_le(self.offset.min(OVERFLOW) as u32);
        [&out, self.name.as_bytes(), &extra].concat()
    }

    /// Writes the fields that both headers share, and returns the extra field for `numbers`.
    fn put_fields(&self, out: &mut Vec<u8>, numbers: &[u64]) -> Vec<u8> {
        let local_s = self.local_ms.unwrap_or(self.time_ms) / 1_000;
        let local_s = local_s.clamp(DOS_SECONDS.0, DOS_SECONDS.1);
        let mut extra = b"UT\x05\x00\x01".to_vec();
        extra.put_u32_le((self.time_ms / 1_000).min(i32::MAX as u64) as u32);
        let large = Vec::from_iter(numbers.iter().filter(|it| **it >= OVERFLOW));
        if !large.is_empty() {
            extra.extend([1, 0, 8 * large.len() as u8, 0]);
            extra.extend(large.iter().flat_map(|it| it.to_le_bytes()));
        }
        let version = if large.is_empty() { 20 } else { 45 };
        out.extend([version, FLAGS, 0].map(u16::to_le_bytes).concat());
        let size = self.size.min(OVERFLOW) as u32;
        out.extend(
            [dos_time(local_s), self.crc, size, size]
                .map(u32::to_le_bytes)
                .concat(),
        );
        out.put_u16_le(self.name.len() as u16);
        out.put_u16_le(extra.len() as u16);
        extra
    }
}

/// Returns the records after a directory of `count` entries that spans `start..end`.
pub fn trailer(count: u64, start: u64, end: u64) -> Vec<u8> {
    let mut out = Vec::new();
    if count >= 0xffff || end >= OVERFLOW {
        out.extend(b"PK\x06\x06");
        out.put_u64_le(44);
        out.extend([MADE_BY, 45].map(u16::to_le_bytes).concat());
        out.extend(
            [0, count, count, end - start, start]
                .map(u64::to_le_bytes)
                .concat(),
        );
        out.extend(b"PK\x06\x07\0\0\0\0");
        out.put_u64_le(end);
        out.put_u32_le(1);
    }
    out.extend(b"PK\x05\x06\0\0\0\0");
    out.extend((count.min(0xffff) as u16).to_le_bytes().repeat(2));
    out.put_u32_le((end - start).min(OVERFLOW) as u32);
    out.put_u32_le(start.min(OVERFLOW) as u32);
    out.put_u16_le(0);
    out
}

/// Returns a name that stays inside the folder into which the archive is unpacked.
pub fn safe_name(key: &str, size: u64) -> String {
    let folder = key.strip_suffix('/').filter(|_| size == 0);
    let segments = folder
        .unwrap_or(key)
        .split('/')
        .map(|segment| match segment {
            "" | "." | ".." => format!("%{}", segment.replace('.', "2E")),
            _ => segment
                .replace('\\', "%5C")
                .replace(':', "%3A")
                .replace('\0', "%00"),
        });
    Vec::from_iter(segments.chain(folder.map(|_| String::new()))).join("/")
}

fn dos_time(seconds: u64) -> u32 {
    let text = WallTime(seconds * 1_000).to_string();
    let mut parts = text
        .split(['-', ' ', ':'])
        .map(|it| it.parse().unwrap_or(0));
    let [year, month, day, hour, minute, second]: [u32; 6] =
        [(); 6].map(|()| parts.next().unwrap_or(0));
    (year - 1980) << 25 | month << 21 | day << 16 | hour << 11 | minute << 5 | second >> 1
}
