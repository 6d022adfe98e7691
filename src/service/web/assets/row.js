// One row of the Files view, which is a tile in the grid.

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
};

/**
 * @param {import('./listing.js').Row} row
 * @param {{isTile: boolean, mayChange: boolean, onSelect: (isSelected: boolean) => void, onView: () => void}} options
 * @returns {HTMLElement}
 */
export function rowOf(row, { isTile, mayChange, onSelect, onView }) {
  const { kind, place, name, size, timeMs } = row;
  const isFile = kind === 'file';
  const text = keyText(name, 100) || NO_NAME;
  /** @type {(label: string, action: (place: import('./object.js').Place) => unknown) => HTMLElement} */
  const act = (label, action) => button(label, () => action(place), 'plain', `${label} ${text}`);
  const isPast = earlier.isShown();
  const actions = [
    isTile && make('p', { class: 'quiet' }, text),
    (isFile || !isPast) && make('a', { href: isFile ? urlOf(place, true) : zipUrlOf(place, []), download: '', 'aria-label': `Download ${text}` }, 'Download'),
    isFile && owner.writes() && !isPast && act('Share link', change.share),
    isFile && retention.of(place.bucket) && act('History', earlier.showVersions),
    isPast && act('Restore', (it) => earlier.restore(it)),
    kind !== 'bucket' && mayChange && act('Rename', isFile ? change.renameFile : change.renameFolder),
    mayChange && act('Remove', isFile ? change.removeFile : change.removeFolder),
  ];
  const box = kind === 'bucket' || isPast ? null : make('input', { type: 'checkbox', 'aria-label': `Select ${text}` });
  box?.addEventListener('change', () => onSelect(box.checked));
  const title = tagOf(row) ? button('', onView, 'plain', `View ${text}`)
    : make(isFile ? 'span' : 'a', isFile ? {} : { href: `#/${routeOf(place)}`, 'aria-label': `Open ${text}` });
  title.append(draw('svg', { viewBox: '0 0 24 24', 'aria-hidden': 'true' }, draw('path', { d: ICONS[kind] })), (isTile && thumbnailOf(row)) || '', make('bdi', {}, text));
  return make('tr', { role: 'row', class: kind },
    make('th', { role: 'rowheader', scope: 'row', title: titleOf(place) },
      make('div', {}, box, title, row.tag ? make('small', { class: 'pill' }, row.tag) : null)),
    make('td', { role: 'cell', class: 'number' }, size === undefined ? null : bytes(size)),
    make('td', { role: 'cell' }, timeMs ? minute(timeMs) : null),
    make('td', { role: 'cell' }, row.tag === 'Removed' ? null : menu(`Actions for ${text}`, actions.filter(Boolean))));
}
