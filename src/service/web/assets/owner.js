// Who reads the page and what that allows: claiming, logging in and out. What a reader may do is
// decided by the board; the page only shows less.

import { Failure, ask, watchRefusals } from './wire.js';
import { called, find, many, physical, say } from './word.js';
import { quoted, remember, report } from './dom.js';
import * as dialog from './dialog.js';
import * as ring from './ring.js';

const door = find('door');
/** A session may end on another page, with a change of the password. */
const LOOK_MS = 4000;
/** What a reload would interrupt. */
const WORK = 'dialog[open]:not(#door), #file-jobs progress, #image-done:not(:empty)';
const FIELDS = ['code', 'password', 'new', 'again'];
/** What the door asks for, and where it leads. */
const WAYS = {
  login: {
    title: 'Log in', go: 'Log in', path: 'login', fields: ['password'], other: ['claim', 'Password forgotten?'],
    note: 'The owner’s password of this ring.',
  },
  ended: {
    title: 'Log in again', go: 'Log in', path: 'login', fields: ['password'], other: ['claim', 'Password forgotten?'],
    note: 'Your session has ended. That happens after a while, when the board restarts, and when the password is changed.',
  },
  claim: {
    title: 'Claim this ring', go: 'Claim', path: 'claim', fields: ['code', 'new', 'again'],
    note: 'To prove that you own this board, enter the code that `roundel run` logged. '
      + 'You can also run `sudo roundel key owner-code` on the board to print it.',
  },
  first: {
    title: 'Make this ring yours', go: 'Make it mine', path: 'claim', fields: ['new', 'again'],
    note: 'Choose the owner’s password. It works on every board of this ring.',
  },
  card: {
    title: 'Claim this ring', go: 'Claim', path: 'claim', fields: ['code', 'new', 'again'],
    note: 'To get the code, switch the board off, put its SD card into '
      + 'any computer and open `owner-code.txt` there.',
  },
  password: {
    title: 'Change the password', go: 'Change', path: 'password', fields: ['password', 'new', 'again'],
    note: 'All other sessions will be logged out.',
  },
};
let session = { claimed: true, claimed_by: 'console', owner: false, guest: false, may: 'read', access: 'keyed', private: true, https: '' };
let way = 'login';
let changed = () => {};
let isSending = false;
let boards = [];

/** Whether this is the login page of a private ring.
 * @type {boolean} */
export const isLocked = 'locked' in document.body.dataset;

/** Whether the reader may change items. */
export const writes = () => session.may !== 'read';

/** Whether the ring has `open = true`, and so never gets an owner or S3 keys. */
export const isOpen = () => session.access === 'open';

/** Whether the reader may change files. Only an open ring lets a guest do that. */
export const storesFiles = () => writes() && (!session.guest || isOpen());

/** Whether the reader may read only the keys that are published. */
export const isRestricted = () => session.guest === true && ['keyed', 'closed'].includes(session.access);

/** Whether the reader may do everything. */
export const rules = () => session.may === 'admin';

export const current = () => session;

export function start(onChange) {
  const { session: embedded } = document.body.dataset;
  if (embedded) take(JSON.parse(embedded));
  else look();
  changed = onChange;
  // The visitor came here to enter a password: from the page without TLS, or from an ended session.
  if (['?enter', '?ended'].includes(location.search)) {
    const login = location.search === '?ended' ? 'ended' : 'login';
    history.replaceState(null, '', location.pathname + location.hash);
    if (!session.owner) look().then(() => session.owner || act(login));
  }
  for (const button of document.querySelectorAll('.enter')) button.addEventListener('click', enter);
  find('reader-act').addEventListener('click', () => session.owner || act());
  find('account-password').addEventListener('click', () => act());
  find('account-leave').addEventListener('click', leave);
  find('door-form').addEventListener('submit', go);
  find('door-cancel').addEventListener('click', () => door.close());
  find('door-other').addEventListener('click', () => open(claiming()));
  door.addEventListener('close', () => document.body.classList.contains('ended') && reload(''));
  watchRefusals(() => session.owner && look());
  setInterval(() => session.owner && !document.hidden && look(), LOOK_MS);
  find('reader-https').addEventListener('click', warn);
  document.addEventListener('visibilitychange', () => { if (!document.hidden) look(); });
}

/** Asks the board who the reader is; a board that does not answer leaves things as they were. */
export async function look() {
  try {
    const [before, answer] = [session, await ask('session')];
    // An answer from before a login must not replace the one after it.
    if (isSending) return;
    if (session === before) take(answer);
    else await look();
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
  }
}

/** The board's state: when its access changes, so does what the reader may do. */
export function tell(node) {
  if (node.access !== undefined && node.access !== session.access) look();
}

/** How this board is claimed. */
const claiming = () => ({ first: 'first', card: 'card' }[session.claimed_by] ?? 'claim');

/** Browsers warn of a certificate that a board made itself: better said before. */
function warn(event) {
  event?.preventDefault();
  dialog.ask('Your browser will warn you', [
    'Nobody else can read your password on its way. Your browser does not know this board yet, so '
      + 'it shows a warning, once for each board.',
    'Choose “Advanced” or “Show details” there, then continue to the page.',
  ], 'Continue', () => { location.href = `${session.https}?enter${location.hash}`; });
}

