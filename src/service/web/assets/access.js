// The Access view: tokens, S3 keys, webhooks, links and the cluster key, each with a command to copy.

import { Failure, call, poll } from './wire.js';
import { ago, keyText, make, moment } from './word.js';
import { button, byId, copyable, download, render, report } from './dom.js';
import { ask, edit, reveal } from './dialog.js';
import { isRestic } from './repository.js';
import * as authority from './authority.js';
import * as failover from './failover.js';
import * as inventory from './inventory.js';
import * as notify from './notify.js';
import * as owner from './owner.js';
import * as revocation from './revocation.js';
import * as router from './router.js';
import * as run from './run.js';

/**
 * @typedef {{name: string, scope: string, expires: ?number, valid: boolean, replaced?: boolean, prefix?: ?string, bucket?: ?string}} Token
 * @typedef {{name: string, key?: string, prefix?: string, count?: string, method?: string}} Hook
 * @typedef {{name: string, scope: string, prefix: string}} Link
 * @typedef {{access_key: string, name: ?string, scope: string, bucket: ?string, exposed?: boolean, refused?: ?string}} S3Key
 */

const REFRESH_MS = 3000;
const EXPOSED = 'OLDER THAN A REVOCATION';
/** @type {import('./dialog.js').Field} */
const NAME = { name: 'name', label: 'Name', spelling: 'name', hint: 'Who or what will use it.' };
/** A form preselects the first of each list, so that is the narrowest. */
const SCOPES = [['read', 'Read only'], ['write', 'Read and write'], ['admin', 'Everything, like the owner']];
const PROGRAMS = [['restic', 'restic, or another S3 program'], ['rclone', 'rclone']];
const REACHES = [['prefix', 'A sensor: keys with a prefix, and no files'], ['bucket', 'An app: the files of one bucket'], ['keys', 'All keys, and no files'], ['all', 'A computer: all keys and files']];
const EFFECTS = [['key', 'Writes one key'], ['prefix', 'Writes keys with a prefix'], ['count', 'Adds to a counter'], ['method', 'Runs a script']];
const EXPIRIES = [['1', 'After a day'], ['30', 'After 30 days'], ['365', 'After a year'], ['0', 'Never']];
/** This board's address and id. A name such as roundel.local may lead to another board next time. */
let address = location.host;
let id = '';

export function start() {
  byId('token-new').onclick = () => newToken();
  byId('s3-new').onclick = () => newS3Key('');
  byId('share-end').onclick = () => ask('End all share links?', ['Every link that exists now stops working. You can make new ones.'],
    'End all', () => call('end_shares', {}));
  byId('authority-get').onclick = () => authority.show(host()).catch((error) => report('access-fault', error));
  byId('hook-new').onclick = () => newHook();
  byId('link-new').onclick = () => newLink();
  byId('key-download').onclick = () => ask('Download the cluster key?', [
    'Whoever has this file can administer the ring and add boards to it. Keep it with your backups.',
  ], 'Download', async () => download('cluster.key', new Blob([(await call('export_key')).key])));
  setInterval(() => router.isShown('access') && load(), REFRESH_MS);
}

/** @param {{hash: string, addr: string, port: number}} node */
export function show({ hash, addr, port }) {
  [address, id] = [`${addr.includes(':') ? `[${addr}]` : addr}:${port}`, hash];
  const options = `--node ${address} --key cluster.key`;
  render(byId('key-command'), options, () => [copyable(`roundel status ${options}`)]);
  render(byId('private-command'), options, () => [copyable(`roundel key private on ${options}`)]);
}

/** Returns the start of URLs for other programs. An open ring has only public data, and no certificate authority. */
export const origin = () => `${owner.current().access === 'open' ? 'http' : 'https'}://${host()}`;

export const host = () => failover.address() ?? address;

export async function load() {
  if (!owner.rules()) return;
  try {
    const answers = await run.callEach('get_credentials', {});
    const results = [answers.find((it) => it.dest === id) ?? answers[0], ...answers].map((it) => it.result);
    listTokens(results[0].tokens);
    listUrls('hook', results, effectOf, newHook);
    listUrls('link', results, rightsOf, newLink);
    const lists = await run.callEach('list_s3_keys', {});
    listS3Keys((lists.find((it) => it.dest === id) ?? lists[0]).result.keys, lists.flatMap((it) => it.result.keys));
    report('access-fault', '');
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    report('access-fault', error);
  }
}

