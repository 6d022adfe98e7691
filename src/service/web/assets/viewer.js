// Shows photos, videos, sound and text. A file is only ever the source of a media element or the
// text of a `pre`, so no stored HTML or SVG can run.

import { failureOf } from './wire.js';
import { bytes, count, keyText, make, minute, say } from './word.js';
import { byId, report } from './dom.js';
import { urlOf } from './object.js';

/** @typedef {import('./listing.js').Row} Row */

const TEXT_BYTES_MAX = 256000;
const TAGS = Object.entries({
  img: /\.(jpe?g|png|gif|webp|avif|bmp|svg|heic)$/i,
  video: /\.(mp4|m4v|mov|webm|mkv|ogv)$/i,
  audio: /\.(mp3|m4a|aac|flac|ogg|opus|wav)$/i,
  pre: /\.(txt|md|log|csv|tsv|jsonl?|xml|ya?ml|toml|ini|conf|html?|css|js|py|sh|srt)$/i,
});
const UNREADABLE = 'This browser cannot show this file. Download it instead.';
const dialog = /** @type {HTMLDialogElement} */ (byId('viewer'));
addEventListener('hashchange', () => dialog.close());
// The viewer is one step for Back, which closes it and stays in the folder.
addEventListener('popstate', () => dialog.close());

/**
 * Returns the element that shows a row, if there is one.
 * @param {Row} row
 */
export const tagOf = ({ kind, name }) => (kind === 'file' ? TAGS.find(([, pattern]) => pattern.test(name))?.[0] : undefined);

/**
 * @param {Row[]} rows The listing, whose order *Next* follows.
 * @param {Row} row
 */
export function view(rows, { place }) {
  const files = rows.filter(tagOf);
  let at = files.findIndex((it) => it.place.key === place.key);
  /** @param {number} by */
  const step = (by) => {
    at = (at + by + files.length) % files.length;
    say(byId('viewer-place'), `${count(at + 1)} of ${count(files.length)} · ${bytes(files[at].size)} · ${minute(files[at].timeMs ?? 0)}`);
    show(files[at]);
  };
  byId('viewer-back').onclick = () => step(-1);
  byId('viewer-on').onclick = () => step(1);
  byId('viewer-close').onclick = () => dialog.close();
  dialog.onkeydown = ({ key, target }) => {
    const by = { ArrowLeft: -1, ArrowRight: 1 }[key];
    if (by && !(target instanceof HTMLMediaElement)) step(by);
  };
  dialog.onclose = () => {
    if (dialog.open) return;
    clear();
    if (history.state?.isViewer) history.back();
  };
  step(0);
  if (!history.state?.isViewer) history.pushState({ isViewer: true }, '');
  dialog.showModal();
}

/** A player that is only removed keeps its connection. */
function clear() {
  const shown = byId('viewer-content').firstElementChild;
  shown?.remove();
  shown?.removeAttribute('src');
  if (shown instanceof HTMLMediaElement) shown.load();
}

/** @param {Row} row */
function show(row) {
  const [tag, src, title, size] = [tagOf(row), urlOf(row.place), keyText(row.name, 100), row.size ?? 0];
  const element = make(tag, tag === 'pre' ? { class: 'mono result' } : tag === 'img' ? { src, alt: title } : { src, controls: true });
  element.onerror = () => element.isConnected && explain(src).then((text) => element.isConnected && report('viewer-fault', text));
  clear();
  byId('viewer-content').append(element);
  say(byId('viewer-title'), title);
  byId('viewer-download').setAttribute('href', urlOf(row.place, true));
  report('viewer-fault', tag === 'pre' && size > TEXT_BYTES_MAX ? `Only the first ${bytes(TEXT_BYTES_MAX)} are shown.` : '');
  if (tag === 'pre' && size > 0) textOf(src).then((text) => say(element, text), element.onerror);
}

/**
 * Returns why a file is not shown: the board's reason, if it cannot deliver it.
 * @param {string} url
 */
async function explain(url) {
  const response = await fetch(url, { headers: { Range: 'bytes=0-0' } }).catch(() => null);
  const error = response?.ok ? null : (await response?.json().catch(() => null))?.error;
  return error ? failureOf(error).message : UNREADABLE;
}

/** @param {string} url */
async function textOf(url) {
  const response = await fetch(url, { headers: { Range: `bytes=0-${TEXT_BYTES_MAX - 1}` } });
  if (!response.ok) throw new Error(UNREADABLE);
  const content = new Uint8Array(await response.arrayBuffer());
  const marked = { '255,254': 'utf-16le', '254,255': 'utf-16be' }[content.slice(0, 2).join()];
  try {
    return new TextDecoder(marked, { fatal: true }).decode(content, { stream: content.length === TEXT_BYTES_MAX });
  } catch {
    return new TextDecoder('windows-1252').decode(content);
  }
}
