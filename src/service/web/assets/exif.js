// Finds the preview that cameras store at the start of a JPEG file. Source: Exif 2.32, §4.5 and §4.6.

/**
 * @typedef {object} Preview
 * @property {ArrayBuffer} jpeg
 * @property {number} orientation Exif's number, from 1 to 8.
 * @property {number} aspect The long side of the photo over its short side, or NaN if that is unknown.
 */

const [START_OF_IMAGE, APP1, EXIF, LITTLE_ENDIAN, SHORT] = [0xffd8, 0xffe1, 0x45786966, 0x4949, 3];
const TAG = { orientation: 0x112, offset: 0x201, length: 0x202, details: 0x8769, width: 0xa002, height: 0xa003 };

/**
 * @param {ArrayBuffer} head The first bytes of a file.
 * @returns {?Preview} Null if there is none, or if the header is damaged.
 */
export function previewOf(head) {
  const file = new DataView(head);
  try {
    if (file.getUint16(0) !== START_OF_IMAGE) return null;
    for (let at = 2; file.getUint8(at) === 0xff; at += 2 + file.getUint16(at + 2)) {
      if (file.getUint16(at) === APP1 && file.getUint32(at + 4) === EXIF) return readTiff(head.slice(at + 10));
    }
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
  }
  return null;
}

/** @param {ArrayBuffer} content */
function readTiff(content) {
  const tiff = new DataView(content);
  const isLittle = tiff.getUint16(0) === LITTLE_ENDIAN;
  /** @type {(start: number) => Record<number | 'next', number>} */
  const directory = (start) => {
    const end = start + 2 + 12 * tiff.getUint16(start, isLittle);
    /** @type {Record<number | 'next', number>} */
    const fields = { next: tiff.getUint32(end, isLittle) };
    for (let at = start + 2; at < end; at += 12) {
      const isShort = tiff.getUint16(at + 2, isLittle) === SHORT;
      fields[tiff.getUint16(at, isLittle)] = tiff[isShort ? 'getUint16' : 'getUint32'](at + 8, isLittle);
    }
    return fields;
  };
  const photo = directory(tiff.getUint32(4, isLittle));
  if (!photo.next) return null;
  const { [TAG.offset]: offset, [TAG.length]: length } = directory(photo.next);
  const { [TAG.width]: width, [TAG.height]: height } = photo[TAG.details] ? directory(photo[TAG.details]) : photo;
  if (!(offset + length <= content.byteLength)) return null;
  return { jpeg: content.slice(offset, offset + length), orientation: photo[TAG.orientation] ?? 1, aspect: Math.max(width / height, height / width) };
}
