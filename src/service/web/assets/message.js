// The message log, on boards that keep one.

import { call } from './wire.js';
import { find, make } from './word.js';
import * as router from './router.js';

const PERIOD_MS = 2000;
const SHOWN_MAX = 200;
let last;

export function start() {
  if (find('message-log').dataset.log === 'on') look();
}

async function look() {
  if (!router.isShown('settings')) {
    setTimeout(look, 250);
    return;
  }
  let told;
  try {
    told = await call('get_messages', last === undefined ? { limit: SHOWN_MAX } : { after: last });
  } catch (failure) {
    // A board that refuses is not asked again. One that does not answer at the moment is.
    if (failure.code !== 0) return;
    told = { messages: [] };
  }
  const list = find('messages');
  find('message-log').hidden = false;
  find('message-off').hidden = true;
  for (const message of told.messages) {
    last = message.number;
    // The mark stands before the time, where the text of a message cannot appear.
    const mark = message.kind === 'message' ? [] : [make('strong', {}, message.kind), ' '];
    list.prepend(make('li', {}, ...mark,
      make('span', { class: 'when' }, message.time ?? 'no clock'), ' ', message.text));
  }
  while (list.children.length > SHOWN_MAX) list.lastElementChild.remove();
  setTimeout(look, PERIOD_MS);
}
