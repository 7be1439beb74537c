import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after, test } from 'node:test';
import type { IdentityView } from '../../src/accounts/api/sessions.ts';
import { ManualClock } from '../../src/cluster/enrolment/testing/cluster.ts';
import type { NodeView } from '../../src/cluster/nodes/api.ts';
import { startCluster } from '../../src/daemon/testing/setup.ts';
import { registration, TestWorker } from '../../src/daemon/testing/worker.ts';
import { GatewayReport } from '../../src/gateway/model/access-log.ts';
import { limits } from '../../src/lib/limits.ts';
import type { LineHandlers } from '../../src/lib/ports/network.ts';
import { Random } from '../../src/lib/testing/random.ts';
import { TestClient } from '../../src/platform/http/testing/client.ts';
import { documentedRoutes } from '../../src/platform/http/testing/routes.ts';
import { decodeLine } from '../../src/platform/link/model/line-codec.ts';
import {
  type LinkMessage,
  linkMessages,
  linkVersion,
} from '../../src/platform/link/model/messages.ts';
import type { TaskView } from '../../src/tasks/api/tasks.ts';
import { isSoak, seed } from '../support/soak.ts';
import { extremeValue } from './extreme-value.ts';

/** A member machine with a valid certificate that lies in every field, and sends what it likes. */

/** So often it begins anew. */
const rounds = isSoak ? 50 : 2;
/** Of each kind of message, before somebody looks. */
const messagesPerRound = 8;

/** How long a node may take to answer, at most. */
const answerMsMax = 10_000;

/** It stands still: on a busy machine nobody falls silent. Who waits for an answer soon gives up. */
class StillClock extends ManualClock {
  override after(delayMs: number, callback: () => void): () => void {
    if (delayMs > answerMsMax) return super.after(delayMs, callback);
    const timer = setTimeout(callback, 20);
    return () => clearTimeout(timer);
  }
}

const clock = new StillClock();
const { cluster, client } = await startCluster({ clock });
const admin = await cluster.key('admin');
const honest = new TestWorker(cluster, await cluster.join('honest'));
const liar = await cluster.join('liar');
after(() => honest.http.close());

/** What goes on, or waits for something to happen. */
const endless = /stream|attach|wait|logs/;