/** Leads to the claim, the login or the account, over TLS if the page is not there yet. */
export const enter = () => (session.private ? act() : warn());

/** Another board may have been claimed since the last look, and this one with it. */
async function act(login = 'login') {
  await look();
  open(session.owner ? 'password' : session.claimed ? login : claiming());
}

/** Only a new document is certain to have nothing private in it. */
function reload(search) {
  history.replaceState(null, '', location.pathname + search + location.hash);
  location.reload();
}

/** Unfinished work is hidden instead of cleared, and goes on after the login. */
function end() {
  document.body.classList.add('ended');
  if (!document.querySelector(WORK)) return reload('?ended');
  open(session.claimed ? 'ended' : claiming());
  return find('door-note').append(' Your unfinished work is back after the login. Cancel discards it.');
}

function take(next) {
  const before = session;
  session = next;
  if (before.owner && !next.owner && !rules()) end();
  if (next.owner && document.body.classList.contains('ended')) {
    document.body.classList.remove('ended');
    door.close();
  }
  if (Boolean(next.locked) !== isLocked && !document.body.classList.contains('ended')) {
    location.reload();
    return;
  }
  say(find('fingerprint'), session.fingerprint ?? '');
  say(find('reader-word'), session.owner ? 'owner' : writes() ? 'may write' : 'read only');
  const button = find('reader-act');
  button.hidden = !session.private;
  button.ariaExpanded = session.owner ? button.ariaExpanded ?? 'false' : null;
  say(button, session.owner ? 'Account' : session.claimed ? 'Log in' : 'Set a password');
  const link = find('reader-https');
  link.hidden = session.private;
  link.href = session.https;
  say(link, session.claimed ? 'Log in' : 'Set a password');
  document.body.classList.toggle('admin', rules());
  document.body.classList.toggle('open', session.access === 'open');
  document.body.classList.toggle('restricted', isRestricted());
  const label = session.claimed ? 'Log in' : 'Set a password';
  for (const it of document.querySelectorAll('.enter')) say(it, session.owner ? 'Change the password…' : label);
  if (JSON.stringify(before) !== JSON.stringify(session)) changed();
}

const CONFIRMS = 'From then on, others on this network see only what you publish, and a new board joins when you choose Accept.';
const isConfirming = () => WAYS[way].path === 'claim' && !session.claimed && ['provisional', 'closed'].includes(session.access);

/** Names the boards that the first password is for, as the feed tells of them. */
export function showBoards(nodes = boards) {
  boards = nodes;
  const names = physical(boards).filter((it) => it.alive).map(called).sort();
  report('door-boards', !isConfirming() || names.length === 0 ? '' : [`Found ${many(names.length, 'board')}: ${names.join(', ')}.`,
    'If one of yours is missing, plug it in, and wait until it is named here.', ...ring.leftOut()].join(' '));
}

function open(to) {
  way = to;
  const it = WAYS[way];
  say(find('door-title'), WAYS[way].path === 'claim' && session.claimed ? 'Set a new password' : it.title);
  say(find('door-go'), it.go);
  say(find('door-password-label'), way === 'password' ? 'Current password' : 'Password');
  find('door-note').replaceChildren(...quoted([it.note, ...isConfirming() ? [CONFIRMS] : []].join(' ')));
  showBoards();
  for (const name of FIELDS) {
    find(`door-${name}-field`).hidden = !it.fields.includes(name);
    find(`door-${name}`).value = '';
  }
  say(find('door-code-label'), way === 'card' ? 'Code from the card' : 'Code from the board’s console');
  const other = find('door-other');
  const word = it.other?.[1];
  other.hidden = word === undefined;
  say(other, word ?? '');
  complain('');
  if (!door.open) door.showModal();
  find(`door-${it.fields[0]}`).focus();
}

function complain(text, name) {
  report('door-fault', text);
  for (const field of FIELDS) find(`door-${field}`).setAttribute('aria-invalid', String(field === name));
  if (name) find(`door-${name}`).focus();
}

async function go(event) {
  event.preventDefault();
  const it = WAYS[way];
  const value = (name) => find(`door-${name}`).value;
  const empty = it.fields.find((name) => value(name) === '');
  if (empty) return complain('Fill this in first.', empty);
  if (it.fields.includes('again') && value('new') !== value('again')) {
    return complain('The two new passwords differ. Type them again.', 'again');
  }
  const body = {
    login: { password: value('password') },
    claim: { code: way === 'first' ? undefined : value('code'), password: value('new') },
    password: { password: value('password'), new_password: value('new') },
  };
  return send(it.path, body[it.path], it.fields[0]);
}

async function leave() {
  isSending = true;
  try {
    await ask('logout', {});
    remember('draft', null, 'sessionStorage');
    reload('');
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    isSending = false;
    dialog.reveal('You are still logged in', [error.message]);
  }
}

async function send(path, body, field) {
  const buttons = [find('door-go'), find('door-other')];
  for (const button of buttons) button.disabled = true;
  isSending = true;
  try {
    const next = await ask(path, body);
    document.body.classList.remove('ended');
    door.close();
    // Nothing secret stays in the document.
    for (const name of FIELDS) find(`door-${name}`).value = '';
    take(next);
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    complain(error, field);
  } finally {
    isSending = false;
    for (const button of buttons) button.disabled = false;
  }
}
