// The strip of a backup's last 30 days. A day that has a backup is a button, which opens it.

import { make } from './word.js';

/** @typedef {{day: string, time_ms: number}} Day A backup, by its id. */

const DAYS = 30;
/** @type {Record<string, number>} */
const STEPS = { ArrowLeft: -1, ArrowRight: 1 };

/** @param {number} ms */
const dateOf = (ms) => new Date(ms).toDateString();

/**
 * Returns each of the last days with its last backup, oldest first.
 * @param {Day[]} backups
 * @param {string} [chosen] The backup that is shown, which stands for its day.
 * @returns {{date: Date, id?: string}[]}
 */
export function lastDays(backups, chosen) {
  const ranked = backups.toSorted((a, b) => Number(a.day === chosen) - Number(b.day === chosen) || a.time_ms - b.time_ms);
  const [ids, now] = [new Map(ranked.map((it) => [dateOf(it.time_ms), it.day])), new Date()];
  return Array.from({ length: DAYS }, (_, at) => {
    const date = new Date(now.getFullYear(), now.getMonth(), now.getDate() - (DAYS - 1 - at));
    return { date, id: ids.get(date.toDateString()) };
  });
}

/**
 * The strip is one stop for Tab, and the arrow keys move within it.
 * @param {ReturnType<typeof lastDays>} days
 * @param {string} name The backup's name.
 * @param {(id: string) => unknown} onChoose
 * @param {string} [chosen]
 */
export function strip(days, name, onChoose, chosen) {
  const stop = days.find((it) => chosen && it.id === chosen) ?? days.findLast((it) => it.id);
  const cells = days.map((it) => {
    const { date, id } = it;
    const title = date.toLocaleDateString('en-GB', { weekday: 'short', day: 'numeric', month: 'short' });
    if (!id) return make('span', { title: `No backup of ${title}`, 'aria-hidden': 'true' }, date.getDate());
    const cell = make('button', { type: 'button', title, 'aria-label': `Open ${name} as it was on ${title}`, 'aria-current': id === chosen && 'date', tabindex: it === stop ? 0 : -1 }, date.getDate());
    cell.onclick = () => onChoose(id);
    return cell;
  });
  const element = make('div', { class: 'days', role: 'group', 'aria-label': `The last ${DAYS} days of ${name}` }, ...cells);
  element.onkeydown = (/** @type {KeyboardEvent} */ { key, target }) => {
    const buttons = [...element.querySelectorAll('button')];
    if (STEPS[key]) buttons[buttons.indexOf(target) + STEPS[key]]?.focus();
  };
  return element;
}