/** A link of the liar, who answers every other question about its gateway, and no others. */
function openLink(random: Random): LineHandlers {
  const link = cluster.link({
    peerNodeId: liar.nodeId,
    address: '127.0.0.9',
    backlogBytes: 0,
    write: (line) => {
      const { message_type: kind, message_id: id }: LinkMessage = JSON.parse(line);
      if (kind !== 'access_log_request' || random.integer(0, 1) === 0) return;
      const data = { original_message_id: id, result: extremeValue(GatewayReport, random) };
      const answer = { ...JSON.parse(lie(linkMessages.ack, random)), data };
      setImmediate(() => link.lines([JSON.stringify(answer)]));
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
    json: answer,
  } = await client.call('POST', '/api/v1/tasks', {
    key: admin,
    json,
  });
  assert.equal(status, 201, text);
  const task: TaskView = answer.data;
  return task.id;
}

/** What the liar says: a line that is accepted, sometimes of a task that is there. */
function lie(schema: (typeof linkMessages)[keyof typeof linkMessages], random: Random): string {
  for (;;) {
    const message = { ...(extremeValue(schema, random) as object), sender_id: liar.nodeId };
    // The controller rejects any other link version before it reads the rest of a registration.
    const line = JSON.stringify(message, (key, value: object) =>
      key === 'data' && schema === linkMessages.register
        ? { ...value, link_version: linkVersion }
        : value,
    );
    // Its attempt at one of the tasks, in place of the task that it made up.
    const task = random.pick([...tasks, 'none']);
    const about = line
      .replace(/"task_id":"[^"]*"/g, `"task_id":"${task}"`)
      .replace(/"attempt":\d[^,}]*/g, `"attempt":${random.integer(1, 2)}`);
    if (decodeLine(about).ok) return about;
  }
}

const tasks: string[] = [];

/** The command line, as an admin runs it. */
async function muster(...argv: readonly string[]): Promise<void> {
  const json = { argv };
  const answer = await client.call('POST', '/api/v1/command', { key: admin, json });
  const { exit_code: exitCode, stderr }: { exit_code: number; stderr: string } = answer.json.data;
  assert.equal(exitCode, 0, `muster ${argv.join(' ')}: ${stderr}`);
}

/** What those who follow a list are shown first. */
async function beginningOf(path: string): Promise<string> {
  const { body } = await client.open('GET', path, { key: admin });
  const [chunk] = (await once(body, 'data')) as [Buffer];
  body.destroy();
  return chunk.toString();
}

test(`whatever a member says of itself, everybody sees everything (MUSTER_TEST_SEED=${seed})`, async () => {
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
    link.lines([lie(linkMessages.register, random)]);
    for (const schema of Object.values(linkMessages)) {
      for (let count = 0; count < messagesPerRound; count++) link.lines([lie(schema, random)]);
    }
    for (const { path } of views) {
      for (const id of [liar.nodeId, random.pick(tasks)]) {
        const url = path.replace('{id}', id).replace(/\{[^}]+\}/g, 'x');
        const { status, text } = await client.call('GET', url, { key: admin });
        assert.ok(status < 500, `round ${round}, ${url}: ${text}`);
      }
    }
    for (const list of ['devices', 'tasks']) {
      assert.match(await beginningOf(`/stream/${list}`), /^(id|event|data|retry|:)/, list);
    }
    // It may call itself as it likes.
    const commands = ['status', 'nodes list', `nodes show ${liar.nodeId}`, 'gpus', 'tasks list'];
    for (const command of commands) await muster(...command.split(' '));
    const { json } = await client.call('GET', '/api/v1/nodes', { key: admin });
    const nodes: readonly NodeView[] = json.data;
    const other = nodes.find(({ name }) => name === 'honest');
    assert.equal(other?.state, 'online', `round ${round}: ${other?.cause}`);
    const shown = await client.call('GET', `/api/v1/tasks/${held}`, { key: admin });
    const { state, attempt }: TaskView = shown.json.data;
    assert.deepEqual([state, attempt], ['running', 1], 'another node has this task');
    link.closed(null);
  }
});

test('who asks without end, and waits for no answer, is cut off', () => {
  const random = new Random(seed);
  let isClosed = false;
  const link = cluster.link({
    peerNodeId: liar.nodeId,
    address: '127.0.0.9',
    backlogBytes: 0,
    write: () => undefined,
    close: () => (isClosed = true),
  });
  const register: LinkMessage = JSON.parse(lie(linkMessages.register, random));
  // One that names another start than before would be taken for a second daemon.
  link.lines([JSON.stringify({ ...register, data: { ...register.data, boot: undefined } })]);
  const question = lie(linkMessages.memory_route_request, random);
  link.lines(Array.from({ length: limits.linkQuestionsMax }, () => question));
  assert.equal(isClosed, false);
  link.lines(Array.from({ length: 1000 }, () => question));
  assert.equal(isClosed, true);
  link.closed(null);
});

