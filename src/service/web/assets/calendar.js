// The strip of a backup's last 30 days. A day that has a backup is a button, which opens it.

import { make } from './word.js';

/** @typedef {{day: string, time_ms: number, may_lack_files?: boolean}} Day A backup, by its id. */

const DAYS = 30;
/** @type {Record<string, number>} */
const STEPS = { ArrowLeft: -1, ArrowRight: 1 };

/** @param {number} ms */
const dateOf = (ms) => new Date(ms).toDateString();

/**
 * Returns the backup that stands for each day: the one that is shown, or else the last one that lacks no files, or else the last.
 * @param {Day[]} backups
 * @param {string} [chosen]
 */
function byDate(backups, chosen) {
  /** @param {Day} it */
  const rank = (it) => (it.day === chosen ? 2 : Number(!it.may_lack_files));
  return new Map(backups.toSorted((a, b) => rank(a) - rank(b) || a.time_ms - b.time_ms).map((it) => [dateOf(it.time_ms), it]));
}

/** @type {(backups: Day[], date: Date) => string | undefined} */
export const bestOn = (backups, date) => byDate(backups).get(date.toDateString())?.day;

/**
 * Returns each of the last days with its backup, oldest first.
 * @param {Day[]} backups
 * @param {string} [chosen] The backup that is shown.
 * @returns {{date: Date, id?: string, mayLackFiles?: boolean}[]}
 */
export function lastDays(backups, chosen) {
  const [best, now] = [byDate(backups, chosen), new Date()];
  return Array.from({ length: DAYS }, (_, at) => {
    const date = new Date(now.getFullYear(), now.getMonth(), now.getDate() - (DAYS - 1 - at));
    const backup = best.get(date.toDateString());
    return { date, id: backup?.day, mayLackFiles: backup?.may_lack_files };
  });
}

/**
 * The strip is one stop for Tab, and the arrow keys move within it.
 * @param {ReturnType<typeof lastDays>} days
 * @param {string} name The backup's name.
 * @param {(id: string, date: Date) => unknown} onChoose
 * @param {string} [chosen]
 */
export function strip(days, name, onChoose, chosen) {
  const stop = days.find((it) => chosen && it.id === chosen) ?? days.findLast((it) => it.id);
  const cells = days.map((it) => {
    const { date, id, mayLackFiles } = it;
    const title = date.toLocaleDateString('en-GB', { weekday: 'short', day: 'numeric', month: 'short' });
    if (!id) return make('span', { title: `No backup of ${title}`, 'aria-hidden': 'true' }, date.getDate());
    const cell = make('button', { type: 'button', title, class: mayLackFiles && 'doubtful', 'aria-label': `Open the backup of ${title}: ${name}${mayLackFiles ? ', which may lack files' : ''}`, 'aria-current': id === chosen && 'date', tabindex: it === stop ? 0 : -1 }, date.getDate());
    cell.onclick = () => onChoose(id, date);
    return cell;
  });
  const element = make('div', { class: 'days', role: 'group', 'aria-label': `The last ${DAYS} days of ${name}` }, ...cells);
  element.onkeydown = (/** @type {KeyboardEvent} */ { key, target }) => {
    const buttons = [...element.querySelectorAll('button')];
    if (STEPS[key]) buttons[buttons.indexOf(target) + STEPS[key]]?.focus();
  };
  return element;
}
