// Compares a local file with a stored one. A browser has no MD5, so it compares the bytes.

import { urlOf } from './object.js';

/**
 * Returns whether a stored file has exactly this content. One that cannot be read does not.
 * @param {import('./object.js').Place} place
 * @param {File} file
 * @param {AbortSignal} signal
 */
export async function hasContent(place, file, signal) {
  const ended = new AbortController();
  try {
    const response = await fetch(urlOf(place), { cache: 'no-store', signal: ended.signal });
    const size = Number(response.headers.get('Content-Length') ?? file.size);
    const reader = response.ok && size === file.size ? response.body?.getReader() : undefined;
    for (let offset = 0; reader && !signal.aborted;) {
      const { value: stored } = await reader.read();
      if (!stored) return offset === file.size;
      const local = new Uint8Array(await file.slice(offset, offset + stored.length).arrayBuffer());
      if (local.length !== stored.length || local.some((byte, at) => byte !== stored[at])) return false;
      offset += stored.length;
    }
    return false;
  } catch {
    return false;
  } finally {
    ended.abort();
  }
}