test('whomever it claims to speak for, it gets no more than its people may', async () => {
  const http = new TestClient(cluster.door, liar.credentials);
  after(() => http.close());
  const headers = { 'x-muster-forwarded-for': '127.0.0.1', 'x-muster-local': 'admin' };
  const call = (method: string, path: string, json: unknown) =>
    http.call(method, path, { headers, ...(method !== 'GET' && { json }) });
  const who: IdentityView = (await call('GET', '/api/v1/session', {})).json.data;
  assert.match(who.actor, /^node:/);
  assert.equal(who.role, 'submitter');
  const routes = await documentedRoutes(client, admin);
  const closed = routes.filter(({ description }) =>
    /^Requires the `(operator|admin)` role/.test(description),
  );
  assert.ok(closed.length > 20);
  for (const { method, path, description } of closed) {
    if (/node certificate/.test(description)) continue;
    const { status, text } = await call(method, path.replace(/\{[^}]+\}/g, liar.nodeId), {});
    assert.ok([400, 403].includes(status), `${method} ${path}: ${status} ${text}`);
  }
  for (const task of tasks) {
    const { status, text } = await call('POST', `/api/v1/tasks/${task}/cancel`, {});
    assert.equal(status, 403, text);
  }
});

test('nobody keeps copies of regions for it but those of who has come to its memory', async () => {
  // What was asked and lied before is not to be taken for what is asked here.
  const own = await startCluster();
  const other = new TestWorker(own.cluster, await own.cluster.join('honest'));
  after(() => other.http.close());
  const primary = await own.cluster.join('liar');
  const memory = { port: 1, ticket: 'ticket:1', lent_bytes: 2 ** 30, used_bytes: 0 };
  const answers = new Map<string, (answer: LinkMessage) => void>();
  const link = own.cluster.link({
    peerNodeId: primary.nodeId,
    address: '127.0.0.9',
    backlogBytes: 0,
    close: () => undefined,
    write: (line) => {
      const message: LinkMessage = JSON.parse(line);
      const about = { original_message_id: message.message_id, result: memory };
      if (message.message_type === 'memory_access_request') setImmediate(() => say('ack', about));
      if (message.message_type !== 'ack' && message.message_type !== 'error') return;
      answers.get(message.data.original_message_id ?? '')?.(message);
    },
  });
  let count = 0;
  const say = (kind: string, data: object) => {
    count += 1;
    const about = { message_type: kind, message_id: `m${count}`, timestamp: '' };
    const { promise, resolve } = Promise.withResolvers<LinkMessage>();
    answers.set(`m${count}`, resolve);
    link.lines([JSON.stringify({ ...about, sender_id: primary.nodeId, target_id: 'c', data })]);
    return promise;
  };
  await say('register', registration);
  const handle = `${primary.nodeId.slice(0, 4)}000000000001`;
  const copyFor = (owner: string) =>
    say('replica_placement_request', { handle, owner, size_bytes: 1 });
  const key = await own.cluster.key('submitter');
  const who: IdentityView = (await own.client.call('GET', '/api/v1/session', { key })).json.data;
  for (const owner of ['user:anna', who.actor, 'node:honest']) {
    const { message_type: kind, data } = await copyFor(owner);
    assert.deepEqual([kind, 'code' in data && data.code], ['error', 'PERMISSION_DENIED'], owner);
  }
  const json = { node: primary.nodeId, size_bytes: 1 };
  const { status, text } = await own.client.call('POST', '/api/v1/memory/access', { key, json });
  assert.equal(status, 200, text);
  assert.equal((await copyFor('user:anna')).message_type, 'error');
  const [copied, asked] = await Promise.all([
    copyFor(who.actor),
    other.answer('memory_access_request', { ...memory, holding: 'none' }),
  ]);
  assert.equal(copied.message_type, 'ack', JSON.stringify(copied));
  // The other machine goes by this, and not by what the primary says.
  assert.deepEqual(asked, {
    principal: `replica:${primary.nodeId}\n${handle}\n0\n${who.actor}`,
    handle,
  });
  link.closed(null);
});

test('it can be removed by the command line, whatever it has said', async () => {
  const random = new Random(seed);
  openLink(random).lines([lie(linkMessages.register, random)]);
  await muster('nodes', 'remove', liar.nodeId, '--yes');
  const { text } = await client.call('GET', '/api/v1/nodes', { key: admin });
  assert.ok(!text.includes(liar.nodeId), text);
});
