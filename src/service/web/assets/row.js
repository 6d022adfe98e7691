// One row of the Files view or of an open backup, which is a tile in the grid.

import { bytes, draw, keyText, make, minute } from './word.js';
import { button } from './dom.js';
import { menu } from './menu.js';
import { routeOf, titleOf, urlOf, zipUrlOf } from './object.js';
import { thumbnailOf } from './thumbnail.js';
import { tagOf } from './viewer.js';
import * as change from './change.js';
import * as earlier from './earlier.js';
import * as owner from './owner.js';
import * as retention from './retention.js';

export const NO_NAME = '(no name)';
const ICONS = {
  bucket: 'M4 6c0-4 16-4 16 0s-16 4-16 0l2 13c0 3 12 3 12 0l2-13',
  folder: 'M3 5h7l2 3h9v11H3z',
  file: 'M6 3h8l5 5v13H6zM14 3v5h5',
  link: 'M6 3h8l5 5v13H6zM10 17l5-5M11 12h4v4',
};

/**
 * @param {import('./listing.js').Row} row
 * @param {{isTile: boolean, mayChange: boolean, onSelect: (isSelected: boolean) => void, onView: () => void}} options
 * @returns {HTMLElement}
 */
export function rowOf(row, { isTile, mayChange, onSelect, onView }) {
  const { kind, place, name } = row;
  const isFile = kind === 'file';
  const text = keyText(name, 100) || NO_NAME;
  /** @type {(label: string, action: (place: import('./object.js').Place) => unknown) => HTMLElement} */
  const act = (label, action) => button(label, () => action(place), 'plain', `${label} ${text}`);
  const isPast = earlier.isShown();
  const actions = [
    (isFile || !isPast) && make('a', { href: isFile ? urlOf(place, true) : zipUrlOf(place, []), download: '', 'aria-label': `Download ${text}` }, 'Download'),
    isFile && owner.storesFiles() && !isPast && act('Share link', change.share),
    isFile && retention.of(place.bucket) && act('Versions', earlier.showVersions),
    isPast && act('Restore', (it) => earlier.restore(it)),
    kind !== 'bucket' && mayChange && act('Rename', () => change.rename(row)),
    kind !== 'bucket' && mayChange && act('Move', () => change.moveAll([row])),
    mayChange && act('Remove', () => change.remove([row])),
  ];
  const box = kind === 'bucket' || isPast ? null : make('input', { type: 'checkbox', 'aria-label': `Select ${text}` });
  box?.addEventListener('change', () => onSelect(box.checked));
  return tableRow(row, { isTile, box, onView, route: routeOf(place), actions: row.tag === 'Removed' ? [act('Restore', earlier.restore)] : actions });
}

/**
 * @param {import('./listing.js').Row} row
 * @param {object} parts
 * @param {boolean} parts.isTile
 * @param {unknown[]} parts.actions The items of its menu. Those that are no element are left out.
 * @param {string} parts.route Where a folder leads.
 * @param {() => void} parts.onView
 * @param {?HTMLElement} [parts.box]
 * @param {(string | false)[]} [parts.notes] Lines below the name.
 * @returns {HTMLElement}
 */
export function tableRow(row, { isTile, actions, route, onView, box, notes = [] }) {
  const { kind, place, name, size, timeMs } = row;
  const [text, items] = [keyText(name, 100) || NO_NAME, actions.filter((it) => it instanceof HTMLElement)];
  const title = tagOf(row) ? button('', onView, 'plain', `View ${text}`)
    : ['file', 'link'].includes(kind) ? make('span') : make('a', { href: `#/${route}`, 'aria-label': `Open ${text}` });
  title.append(draw('svg', { viewBox: '0 0 24 24', 'aria-hidden': 'true' }, draw('path', { d: ICONS[kind] })), (isTile && thumbnailOf(row)) || '', make('bdi', {}, text));
  return make('tr', { role: 'row', class: kind === 'link' ? 'file' : kind },
    make('th', { role: 'rowheader', scope: 'row', title: titleOf(place) },
      make('div', {}, box, title, row.tag ? make('small', { class: 'pill' }, row.tag) : null),
      ...notes.map((it) => (it && !isTile ? make('p', { class: 'quiet' }, it) : null))),
    make('td', { role: 'cell', class: 'number' }, size === undefined ? null : bytes(size)),
    make('td', { role: 'cell' }, timeMs ? minute(timeMs) : null),
    make('td', { role: 'cell' }, items.length ? menu(`Actions for ${text}`, [...isTile ? [make('p', { class: 'quiet' }, text)] : [], ...items]) : null));
}
