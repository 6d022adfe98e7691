// The ring's time zone, in Settings.

import { Failure, call, poll } from './wire.js';
import { say } from './word.js';
import { button, byId, render } from './dom.js';
import { edit } from './dialog.js';
import * as owner from './owner.js';

export const BROWSER_ZONE = Intl.DateTimeFormat().resolvedOptions().timeZone;

/**
 * Returns a zone as it was typed. A board would read `UTC+1` as POSIX does, which is an hour behind UTC.
 * @param {string} text
 */
export function checked(text) {
  if (/^[a-z]*\s*[+-][\d:]+$/i.test(text.trim())) throw new Failure(`Give the zone by its name, such as ${BROWSER_ZONE === 'UTC' ? 'Europe/Berlin' : BROWSER_ZONE}.`);
  return text.trim();
}

/**
 * Asks for the time zone, and proposes the browser's.
 * @param {() => unknown} onChange
 */
export function choose(onChange) {
  edit({
    title: 'Set the time zone',
    fields: [{ name: 'zone', label: 'Time zone', value: BROWSER_ZONE, hint: 'Messages and new timers use it.' }],
    submit: ({ zone }) => call('set_program', { zone: checked(zone) }).then(onChange),
  });
}

export async function load() {
  const program = owner.rules() ? await poll('get_program') : null;
  say(byId('zone-state'), !program ? 'Log in as the owner to see it.'
    : program.zone ? `Scripts and new timers use ${program.zone}.` : `Not set, so scripts use UTC. This browser uses ${BROWSER_ZONE}.`);
  render(byId('zone-actions'), program && [program.zone], () => [program
    && button(program.zone ? 'Change…' : `Use ${BROWSER_ZONE}…`, () => choose(load), program.zone ? null : 'strong')]);
}
