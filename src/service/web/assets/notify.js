// Settings → Notify me: the targets of notifications, and the buckets that expect writes.

import { Failure, call, poll } from './wire.js';
import { duration, make, minute, say } from './word.js';
import { button, byId, render, report } from './dom.js';
import { ask, edit } from './dialog.js';
import { keep } from './revocation.js';
import * as owner from './owner.js';
import * as router from './router.js';

/**
 * @typedef {{name: string, service: string, host: string, after_s: number, delivered_ms: ?number, error: ?string, exposed: boolean}} Target
 * @typedef {{bucket: string, every_s: number, stale: boolean}} Expectation
 */

const REFRESH_MS = 5000;
const DAY_S = 86400;
const SERVICES = [['', 'Recognise it from the URL'], ['ntfy', 'ntfy'], ['gotify', 'Gotify'], ['home-assistant', 'Home Assistant'],
  ['discord', 'Discord'], ['slack', 'Slack'], ['telegram', 'Telegram'], ['webhook', 'JSON webhook'], ['heartbeat', 'Heartbeat']];
/** @type {?{targets: Target[], buckets: Expectation[]}} Known only to the owner. */
let state = null;
let onChange = () => {};

/** @param {() => void} showAll */
export function start(showAll) {
  onChange = showAll;
  byId('notify-new').onclick = () => add();
  setInterval(() => (router.isShown('settings') || router.isShown('overview')) && load(), REFRESH_MS);
}

export const targets = () => state?.targets;

/** @param {string} bucket */
export const expectationOf = (bucket) => state?.buckets.find((it) => it.bucket === bucket);

export const expectsWrites = () => Boolean(state?.buckets.length);

export async function load() {
  state = owner.rules() && owner.current().access === 'keyed' ? await poll('get_notifications') ?? state : null;
  byId('notify-new').hidden = !state;
  report('notify-empty', !state ? 'The owner can set this up after logging in.'
    : state.targets.length ? '' : 'Nobody is told yet when a board or a disk fails, the ring is full or a backup stops.');
  render(byId('notify-rows'), targets() ?? null, () => (targets() ?? []).map(rowOf));
  onChange();
}

/** @param {Target} target */
function rowOf({ name, service, host, after_s: afterS, delivered_ms: deliveredMs, error, exposed }) {
  const details = [SERVICES.find(([it]) => it === service)?.[1], host, `after ${duration(afterS * 1000)}`, deliveredMs && `last sent ${minute(deliveredMs)}`];
  const remove = () => ask(`Remove ${name}?`, ['Nothing more is sent to it.'], 'Remove',
    () => call('remove_notification', { name }).then(() => showResult('', '')).then(load));
  return make('li', {},
    make('div', {}, make('b', {}, name), make('p', { class: 'quiet' }, details.filter(Boolean).join(' · ')),
      error && make('p', { class: 'fault', role: 'alert' }, `The last attempt failed: ${error}.`),
      exposed ? make('p', { class: 'fault' }, 'This URL is older than a revocation. Add a new one, and remove this.') : null),
    exposed ? button('Keep…', () => keep([[`target/${name}`, name]], load), 'plain', `Keep ${name}`) : null,
    button('Send a test', () => test(name), null, `Send a test to ${name}`), button('Remove…', remove, 'plain', `Remove ${name}`));
}

/**
 * @param {string} done
 * @param {string} fault
 */
function showResult(done, fault) {
  say(byId('notify-done'), done);
  report('notify-fault', fault);
}

/** @param {string} name */
async function test(name) {
  showResult('Sending a test …', '');
  try {
    showResult(`A test was sent to ${name}. ${(await call('test_notification', { name })).next}`, '');
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    showResult('', `The test of ${name} failed. ${error.message}`);
  }
  await load();
  // The row shows the failure of a delivery.
  if (targets()?.some((it) => it.name === name && it.error)) showResult('', '');
}

/** @param {() => unknown} [onTested] Keeps the form open until the test has passed, and the page in its view. */
export function add(onTested) {
  const topic = [...crypto.getRandomValues(new Uint32Array(3))].map((it) => it.toString(36)).join('');
  edit({
    title: 'Notify me',
    word: 'Send a test',
    fields: [{ name: 'url', label: 'URL', hint: `For a phone, install the free app ntfy, and subscribe to a name that nobody can guess, such as \`ntfy.sh/roundel-${topic}\`.` },
      { name: 'service', label: 'Service', options: SERVICES, isOptional: true,
        hint: 'A service such as healthchecks.io also tells you when all boards have lost power.' },
      { name: 'name', label: 'Name (optional)', spelling: 'name', isOptional: true, hint: 'Who gets the messages, such as `anna-phone`.' }],
    async submit({ url, service, name: wanted }) {
      const before = (await call('get_notifications', {})).targets.map((/** @type {Target} */ it) => it.name);
      if (before.includes(wanted)) throw new Failure(`The name ${wanted} is taken. Choose another one.`);
      const { name } = await call('add_notification', { url: url.trim(), service: service || undefined, name: wanted || undefined });
      if (!onTested) {
        test(name);
        return;
      }
      try {
        report('setup-done', `A test was sent. ${(await call('test_notification', { name })).next}`);
      } catch (error) {
        if (!before.includes(name)) await call('remove_notification', { name });
        throw error;
      }
      await onTested();
    },
  });
}

/**
 * Returns the form field for the days within which a bucket must be written.
 * @param {number | ''} value
 * @returns {import('./dialog.js').Field}
 */
export const daysField = (value) => ({ name: 'days', label: 'Warn me after this many days without a write', type: 'number', value,
  isOptional: true, hint: 'Leave this empty for no warning.' });

/** @param {string} days The value of `daysField`. */
export function checkDays(days) {
  if (Number(days) < 0 || Number(days) > 400) throw new Failure('Give a number of days up to 400.');
}

/**
 * @param {string} bucket
 * @param {string} days The value of `daysField`.
 */
export async function expect(bucket, days) {
  checkDays(days);
  await call('expect_writes', { bucket, every_s: Math.ceil(Number(days) * DAY_S) });
  await load();
}

/**
 * @param {string} bucket
 * @param {() => unknown} [onSaved]
 */
export function askForDays(bucket, onSaved) {
  const days = (expectationOf(bucket)?.every_s ?? 3 * DAY_S) / DAY_S;
  edit({ title: `Watch ${bucket}`, fields: [daysField(days)], submit: (values) => expect(bucket, values.days).then(onSaved) });
}
