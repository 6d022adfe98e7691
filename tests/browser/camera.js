// Runs in the page: paints landscapes, and stores them as a camera would, with Exif and a preview.
/* global OffscreenCanvas */

/** The inverse of each Exif orientation: the quarter turns to the right, after an optional mirror. */
const SENSOR = [[0, 1], [0, -1], [2, 1], [2, -1], [3, -1], [3, 1], [1, -1], [1, 1]];

/** Upright, the sun is in the upper left of the central square. */
async function landscape(seed, orientation, width) {
  const canvas = new OffscreenCanvas(width, width * 0.75);
  const [pen, [turns, mirror]] = [canvas.getContext('2d'), SENSOR[orientation - 1]];
  pen.translate(width / 2, width * 0.375);
  pen.rotate(turns * Math.PI / 2);
  pen.scale(mirror * width / 160, width / 160);
  const sky = pen.createLinearGradient(0, -80, 0, 20);
  sky.addColorStop(0, `hsl(${200 + seed * 17 % 60} 65% 45%)`);
  sky.addColorStop(1, `hsl(${seed % 3 ? seed * 11 % 50 : 195} 80% 75%)`);
  pen.fillStyle = sky;
  pen.fillRect(-80, -80, 160, 160);
  pen.fillStyle = '#fff';
  pen.arc(-20, -30, 7, 0, 7);
  pen.fill();
  for (let ridge = 0; ridge < 4; ridge += 1) {
    pen.beginPath();
    for (let x = -80; x <= 80; x += 1) {
      pen.lineTo(x, [1, 2.3, 5.1, 11].reduce((y, it) => y + Math.sin(x * it / 22 + seed * it + ridge * 2) * 8 / it, ridge * 15));
    }
    pen.lineTo(80, 80);
    pen.lineTo(-80, 80);
    pen.fillStyle = `hsl(${220 - ridge * (10 + seed * 13 % 40)} 30% ${50 - ridge * 10}%)`;
    pen.fill();
  }
  return canvas.convertToBlob({ type: 'image/jpeg', quality: 0.85 });
}

function exif(orientation, preview, isLittle) {
  const field = (size, value) => Array.from({ length: size }, (_, at) => value >> 8 * (isLittle ? at : size - 1 - at) & 255);
  const entry = (tag, size, value) => [field(2, tag), field(2, size / 2 + 2), field(4, 1), field(size, value), field(4 - size, 0)];
  const tiff = [field(2, isLittle ? 0x4949 : 0x4d4d), field(2, 42), field(4, 8),
    field(2, 1), entry(0x112, 2, orientation), field(4, preview.size ? 26 : 0),
    field(2, 2), entry(0x201, 4, 56), entry(0x202, 4, preview.size), field(4, 0)].flat(2);
  const length = 8 + tiff.length + preview.size;
  return [Uint8Array.of(255, 0xd8, 255, 0xe1, length >> 8, length), 'Exif\0\0', Uint8Array.from(tiff), preview];
}

/** Stores a photo of `bytes` bytes. `damage` may change its parts. */
globalThis.storePhoto = async (key, seed, bytes, { hasPreview = true, damage = (parts) => parts } = {}) => {
  const orientation = seed % 8 + 1;
  const preview = hasPreview ? await landscape(seed, orientation, 160) : new Blob();
  const parts = [...exif(orientation, preview, seed % 3), (await landscape(seed, orientation, 800)).slice(2), new Uint8Array(bytes)];
  const headers = { 'x-amz-meta-mtime': 1562932800 + seed * 4000 };
  await fetch(`/files/photos/${key}`, { method: 'PUT', headers, body: new Blob(damage(parts)).slice(0, bytes) });
};
