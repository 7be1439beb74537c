/**
 * Tests the controller against a compromised member: a node with a valid certificate that sends
 * arbitrary messages.
 */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after, test } from 'node:test';
import { GatewayReport } from '../../src/apps/gateway/model/access-log.ts';
import type { IdentityView } from '../../src/cluster/accounts/api/sessions.ts';
import { ManualClock } from '../../src/cluster/membership/enrolment/testing.ts';
import type { NodeView } from '../../src/core/nodes/api/nodes.ts';
import type { TaskView } from '../../src/core/tasks/api/tasks.ts';
import { linkProtocol } from '../../src/daemon/link-messages.ts';
import { startCluster } from '../../src/daemon/testing/setup.ts';
import { registration, TestWorker } from '../../src/daemon/testing/worker.ts';
import type { LineHandlers } from '../../src/lib/ports/network.ts';
import { Random } from '../../src/lib/testing/random.ts';
import { TestClient } from '../../src/platform/http/testing/client.ts';
import { documentedRoutes } from '../../src/platform/http/testing/routes.ts';
import { platformLimits } from '../../src/platform/limits.ts';
import { decodeLine } from '../../src/platform/link/model/line-codec.ts';
import { type LinkMessage, linkVersion } from '../../src/platform/link/model/messages.ts';
import { isSoak, seed } from '../support/soak.ts';
import { extremeValue } from './extreme-value.ts';

/** Number of times the hostile node reconnects. */
const rounds = isSoak ? 50 : 2;
/** Messages of each type that are sent before the API is checked. */
const messagesPerRound = 8;

/** Timers up to this long are treated as timeouts for a node's response. */
const responseMsMax = 10_000;

/**
 * A frozen clock, so that no node misses heartbeats on a busy host. Response timeouts fire after 20
 * ms.
 */
class FrozenClock extends ManualClock {
  override after(delayMs: number, callback: () => void): () => void {
    if (delayMs > responseMsMax) return super.after(delayMs, callback);
    const timer = setTimeout(callback, 20);
    return () => clearTimeout(timer);
  }
}

const clock = new FrozenClock();
const { cluster, client } = await startCluster({ clock });
const admin = await cluster.key('admin');
const honest = new TestWorker(cluster, await cluster.join('honest'));
const hostile = await cluster.join('liar');
after(() => honest.http.close());

/**
 * Endpoints that stream or block, or that only relay the response of a node.
 * retained-files.integration.test.ts covers hostile listings of files.
 */
const endless = /stream|attach|wait|logs|upgrade|retained-files|disk$/;

/**
 * Opens a link for the hostile node. It responds to half of the access log requests and to nothing
 * else.
 */
function openLink(random: Random): LineHandlers {
  const link = cluster.link({
    peerNodeId: hostile.nodeId,
    address: '127.0.0.9',
    backlogBytes: 0,
    write: (line) => {
      const { message_type: kind, message_id: id }: LinkMessage = JSON.parse(line);
      if (kind !== 'access_log_request' || random.integer(0, 1) === 0) return;
      const data = { original_message_id: id, result: extremeValue(GatewayReport, random) };
      const response = { ...JSON.parse(hostileMessage(linkProtocol.schemas.ack, random)), data };
      setImmediate(() => link.lines([JSON.stringify(response)]));
    },
    close: () => undefined,
  });
  return link;
}

async function submit(name: string): Promise<string> {
  const json = { name, command: ['true'], queue_if_unsatisfiable: true };
  const {
    status,
    text,
    json: response,
  } = await client.call('POST', '/api/v1/tasks', {
    key: admin,
    json,
  });
  assert.equal(status, 201, text);
  const task: TaskView = response.data;
  return task.id;
}

/** Returns a valid link message with extreme values, which sometimes refers to an existing task. */
function hostileMessage(
  schema: (typeof linkProtocol.schemas)[keyof typeof linkProtocol.schemas],
  random: Random,
): string {
  for (let count = 0; count < 10_000; count++) {
    const message = { ...(extremeValue(schema, random) as object), sender_id: hostile.nodeId };
    // The controller rejects any other link version before it reads the rest of a registration.
    const line = JSON.stringify(message, (key, value: object) =>
      key === 'data' && schema === linkProtocol.schemas.register
        ? { ...value, link_version: linkVersion }
        : value,
    );
    // Replace the generated task id and attempt number with ones that may exist.
    const task = random.pick([...tasks, 'none']);
    const about = line
      .replace(/"task_id":"[^"]*"/g, `"task_id":"${task}"`)
      .replace(/"attempt":\d[^,}]*/g, `"attempt":${random.integer(1, 2)}`);
    if (decodeLine(linkProtocol, about).ok) return about;
  }
  return assert.fail(`extreme-value.ts generates no valid message for ${JSON.stringify(schema)}`);
}

