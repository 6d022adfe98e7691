// What the page asks its board: JSON-RPC calls, the feed, and JSON read without losing anything.

/** A call that failed; its text says what was wrong and what to do. */
export class Failure extends Error {
  constructor(reason, code, data) {
    super(reason);
    this.code = code;
    this.data = data ?? {};
    /** The board's own words, if they are meant for the command line. */
    this.details = '';
  }
}

const UNAUTHORIZED = -32002;
let onUnauthorized = () => {};

/** Sets the function that learns of every refusal for lack of rights. */
export function watchRefusals(listener) {
  onUnauthorized = listener;
}

const TIME_MAX_MS = 15000;
/** Pairing may dial the other ring for 20 s. */
const PAIRING_TIME_MAX_MS = 40000;
let number = 0;

/** Calls a method; `params` is an object, or the text of one. Answers the text of the result. A dry
 * call changes nothing, and its result says what would change. A `signal` replaces the timeout. */
export async function callText(method, params, dest, isDry, signal) {
  number += 1;
  const text = typeof params === 'string' ? params : JSON.stringify(params ?? {});
  const to = dest ? `,"dest":${JSON.stringify(dest)},"forward":true` : '';
  const body = `{"jsonrpc":"2.0","id":${number},"method":"${method}"${text && `,"params":${text}`}${to}${isDry ? ',"dry":true' : ''}}`;
  let answer;
  try {
    const response = await post('/rpc', body, method === 'add_site' ? PAIRING_TIME_MAX_MS : TIME_MAX_MS, signal);
    answer = await response.text();
  } catch {
    throw new Failure('This board does not answer. The page reconnects by itself, '
      + 'and the Overview links to the other boards.', 0);
  }
  let members;
  try {
    members = membersOf(answer);
  } catch {
    throw new Failure('The answer could not be read: it did not come from this board. '
      + 'Load the page again.', 0);
  }
  if (members.result !== undefined) return members.result;
  throw failureOf(JSON.parse(members.error ?? '{}'));
}

/** Converts a JSON-RPC error object. */
export function failureOf(error) {
  if (error.code === UNAUTHORIZED) onUnauthorized();
  const text = spoken(error);
  const failure = new Failure(withoutCommands(text), error.code, error.data);
  if (failure.message !== text) failure.details = text;
  return failure;
}

const COMMAND = /`((sudo )?roundel|timedatectl)\b|\s--[a-z]{2}/;
/** The place on the page that does the work of a command. The first match counts. */
const PLACES = [
  [/nodes --forget/, 'To remove a board that is lost, choose Remove in its menu under Boards.'],
  [/`roundel (nodes|leave|join|key (accept|reset|code))/, 'Boards shows what you can do with each board.'],
  [/`roundel site|--(max|reach|partial|as-of)/, 'Sites shows each copy, and what you can do with it.'],
  [/`roundel (history|undo|rm|ls)/, 'Open that folder under Files, and choose Trash.'],
  [/`roundel key (token|s3|hook)/, 'Access has the tokens and keys.'],
  [/`roundel script/, 'Automations shows the scripts and their runs.'],
  [/owner-code/, 'The manual says where to find the code.'],
  [/timedatectl/, 'Your computer shows the name in its settings for date and time.'],
  [/./, 'If this goes on, the Overview says what to do.'],
];

