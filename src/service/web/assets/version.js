// The days of a backup as people read them, and the versions of one file over those days.

import { Failure } from './wire.js';
import { bytes, keyText, make, many, minute } from './word.js';
import { reveal } from './dialog.js';
import * as snapshot from './snapshot.js';

/** @typedef {import('./snapshot.js').Day} Day */

/** @param {Day} [day] */
export const dateOf = (day) => (day ? new Date(day.time_ms).toLocaleDateString('en-GB', { weekday: 'short', day: 'numeric', month: 'short', year: 'numeric' }).replace(',', '') : 'another day');

/**
 * Returns the label of each day. It names a computer or a folder only if the days differ in that.
 * @param {Day[]} days
 */
export function labelsOf(days) {
  const details = /** @type {const} */ (['host', 'folder']).filter((name) => days.some((it) => it[name] !== days[0][name]));
  return days.map((day) => [`${dateOf(day)}, ${new Date(day.time_ms).toTimeString().slice(0, 5)}`, ...details.map((name) => keyText(day[name], 24)),
    ...day.may_lack_files ? ['may lack files'] : []].join(' · '));
}

/**
 * @param {string} backup
 * @param {Day[]} days
 * @param {string} path
 */
export async function showVersions(backup, days, path) {
  const content = make('div', { role: 'status' }, 'Looking through all days …');
  reveal(`Versions of ${keyText(path.slice(path.lastIndexOf('/') + 1), 60)}`, [content]);
  /** @type {(version: {day: string, first_day: string, path: string, size: number, time_ms: number}) => HTMLElement} */
  const itemOf = ({ day, first_day: firstDay, path: own, size, time_ms: timeMs }) => {
    const span = [...new Set([firstDay, day].map((id) => dateOf(days.find((it) => it.day === id))))].join(' to ');
    return make('li', {}, make('div', {}, make('b', {}, span), make('p', { class: 'quiet' }, `${bytes(size)}${timeMs ? ` · changed ${minute(timeMs)}` : ''}${own === path ? '' : ` · ${keyText(own, 60)}`}`)),
      make('a', { href: snapshot.urlOf('file', backup, { day, path: own, download: '' }), download: '', 'aria-label': `Download the version of ${span}` }, 'Download'));
  };
  try {
    const [versions, { unreadable }] = await snapshot.list(snapshot.urlOf('versions', backup, { path }));
    content.replaceChildren(make('ul', { class: 'list', id: 'versions' }, ...versions.map(itemOf)),
      unreadable ? make('p', { class: 'fault' }, `${many(unreadable, 'day')} could not be read, so there may be more versions.`) : '');
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    content.replaceChildren(make('p', { class: 'fault' }, error.message));
  }
}