/**
 * @param {string} kind `token`, `s3`, `hook` or `link`.
 * @param {string[][]} rows The name, then details.
 * @param {(at: number, name: string) => HTMLElement[]} buttons Those of a row.
 */
function list(kind, rows, buttons) {
  byId(`${kind}-empty`).hidden = rows.length > 0;
  render(byId(`${kind}-rows`), rows, () => rows.map(([name, ...details], at) => make('li', {},
    make('div', {}, make('b', {}, name), make('p', { class: 'quiet' }, details.join(' · '))), ...buttons(at, name))));
}

/** @type {(name: string, revoke: () => Promise<unknown>, effects?: () => Promise<string[]>) => HTMLElement} */
const revokeButton = (name, revoke, effects = async () => []) => button('Revoke…',
  async () => ask(`Revoke ${name}?`, [...await effects(), 'It stops working on every board. This cannot be undone.'], 'Revoke', () => revoke().then(load)), 'plain', `Revoke ${name}`);

/** @type {(name: string, replace: () => unknown) => HTMLElement} */
const replaceButton = (name, replace) => button('Replace…', replace, null, `Replace ${name}`);

/** @type {(id: string, name: string) => HTMLElement} */
const keepButton = (id, name) => button('Keep…', () => revocation.keep([[id, name]], load), 'plain', `Keep ${name}`);

/** @type {(name: string) => string} The old credential keeps its name until it is revoked. */
const nextName = (name) => name.replace(/(?:-(\d{1,2}))?$/, (_, number = '1') => `-${Number(number) + 1}`);

/** @type {(old?: {name: ?string}) => string[]} */
const lastStep = (old) => (old ? [`Once that works, revoke ${old.name ?? 'the old key'}.`] : []);

/** @type {(token: Token) => string} */
function reachOf({ scope, prefix, bucket }) {
  if (typeof prefix !== 'string' && !bucket) return scope === 'read' ? 'all keys, and no private files' : 'all keys, files and scripts';
  const keys = prefix ? `keys ${keyText(prefix, 60)}…` : prefix === '' && 'all keys';
  return [keys, bucket === '*' ? 'all files' : bucket && `bucket ${bucket}`].filter(Boolean).join(', ');
}

/** @type {(scope: string) => string} */
const scopeText = (scope) => SCOPES.find(([it]) => it === scope)?.[1] ?? scope;

/** @param {Token[]} tokens */
function listTokens(tokens) {
  const rows = tokens.map((it) => [it.name, scopeText(it.replaced && it.scope === 'admin' ? 'write' : it.scope), reachOf(it),
    !it.valid ? 'no longer valid' : it.replaced ? 'ends within a day, with the replaced cluster key' : it.expires ? `expires ${moment(it.expires * 1000).slice(0, -3)}` : 'never expires']);
  list('token', rows, (at, name) => [replaceButton(name, () => newToken(tokens[at])), revokeButton(name, () => call('revoke_token', { name }))]);
}

/** @type {(hook: Hook) => string} */
const effectOf = ({ method, count, key, prefix }) => (method ? `Runs ${method}` : count ? `Counts in ${keyText(count, 60)}` : `Writes ${keyText(key ?? `${prefix}…`, 60)}`);

/** @type {(link: Link) => string} */
const rightsOf = ({ scope, prefix }) => `${scopeText(scope)} · keys ${keyText(prefix, 60)}…`;

/**
 * Lists the webhooks or the links.
 * @template {{name: string}} Item
 * @param {string} kind `hook` or `link`.
 * @param {any[]} results Those of `get_credentials`, this board's first. Each board knows only the requests that it has received.
 * @param {(item: Item) => string} describe
 * @param {(old: Item) => unknown} replace
 */