/** A board gives every client the same reason, whose advice may be a command. This names the view instead. */
function withoutCommands(text) {
  const plain = text.replace(/ with --(name|bucket)\b/g, '');
  if (!COMMAND.test(plain)) return plain;
  const clauses = plain.split(/(?=; |, or |, and see | \(see )|(?<=\.)(?= )/);
  const cause = clauses.filter((it) => !COMMAND.test(it)).join('').replace(/^[;, ]+|\.$/g, '');
  return `${cause || 'The board could not do that'}. ${PLACES.find(([pattern]) => pattern.test(plain))[1]}`;
}

/** Calls a method and answers its result as a value. */
export async function call(method, params, dest, isDry, signal) {
  return JSON.parse(await callText(method, params, dest, isDry, signal));
}

const polled = [];

/** Calls a method in one batch with the others of this moment. Answers its result, or
 * null if the call fails. */
export function poll(method, dest, params) {
  return new Promise((resolve) => {
    // Another board may be slow to answer, and must not delay the rest.
    if (dest) sendBatch([{ request: { method, params, dest, forward: true }, resolve }]);
    else if (polled.push({ request: { method, params }, resolve }) === 1) setTimeout(() => sendBatch(polled.splice(0)));
  });
}

async function sendBatch(calls) {
  const body = JSON.stringify(calls.map(({ request }, id) => ({ jsonrpc: '2.0', id, ...request })));
  const answers = await post('/rpc', body).then((it) => it.json()).catch(() => []);
  if (calls.some((_, id) => answers[id]?.error?.code === UNAUTHORIZED)) onUnauthorized();
  calls.forEach(({ resolve }, id) => resolve(answers[id]?.result ?? null));
}

const post = (path, body, timeMaxMs = TIME_MAX_MS, signal = AbortSignal.timeout(timeMaxMs)) => fetch(path, {
  method: 'POST', headers: { 'Content-Type': 'application/json' }, body, signal,
});

/** Asks a path of the owner's below /presentation; without a body it only looks. */
export async function ask(path, body) {
  let response;
  let answer;
  try {
    response = await (body === undefined ? fetch(`/presentation/${path}`, { signal: AbortSignal.timeout(TIME_MAX_MS) })
      : post(`/presentation/${path}`, JSON.stringify(body)));
    answer = await response.json();
  } catch {
    throw new Failure('This board does not answer. Try again in a moment.', 0);
  }
  if (!response.ok) throw failureOf(answer.error ?? {});
  return answer;
}

function spoken(error) {
  const reason = error.data?.reason ?? error.message ?? 'The board gave no reason.';
  const text = reason[0].toUpperCase() + reason.slice(1);
  const ended = /[.!?]$/.test(text) ? text : `${text}.`;
  return error.data?.outcome === 'unknown'
    ? `${ended} The change may or may not have been applied. It is safe to repeat it.` : ended;
}

/** The members of the object at the start of a text, each as the characters it is written in, so
 * that a number of any length stays what it is. */
export function membersOf(text) {
  // Without a prototype, a member may be called `__proto__`.
  const members = Object.create(null);
  let at = blank(text, 0);
  if (text[at] !== '{') throw new SyntaxError('not an object');
  at = blank(text, at + 1);
  while (text[at] !== '}') {
    const end = skip(text, at);
    const name = JSON.parse(text.slice(at, end));
    const start = blank(text, blank(text, end) + 1);
    const stop = skip(text, start);
    members[name] = text.slice(start, stop);
    at = blank(text, stop);
    if (text[at] === ',') at = blank(text, at + 1);
  }
  return members;
}

/** The elements of an array, each as it is written. */
export function elementsOf(text) {
  const elements = [];
  let at = blank(text, blank(text, 0) + 1);
  while (text[at] !== ']') {
    const stop = skip(text, at);
    elements.push(text.slice(at, stop));
    at = blank(text, stop);
    if (text[at] === ',') at = blank(text, at + 1);
  }
  return elements;
}

function blank(text, at) {
  while (at < text.length && ' \t\n\r'.includes(text[at])) at += 1;
  if (at >= text.length) throw new SyntaxError('it ends too early');
  return at;
}

/** Where the value that starts at `at` ends. */
function skip(text, at) {
  let depth = 0;
  for (let here = at; here < text.length; here += 1) {
    const c = text[here];
    if (c === '"') {
      for (here += 1; text[here] !== '"'; here += text[here] === '\\' ? 2 : 1) {
        if (here >= text.length) throw new SyntaxError('a string does not end');
      }
      if (depth === 0) return here + 1;
    } else if (c === '{' || c === '[') {
      depth += 1;
    } else if (c === '}' || c === ']') {
      if (depth === 0) return here;
      depth -= 1;
      if (depth === 0) return here + 1;
    } else if (depth === 0 && ',: \t\n\r'.includes(c)) {
      return here;
    }
  }
  return text.length;
}

/** Listens to the feed; reconnects by itself, sooner when the page comes into view. `take` has a
 * function for each message, and `link(state)` for the connection: live or lost. */
export function listen(take) {
  const NAMES = ['node', 'cluster', 'stats', 'health', 'events'];
  // The feed speaks each second; silence for so long is a connection that is dead.
  const SILENCE_MAX_MS = 6000;
  let source = null;
  let heard = 0;
  let again = 0;

  function open() {
    clearTimeout(again);
    source?.close();
    heard = performance.now();
    source = new EventSource('/presentation/events');
    for (const name of NAMES) {
      source.addEventListener(name, (message) => {
        heard = performance.now();
        take.link('live');
        take[name](JSON.parse(message.data));
      });
    }
    source.addEventListener('error', () => {
      take.link('lost');
      // A refusal ends an EventSource for good; a broken connection it opens again itself.
      if (source.readyState === EventSource.CLOSED) again = setTimeout(open, 1000);
    });
  }

  setInterval(() => {
    if (!document.hidden && performance.now() - heard > SILENCE_MAX_MS) {
      take.link('lost');
      open();
    }
  }, 2000);
  // A page nobody sees costs its board nothing.
  document.addEventListener('visibilitychange', () => {
    if (document.hidden) {
      again = setTimeout(() => source?.close(), 60000);
    } else if (source?.readyState !== EventSource.OPEN) {
      open();
    } else {
      clearTimeout(again);
    }
  });
  open();
}