const tasks: string[] = [];

/** Runs a CLI command as an admin, and asserts that it succeeds. */
async function muster(...argv: readonly string[]): Promise<void> {
  const json = { argv };
  const response = await client.call('POST', '/api/v1/commands', { key: admin, json });
  const { exit_code: exitCode, stderr }: { exit_code: number; stderr: string } = response.json.data;
  assert.equal(exitCode, 0, `muster ${argv.join(' ')}: ${stderr}`);
}

/** Returns the first chunk of an event stream. */
async function firstChunkOf(path: string): Promise<string> {
  const { body } = await client.open('GET', path, { key: admin });
  const [chunk] = (await once(body, 'data')) as [Buffer];
  body.destroy();
  return chunk.toString();
}

test(`a hostile node cannot break any API view or CLI listing (MUSTER_TEST_SEED=${seed})`, async () => {
  const random = new Random(seed);
  const held = await submit('held');
  assert.equal((await honest.run()).task_id, held);
  tasks.push(held, await submit('waits'));
  const views = (await documentedRoutes(client, admin)).filter(
    ({ method, path }) => method === 'GET' && !endless.test(path),
  );
  assert.ok(views.length > 30);
  for (let round = 0; round < rounds; round++) {
    const link = openLink(random);
    link.lines([hostileMessage(linkProtocol.schemas.register, random)]);
    for (const schema of Object.values(linkProtocol.schemas)) {
      for (let count = 0; count < messagesPerRound; count++)
        link.lines([hostileMessage(schema, random)]);
    }
    for (const { path } of views) {
      for (const id of [hostile.nodeId, random.pick(tasks)]) {
        const url = path.replace('{id}', id).replace(/\{[^}]+\}/g, 'x');
        const { status, text } = await client.call('GET', url, { key: admin });
        assert.ok(status < 500, `round ${round}, ${url}: ${text}`);
      }
    }
    for (const list of ['devices', 'tasks']) {
      assert.match(await firstChunkOf(`/stream/${list}`), /^(id|event|data|retry|:)/, list);
    }
    // Refer to the hostile node by id, because it can report any name.
    const commands = ['status', 'nodes list', `nodes show ${hostile.nodeId}`, 'gpus', 'tasks list'];
    for (const command of commands) await muster(...command.split(' '));
    const { json } = await client.call('GET', '/api/v1/nodes', { key: admin });
    const nodes: readonly NodeView[] = json.data;
    const other = nodes.find(({ name }) => name === 'honest');
    assert.equal(other?.state, 'online', `round ${round}: ${other?.cause}`);
    const shown = await client.call('GET', `/api/v1/tasks/${held}`, { key: admin });
    const { state, attempt }: TaskView = shown.json.data;
    assert.deepEqual([state, attempt], ['running', 1], 'the task must stay on the honest node');
    link.closed(null);
  }
});

test('a member with too many outstanding requests is disconnected', () => {
  const random = new Random(seed);
  let isClosed = false;
  const link = cluster.link({
    peerNodeId: hostile.nodeId,
    address: '127.0.0.9',
    backlogBytes: 0,
    write: () => undefined,
    close: () => (isClosed = true),
  });
  const register: LinkMessage = JSON.parse(hostileMessage(linkProtocol.schemas.register, random));
  // A boot id that differs from the previous one would be rejected as a second daemon.
  link.lines([JSON.stringify({ ...register, data: { ...register.data, boot: undefined } })]);
  const routeRequest = hostileMessage(linkProtocol.schemas.memory_route_request, random);
  link.lines(Array.from({ length: platformLimits.linkPendingRequestsMax }, () => routeRequest));
  assert.equal(isClosed, false);
  link.lines(Array.from({ length: 1000 }, () => routeRequest));
  assert.equal(isClosed, true);
  link.closed(null);
});