function listUrls(kind, results, describe, replace) {
  /** @type {any[][]} A board of the last release lists no links. */
  const lists = results.map((it) => it[`${kind}s`] ?? []);
  /** @type {(name: string) => boolean} */
  const isExposed = (name) => (results[0].exposed ?? []).some((/** @type {any} */ it) => it.secret === `${kind}/${name}`);
  const rows = lists[0].map((it) => [it.name, ...isExposed(it.name) ? [EXPOSED] : [], describe(it), lastUse(lists.flat().filter((use) => use.name === it.name))]);
  list(kind, rows, (at, name) => [...isExposed(name) ? [replaceButton(name, () => replace(lists[0][at])), keepButton(`${kind}/${name}`, name)] : [],
    revokeButton(name, () => call(`revoke_${kind}`, { name }))]);
}

/**
 * Says which backups depend on an S3 key.
 * @param {string} accessKey
 */
async function effectsOnBackups(accessKey) {
  const backups = await inventory.list().catch(() => null);
  if (!backups) return ['The backups cannot be listed now. If one uses this key, it stops.'];
  return backups.flatMap((backup) => {
    const key = backup.keys.find((it) => it.access_key === accessKey);
    if (key && inventory.replacedKeysOf(backup).includes(key)) return `The backup of ${backup.bucket} already gets uploads with a new key. Only a program that still has this one stops.`;
    if (key?.in_use) return `The backup of ${inventory.titleOf(backup)} uses this key. Its program stops until you set it up again. To end it for good, choose Retire under Backups instead.`;
    if (key?.scope === 'write') return `This key was made for the backup of ${backup.bucket}. A program that has it stops.`;
    return key?.scope === 'read' && backup.job ? `A recovery sheet of ${backup.bucket} may have this key. Print a new one under Backups, and copy the password onto it.` : [];
  });
}

/** @param {{last_used_ago_s: ?number}[]} uses What each board knows about one credential. */
function lastUse(uses) {
  const seconds = Math.min(...uses.map((it) => it.last_used_ago_s ?? Infinity));
  return seconds === Infinity ? 'not used since the boards started' : `used ${ago(Date.now() - seconds * 1000)}`;
}

/**
 * @param {S3Key[]} keys
 * @param {any[]} uses The keys as every board lists them.
 */
function listS3Keys(keys, uses) {
  const rows = keys.map((it) => [it.name || it.access_key, ...it.exposed ? [EXPOSED] : [], ...it.refused ? ['REFUSED: see the Overview'] : [], scopeText(it.scope),
    it.bucket ? `bucket ${it.bucket}` : 'all buckets', lastUse(uses.filter((use) => use.access_key === it.access_key)), it.access_key]);
  list('s3', rows, (at, name) => {
    const { access_key, exposed } = keys[at];
    return [...exposed ? [replaceButton(name, () => replaceKey(keys[at])), keepButton(`s3/${access_key}`, name)] : [],
      revokeButton(name, () => call('remove_s3_key', { access_key }), () => effectsOnBackups(access_key))];
  });
}

/** @type {(key: {scope: string, name: ?string}) => boolean} */
export const isSheetKey = ({ scope, name }) => scope === 'read' && /-sheet(-\d+)?$/.test(name ?? '');

/**
 * Creates a key with the same rights. The steps for the key of a backup or its sheet are under Backups.
 * @param {S3Key} old
 */
async function replaceKey(old) {
  const { access_key: accessKey, name, scope, bucket } = old;
  const backup = (await inventory.polled())?.find((it) => it.bucket === bucket);
  if (backup?.keys.some((it) => it.access_key === accessKey && (it.in_use || isSheetKey(it)))) return router.go('backups');
  return edit({
    title: `Replace ${name ?? accessKey}`,
    word: 'Create key',
    fields: [{ ...NAME, value: name ? nextName(name) : '', hint: `It has the same rights: ${scopeText(scope)} · ${bucket ? `bucket ${bucket}` : 'all buckets'}.` }],
    async submit(values) {
      const key = await call('make_s3_key', { name: values.name, scope, bucket: bucket ?? undefined });
      reveal(`S3 key ${values.name}`, ['Access key or user name:', copyable(key.access_key),
        'Secret or password. Copy it now, because it is not shown again:', copyable(key.secret_key),
        ...old.exposed ? await authority.offerNew(host()) : [], ...lastStep(old)]);
      load();
    },
  });
}

/**
 * Returns whether a bucket exists and is not empty.
 * @param {string} bucket
 */
