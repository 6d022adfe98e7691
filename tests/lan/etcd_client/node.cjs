// npm's etcd3, over gRPC, with all three boards as endpoints. mod.rs describes the environment.

const assert = require('node:assert/strict');
const { once } = require('node:events');
const fs = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');
const { Etcd3, EtcdLockFailedError, isRecoverableError } = require('etcd3');

const { LEADER, FOLLOWERS, TOKEN, CERTIFICATES, KILLED } = process.env;
const TIMEOUT_MS = 60_000;

/**
 * Polls a condition. Errors that the library calls recoverable, such as a dead endpoint, count as
 * false.
 * @param {string} what
 * @param {() => unknown} condition
 * @returns {Promise<void>}
 */
async function eventually(what, condition) {
  const deadline = Date.now() + TIMEOUT_MS;
  for (;;) {
    try {
      if (await condition()) return;
    } catch (error) {
      if (!isRecoverableError(error)) throw error;
    }
    assert(Date.now() < deadline, `timed out: ${what}`);
    await sleep(50);
  }
}

/**
 * @param {string[]} hosts
 * @returns {Etcd3}
 */
function connect(hosts) {
  if (!TOKEN) return new Etcd3({ hosts });
  const credentials = { rootCertificate: fs.readFileSync(CERTIFICATES) };
  return new Etcd3({ hosts, credentials, auth: { username: 'anyone', password: TOKEN } });
}

/** @returns {Promise<void>} */
async function main() {
  const followers = FOLLOWERS.split(',');
  const client = connect([LEADER, ...followers]);
  const [first, second] = followers.map((host) => connect([host]));
  /** @type {(from: string, to: string) => Promise<{succeeded: boolean}>} */
  const swap = (from, to) =>
    client.if('js/a', 'Value', '==', from).then(client.put('js/a').value(to)).commit();

  // This reports a connection that fails, which a watch would retry forever.
  assert.equal(await client.get('js/a').string(), null);

  /** @type {string[]} */
  const events = [];
  const watcher = await client.watch().prefix('js/').create();
  watcher.on('put', (pair) => events.push(`${pair.key}=${pair.value}`));
  watcher.on('delete', (pair) => events.push(`${pair.key} deleted`));
  await client.put('js/a').value('1');
  assert.equal((await swap('1', '2')).succeeded, true);
  assert.equal((await swap('1', '9')).succeeded, false);
  const lease = first.lease(30);
  lease.on('lost', assert.ifError);
  await lease.put('js/leased').value('x');
  const lock = await first.lock('js-lock').ttl(30).acquire();

  const winner = first.election('js', 30).campaign('first');
  await once(winner, 'elected');
  let succeeded = false;
  second.election('js', 30).campaign('second').on('elected', () => (succeeded = true));
  await eventually('two candidates', async () => {
    return (await client.getAll().prefix('election/js/').count()) === 2;
  });
  await eventually('three events', () => events.length >= 3);

  console.log('ready');
  await eventually('the leader is killed', () => fs.existsSync(KILLED));

  await eventually('a write', () => swap('2', '3'));
  const stored = await second.getAll().prefix('js/').strings();
  assert.deepEqual(stored, { 'js/a': '3', 'js/leased': 'x' });
  assert.equal((await lease.keepaliveOnce()).TTL, '30');
  await lease.revoke();
  await eventually('five events', () => events.length >= 5);
  assert.deepEqual(events, ['js/a=1', 'js/a=2', 'js/leased=x', 'js/a=3', 'js/leased deleted']);

  await assert.rejects(second.lock('js-lock').acquire(), EtcdLockFailedError);
  await lock.release();
  await second.lock('js-lock').acquire();
  assert.equal(succeeded, false);
  await winner.resign();
  await eventually('the second candidate is elected', () => succeeded);
}

main().then(
  () => process.exit(0),
  (error) => {
    console.error(error);
    process.exit(1);
  },
);
