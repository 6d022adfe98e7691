// The switch that makes the ring private, in the Access view.

import { call } from './wire.js';
import { ask } from './dialog.js';
import { find, say } from './word.js';

/** @typedef {{ may: string, access: string, private_ring?: boolean }} Session */

let isOn = false;

/** The switch, which page.html always has. */
const findSwitch = () => /** @type {HTMLElement} */ (find('private-switch'));

/**
 * Connects the switch.
 * @param {() => Promise<void>} refresh Reloads the session after a change.
 */
export function start(refresh) {
  findSwitch().addEventListener('click', () => {
    const on = !isOn;
    const change = async () => {
      const state = await call('set_private', { on });
      await refresh();
      return state;
    };
    if (on) {
      ask('Make this ring private?', [
        'Clients will need the cluster key, a token or your password, and must use https.',
        'Change http to https in your drives and other backup programs, or they are refused. '
          + 'The daily backups that this page has set up keep working.',
        'UPnP control points, ZeroMQ and ZRE programs, and scripts on other machines that use plain '
          + 'HTTP will stop working.',
      ], 'Make private', change);
    } else {
      ask('Make this ring public?', ['Anybody who can reach a board will see its state, and the keys that are published.'],
        'Make public', change);
    }
  });
}

/**
 * Shows the setting, and the switch to readers who may change it.
 * @param {Session} session
 */
export function show(session) {
  isOn = session.private_ring === true;
  say(find('private-state'), isOn ? 'On: reading needs credentials too.' : 'Off: anybody can see the state of the boards, and what is published.');
  const button = findSwitch();
  button.hidden = session.may !== 'admin' || !(isOn || session.access === 'keyed');
  say(button, isOn ? 'Make public…' : 'Make private…');
}