export async function holdsFiles(bucket) {
  const { buckets } = await call('list_objects', {});
  return buckets.some((/** @type {{name: string}} */ it) => it.name === bucket) && (await call('list_objects', { bucket, delimiter: '', limit: 1 })).objects.length > 0;
}

/**
 * Creates a key for a backup or its recovery sheet. The ring knows the keys of a job by this name.
 * @param {string} bucket
 * @param {string} scope
 * @returns {Promise<{access_key: string, secret_key: string}>}
 */
export async function makeBackupKey(bucket, scope) {
  const [{ keys }] = await Promise.all([call('list_s3_keys', {}), failover.load()]);
  const first = `${bucket.slice(0, 40).replaceAll('.', '-')}${scope === 'read' ? '-sheet' : ''}`;
  const taken = keys.map((/** @type {any} */ it) => it.name);
  let name = first;
  for (let number = 2; taken.includes(name); number += 1) name = `${first}-${number}`;
  const { access_key, secret_key } = await call('make_s3_key', { name, scope, bucket });
  return { access_key, secret_key };
}

/**
 * Creates a key and its bucket, and watches the bucket. If a step fails, nothing new is left behind.
 * @template {?{access_key: string}} Key
 * @param {string | undefined} bucket
 * @param {string} days The value of `notify.daysField`.
 * @param {() => Promise<Key> | Key} makeKey
 * @returns {Promise<Key>}
 */
export async function provide(bucket, days, makeKey) {
  notify.checkDays(days);
  const key = await makeKey();
  let isCreated = false;
  try {
    if (bucket) isCreated = (await call('set_bucket', { bucket })).created;
    if (bucket && days) await notify.expect(bucket, days);
    return key;
  } catch (error) {
    // Nobody has seen the key's secret, and the board removes only an empty bucket.
    await Promise.allSettled([key && call('remove_s3_key', { access_key: key.access_key }), isCreated && call('remove_bucket', { bucket })]);
    throw error;
  }
}

/**
 * Creates an S3 key, and shows the commands that connect restic and rclone with it.
 * @param {string} proposed The bucket of a backup, which the key may then write. Empty if there is none.
 * @param {string} [proposedProgram]
 */
export function newS3Key(proposed, proposedProgram = 'restic') {
  // An open ring has no S3 keys, and accepts a fixed pair instead.
  const isKeyed = !owner.isOpen();
  const when = () => isKeyed;
  /** @type {(values: any) => boolean} */
  const canWatch = (values) => isKeyed && values.reach === 'bucket' && values.scope === 'write';
  edit({
    title: proposed ? 'Connect a backup program' : 'New S3 key',
    word: isKeyed ? 'Create key' : 'Show commands',
    fields: [{ ...NAME, when },
      { name: 'scope', label: 'Allowed to', options: SCOPES.slice(0, 2), value: proposed ? 'write' : 'read', when },
      { name: 'reach', label: 'Works for', options: [['bucket', 'One bucket'], ['all', 'All buckets']], when },
      { name: 'bucket', label: 'Bucket', spelling: 'bucket', value: proposed, hint: 'It is created if it does not exist.', when: (values) => values.reach === 'bucket' },
      { name: 'program', label: 'Program', options: PROGRAMS, value: proposedProgram, hint: 'Give each program a bucket of its own.' },
      { ...notify.daysField(proposed ? 3 : ''), when: canWatch }],
    async submit(values) {
      const { name, scope, program, days } = values;
      const bucket = values.reach === 'bucket' ? values.bucket : undefined;
      if (bucket && program === 'rclone' && scope === 'write' && await isRestic(bucket)) {
        throw new Failure(`${bucket} holds a restic repository, which other files could damage. Choose another bucket.`);
      }
      const hasFiles = Boolean(bucket) && await holdsFiles(bucket);
      const key = await provide(bucket, canWatch(values) ? days : '', () => (isKeyed ? call('make_s3_key', { name: name.trim(), scope, bucket }) : null))
        ?? { access_key: 'roundel', secret_key: 'roundel' };
      reveal(isKeyed ? `S3 key ${name}` : 'Connect a backup program', [
        isKeyed ? 'Copy what you need now. The secret is not shown again.' : 'This ring is open, so it needs no key of its own.',
        ...await s3Commands(key, bucket ?? (program === 'restic' ? 'backup' : 'files'), scope, hasFiles, program),
        ...hasFiles && scope === 'write' ? [`${bucket} has files already, so the last line only lists it. Run your own backup command with ${program === 'restic' ? 'this key' : `the remote roundel-${bucket}`}. A stopped backup is reported until it uploads something new.`] : [],
        failover.advice()]);
      load();
    },
  });
}

