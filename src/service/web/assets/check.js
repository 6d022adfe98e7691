// The scrub of every board and the damaged files, as `roundel check` shows them.

import { call, poll } from './wire.js';
import { icon, make, many, moment, named } from './word.js';
import { button, byId, render } from './dom.js';
import { ask } from './dialog.js';
import * as owner from './owner.js';

/**
 * @typedef {object} BoardData
 * @property {string} name
 * @property {string} state
 * @property {string} [reason]
 * @property {boolean} [busy]
 * @property {?number} [percent]
 * @property {?number} [verified_ms]
 * @property {number} [damage_found]
 * @property {number} [set_aside]
 * @property {?string} [kept]
 * @property {string[]} [problems]
 */

const REFRESH_MS = 5000;
const BOARDS_SHOWN_MAX = 8;
const FILES_SHOWN_MAX = 50;
/** @type {Record<string, [string, string]>} */
const MARKS = { verified: ['circle', 'good'], damaged: ['cross', 'bad'], failed: ['cross', 'bad'] };

/** @type {BoardData[]} */
let boards = [];
/** @type {{name: string}[]} */
let files = [];
/** @type {{name: string}[]} */
let offline = [];
/** The problems for which `files` was fetched. That call is audited, so it is not repeated. */
let listedFor = '';

export function start() {
  setInterval(load, REFRESH_MS);
  addEventListener('hashchange', () => setTimeout(load));
  load();
}

/** Returns what the boards know of their data. A probe would keep their disks awake while the page is open. */
export const dataState = () => poll('get_data_state', undefined, { cached: true });

async function load() {
  if (document.hidden || byId('check').offsetParent === null) return;
  boards = (await dataState())?.boards ?? boards;
  const damaged = boards.filter((it) => ['damaged', 'incomplete'].includes(it.state) && owner.rules());
  const problems = damaged.flatMap((it) => it.problems).join();
  if (problems !== listedFor) {
    const answer = problems ? await poll('check_data') : {};
    if (answer) [files, offline, listedFor] = [answer.files ?? [], answer.offline_files ?? [], problems];
  }
  render(byId('check-state'), [boards, files, offline, owner.rules()], build);
}

/**
 * @param {string} id
 * @param {string} title
 * @param {{name: string}[]} all
 * @returns {HTMLElement[]}
 */
function list(id, title, all) {
  const names = all.slice(0, FILES_SHOWN_MAX).map((it) => it.name);
  if (all.length > FILES_SHOWN_MAX) names.push(`and ${all.length - FILES_SHOWN_MAX} more`);
  return all.length ? [make('p', {}, title), make('ul', { id }, ...names.map((name) => make('li', {}, name)))] : [];
}

/** @param {BoardData} board */
function describe(board) {
  const verified = board.verified_ms ? `last checked ${moment(board.verified_ms)}` : 'not checked completely yet';
  return [
    board.reason ?? (board.state === 'failed' ? 'its disk has failed' : verified),
    typeof board.percent === 'number' && `checking, ${board.percent} % done`,
    board.damage_found && `damage found ${many(board.damage_found, 'time')}`,
    board.set_aside && `${many(board.set_aside, 'record')} set aside`,
  ].filter(Boolean).join('; ');
}

/**
 * @param {string} label
 * @param {string} action
 * @param {string} effect
 */
const control = (label, action, effect) => button(`${label}…`,
  () => ask(`${label}?`, [effect], label, () => call('check_data', { action }).then(load)));

function build() {
  const worstFirst = [...boards].sort((a, b) => Number(a.state === 'verified') - Number(b.state === 'verified'));
  const parts = worstFirst.slice(0, BOARDS_SHOWN_MAX).map((board) => {
    const [shape, tone] = MARKS[board.state] ?? ['diamond', 'warn'];
    return make('div', { class: 'fact' }, icon(shape, tone), make('p', {}, make('b', {}, named(board.name)), `: ${describe(board)}`));
  });
  parts.push(...boards.flatMap((it) => it.kept ? [make('p', { class: 'quiet' }, `${it.kept.split('. `')[0]}.`)] : []),
    ...list('check-files', 'These files are damaged on every board. If you have the originals, remove and upload them again:', files),
    ...list('check-offline', 'These files are only on a board that is offline:', offline));
  if (!owner.rules()) return parts;
  const controls = [control('Check now', 'scrub', 'Every board reads all its data, and repairs what is damaged. The ring is slower meanwhile.')];
  const keeping = boards.filter((it) => it.set_aside || it.damage_found);
  if (keeping.length) {
    const kept = keeping.map((it) => `${named(it.name)} deletes ${many(it.set_aside ?? 0, 'record')} set aside`
      + (it.damage_found ? ', its damaged databases, and content that has lost its name.' : '.'));
    controls.push(control('Delete recovery data', 'accept', `${kept.join(' ')} All reports of losses end. This cannot be undone.`));
  }
  return [...parts, make('div', { class: 'buttons' }, ...controls)];
}