test('forged forwarding headers give a member no role', async () => {
  const http = new TestClient(cluster.apiServer, hostile.credentials);
  after(() => http.close());
  const headers = { 'x-muster-forwarded-for': 'local' };
  const call = (method: string, path: string, json: unknown) =>
    http.call(method, path, { headers, ...(method !== 'GET' && { json }) });
  assert.equal((await call('GET', '/api/v1/session', {})).status, 401);
  const routes = await documentedRoutes(client, admin);
  const privileged = routes.filter(({ description }) =>
    description.startsWith('Requires the `admin` role'),
  );
  assert.ok(privileged.length > 20);
  for (const { method, path, description } of privileged) {
    if (/node certificate/.test(description)) continue;
    const { status, text } = await call(method, path.replace(/\{[^}]+\}/g, hostile.nodeId), {});
    assert.ok([400, 401].includes(status), `${method} ${path}: ${status} ${text}`);
  }
  for (const task of tasks) {
    const { status, text } = await call('POST', `/api/v1/tasks/${task}/cancel`, {});
    assert.equal(status, 401, text);
  }
});

test('a member can replicate regions only for owners who have accessed its memory', async () => {
  // Use a new cluster, so that messages from the earlier tests cannot affect this one.
  const fresh = await startCluster();
  const other = new TestWorker(fresh.cluster, await fresh.cluster.join('honest'));
  after(() => other.http.close());
  const primary = await fresh.cluster.join('liar');
  const memory = { port: 1, ticket: 'ticket:1', lent_bytes: 2 ** 30, used_bytes: 0 };
  const pending = new Map<string, (response: LinkMessage) => void>();
  const link = fresh.cluster.link({
    peerNodeId: primary.nodeId,
    address: '127.0.0.9',
    backlogBytes: 0,
    close: () => undefined,
    write: (line) => {
      const message: LinkMessage = JSON.parse(line);
      const about = { original_message_id: message.message_id, result: memory };
      if (message.message_type === 'memory_access_request') setImmediate(() => send('ack', about));
      if (message.message_type !== 'ack' && message.message_type !== 'error') return;
      pending.get(message.data.original_message_id ?? '')?.(message);
    },
  });
  let count = 0;
  const send = (kind: string, data: object) => {
    count += 1;
    const about = { message_type: kind, message_id: `m${count}`, timestamp: '' };
    const { promise, resolve } = Promise.withResolvers<LinkMessage>();
    pending.set(`m${count}`, resolve);
    link.lines([JSON.stringify({ ...about, sender_id: primary.nodeId, target_id: 'c', data })]);
    return promise;
  };
  await send('register', registration);
  const handle = `${primary.nodeId.slice(0, 4)}000000000001`;
  const copyFor = (owner: string) =>
    send('replica_placement_request', { handle, owner, size_bytes: 1 });
  const key = await fresh.cluster.key('submitter');
  const identity: IdentityView = (await fresh.client.call('GET', '/api/v1/session', { key })).json
    .data;
  for (const owner of ['user:anna', identity.actor, 'node:honest']) {
    const { message_type: kind, data } = await copyFor(owner);
    assert.deepEqual([kind, 'code' in data && data.code], ['error', 'PERMISSION_DENIED'], owner);
  }
  const json = { node: primary.nodeId, size_bytes: 1 };
  const { status, text } = await fresh.client.call('POST', '/api/v1/memory/access', { key, json });
  assert.equal(status, 200, text);
  assert.equal((await copyFor('user:anna')).message_type, 'error');
  const [copied, accessRequest] = await Promise.all([
    copyFor(identity.actor),
    other.respond('memory_access_request', { ...memory, holding: 'none' }),
  ]);
  assert.equal(copied.message_type, 'ack', JSON.stringify(copied));
  // The backup node trusts this principal from the controller, not what the primary claims.
  assert.deepEqual(accessRequest, {
    principal: `replica:${primary.nodeId}\n${handle}\n0\n${identity.actor}`,
    handle,
  });
  link.closed(null);
});

test('the CLI can remove a hostile member regardless of what it reported', async () => {
  const random = new Random(seed);
  openLink(random).lines([hostileMessage(linkProtocol.schemas.register, random)]);
  await muster('nodes', 'remove', hostile.nodeId, '--yes', '--accept-loss');
  const { text } = await client.call('GET', '/api/v1/nodes', { key: admin });
  assert.ok(!text.includes(hostile.nodeId), text);
});