/**
 * @param {{access_key: string, secret_key: string}} key
 * @param {string} bucket
 * @param {string} scope
 * @param {boolean} hasFiles The example then only reads.
 * @param {string} program
 */
async function s3Commands({ access_key: access, secret_key: secret }, bucket, scope, hasFiles, program) {
  const isRead = scope === 'read' || hasFiles;
  const trust = origin().startsWith('https') ? await authority.forShell(host()) : null;
  const [restic, rclone] = trust ? [`restic --cacert ${trust.file}`, `rclone --ca-cert ${trust.file}`] : ['restic', 'rclone'];
  // A remote holds one key, and a second remote of the same name would replace it.
  const remote = `roundel-${bucket}${scope === 'read' ? '-read' : ''}`;
  return program === 'restic' ? ['With restic. Other S3 programs take the same variables and certificate file:',
    copyable(`${trust?.save ?? ''}export AWS_ACCESS_KEY_ID=${access} AWS_SECRET_ACCESS_KEY=${secret} AWS_DEFAULT_REGION=roundel AWS_ENDPOINT_URL=${origin()}`),
    copyable(`${restic} -r "s3:$AWS_ENDPOINT_URL/${bucket}" ${isRead ? '--no-lock snapshots' : 'init'}`),
  ] : [`With rclone.${trust ? ' Give each of its commands the same certificate file.' : ''}`,
    copyable(`${trust?.save ?? ''}rclone config create ${remote} s3 provider Other endpoint ${origin()} access_key_id ${access} secret_access_key ${secret}`),
    copyable(`${rclone} ${isRead ? `lsf ${remote}:${bucket}` : `copy Documents ${remote}:${bucket}/Documents`}`)];
}

/**
 * Returns the limits that give a token what the form says. Without limits, `read` reaches no private file.
 * @param {import('./dialog.js').Values} values
 * @returns {{prefix?: ?string, bucket?: ?string}}
 */
function limitsOf({ scope, reach, prefix, bucket }) {
  if (scope === 'admin') return {};
  if (reach === 'all') return scope === 'read' ? { prefix: '', bucket: '*' } : {};
  return reach === 'bucket' ? { bucket } : { prefix: reach === 'prefix' ? prefix.trim() || prefix : '' };
}

/** @param {Token} [old] The token whose rights the new one gets. */
function newToken(old) {
  /** @type {(reach: string) => (values: any) => boolean} */
  const only = (reach) => (values) => values.scope !== 'admin' && values.reach === reach;
  const expiry = { name: 'days', label: 'Expires', options: EXPIRIES, value: old && !old.expires ? '0' : '30' };
  edit({
    title: old ? `Replace ${old.name}` : 'New token',
    word: 'Create',
    fields: old ? [{ ...NAME, value: nextName(old.name), hint: `It has the same rights: ${scopeText(old.scope)} · ${reachOf(old)}.` }, expiry]
      : [NAME, { name: 'scope', label: 'Allowed to', options: SCOPES },
        { name: 'reach', label: 'Works for', options: REACHES, hint: 'Only a computer that may write can also run scripts.', when: (values) => values.scope !== 'admin' },
        { name: 'prefix', label: 'Prefix', hint: 'For example `attic/`.', when: only('prefix') },
        { name: 'bucket', label: 'Bucket', spelling: 'bucket', when: only('bucket') }, expiry],
    async submit(values) {
      const [{ name, days }, { scope }, limits] = [values, old ?? values, old ?? limitsOf(values)];
      const { token } = await call('create_token', { name, scope, prefix: limits.prefix ?? undefined, bucket: limits.bucket ?? undefined, ttl_s: days * 86400 || undefined });
      const { prefix } = limits;
      const bucket = typeof prefix === 'string' ? '' : limits.bucket?.replace('*', 'files');
      const [isRead, key] = [scope === 'read', `${prefix ?? ''}lamp`];
      const quoted = /^\w[\w/.-]*$/.test(key) ? key : `'${key.replaceAll("'", "'\\''")}'`;
      const command = bucket ? `ls ring:${bucket}` : isRead ? `get ${quoted}` : `put ${quoted} on`;
      const path = bucket ? `files/${bucket}/lamp` : `kv/${encodeURIComponent(key).replaceAll('%2F', '/').replace(/[!'()*]/g, '\\$&')}`;
      const trust = await authority.forShell(host());
      reveal(`Token ${name}`, ['Copy it now. It is not shown again.', copyable(token),
        'With the command line:', copyable(`roundel ${command} --node ${address} --tls ${id} --token ${token}`),
        'With curl:', copyable(`${trust.save}curl --cacert ${trust.file} ${isRead ? '' : '-X PUT -d on '}-H "Authorization: Bearer ${token}" https://${host()}/${path}`),
        'To use the command line without these options:', copyable(`roundel login --node ${address} --tls ${id} --token ${token}`),
        ...lastStep(old)]);
      load();
    },
  });
}

/** @param {Hook} [old] The webhook whose effect the new one gets. */
async function newHook(old) {
  /** @type {{name: string}[]} */
  const methods = (await poll('get_program'))?.methods ?? [];
  /** @type {(kind: string) => (values: any) => boolean} */
  const only = (kind) => (values) => values.kind === kind;
  edit({
    title: old ? `Replace ${old.name}` : 'New webhook',
    word: 'Create',
    fields: old ? [{ ...NAME, value: nextName(old.name), hint: `It has the same rights: ${effectOf(old)}.` }] : [NAME,
      { name: 'kind', label: 'A request', options: EFFECTS },
      { name: 'key', label: 'Key', hint: 'For example `attic/temperature`.', when: only('key') },
      { name: 'prefix', label: 'Prefix', hint: 'With `attic/`, the request `?temp=21` writes `attic/temp`.', when: only('prefix') },
      { name: 'count', label: 'Key of the counter', hint: 'For example `water/litres`. Each request adds 1, or the number in `?by=5`.', when: only('count') },
      { name: 'method', label: 'Script', options: methods.map((it) => [it.name, it.name]), when: only('method') }],
    async submit(entered) {
      /** @type {import('./dialog.js').Values} */
      const values = old ? { ...old, kind: EFFECTS.find(([it]) => it in old)?.[0] } : entered;
      const { name, path } = await call('create_hook', { name: entered.name, [values.kind]: values[values.kind] });
      const url = `http://${host()}${path}`;
      const example = values.kind === 'count' ? '' : `${values.kind === 'prefix' ? '/temp' : ''}?value=21.5`;
      // A device shows nobody its errors, so the page checks that the ring can count.
      const warnings = values.kind !== 'count' ? [] : await call('add_count', { key: values.count, by: 0 })
        .then(() => [], (error) => [make('p', { class: 'fault' }, `The webhook cannot count yet. ${error.message}`)]);
      reveal(`Webhook ${name}`, [...warnings, 'Copy this URL into the device now. It is not shown again.', copyable(url),
        'To try it:', copyable(`curl "${url}${example}"`),
        ...lastStep(old), failover.advice()]);
      load();
    },
  });
}

/** @param {Link} [old] The link whose rights the new one gets. */
function newLink(old) {
  edit({
    title: old ? `Replace ${old.name}` : 'New UPnP link',
    word: 'Create',
    fields: old ? [{ ...NAME, value: nextName(old.name), hint: `It has the same rights: ${rightsOf(old)}.` }]
      : [NAME, { name: 'scope', label: 'Allowed to', options: SCOPES.slice(0, 2) }, { name: 'prefix', label: 'Prefix', hint: 'For example `lamp/`.' }],
    async submit(values) {
      const { scope, prefix } = old ?? values;
      const { name, path } = await call('create_link', { name: values.name, scope, prefix });
      reveal(`UPnP link ${name}`, ['Give the control point this description URL now. It is not shown again.', copyable(`http://${host()}${path}`),
        ...lastStep(old), failover.advice()]);
      load();
    },
  });
}
