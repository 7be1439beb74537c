/**
 * Acceptance tests for the loss of machines in a cluster with three controllers. The `e2e` stage
 * runs them briefly, and the soak runs them at full length.
 *
 * On a busy machine, a leader can lose its lease at any time. The tests therefore retry requests,
 * and only the soak asserts recovery times.
 */

import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, describe, type TestContext, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { rule } from '../../../src/core/policy/testing.ts';
import { toMusterError } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/testing/random.ts';
import { testDiskSkipReason } from '../../../src/platform/store/testing/disk.ts';
import { postgresSkipReason, startPostgres, type TestPostgres } from '../../support/postgres.ts';
import { checkRecovery } from '../../support/recovery-times.ts';
import { seed } from '../../support/soak.ts';
import { until } from '../../support/until.ts';
import { untilLeader, untilRedundant } from './controllers.ts';
import type { MusterNode, StartOptions } from './muster-node.ts';
import { TaskStream } from './task-stream.ts';
import { type TestBed, untilOnline, useTestBed } from './test-bed.ts';
import { secondsSinceBoot, Witness } from './witness.ts';

/** A witness that has written nothing for this many seconds has been stopped. */
const silenceS = 2;

/** Half of the default lease, which shortens each failover. The soak measures the default. */
export const shortLeaseEnv = { MUSTER_CONTROLLERS_LEASE: '5s' };

export interface Intensity {
  /** Settings of all nodes, as environment variables. */
  readonly env: Readonly<Record<string, string>>;
  /** How many times the leader loses power. */
  readonly powerCuts: number;
  /** The shortest freeze. A freeze also lasts until another controller leads. */
  readonly freezeMs: number;
  /**
   * A partition lasts until the worker has stopped its exclusive task, after about 30 s, or until the
   * majority has restarted that task, after about 60 s.
   */
  readonly partitionUntil: 'stopped' | 'restarted';
}

/** Three controllers with their own disks, and a worker through which the tests use the cluster. */
interface Cluster {
  readonly bed: TestBed;
  readonly controllers: readonly MusterNode[];
  readonly worker: MusterNode;
  readonly options: StartOptions;
  /** A directory that every task can write to. */
  readonly traces: string;
}

export function describeMachineLossOnEtcd({
  env,
  powerCuts,
  freezeMs,
  partitionUntil,
}: Intensity): void {
  describe('machine loss with etcd', { skip: testDiskSkipReason() }, () => {
    let cluster: Cluster;
    useTestBed(async (bed) => {
      cluster = await startCluster(bed, { env });
    });

    test(`no task is lost or completed twice in ${powerCuts} power cuts of the leader`, (context) =>
      cutLeaders(cluster, powerCuts, context));
    test('a replicated region is served after the leader, its primary, loses power', (context) =>
      cutLeaderWithRegion(cluster, context));
    test('a frozen leader commits nothing, and an exclusive task keeps running', () =>
      freezeLeader(cluster, freezeMs));
    test('a leader that is partitioned with a worker commits nothing, and no exclusive task runs twice', () =>
      partitionLeader(cluster, partitionUntil));
    test('without a majority, nothing is acknowledged and running work continues', () =>
      cutMajority(cluster));
    test(`the cluster recovers when all machines return with new addresses (MUSTER_TEST_SEED=${seed})`, () =>
      moveAllMachines(cluster));
    test('a policy from before the failovers is still enforced', () => checkPolicy(cluster));
    test('afterwards, the CA can be replaced and a new machine joins', () =>
      regenerateAndJoin(cluster));
  });
}

export function describeMachineLossOnPostgres({
  env,
  powerCuts,
  freezeMs,
}: Omit<Intensity, 'partitionUntil'>): void {
  describe('machine loss with PostgreSQL', {
    skip: testDiskSkipReason() || postgresSkipReason,
  }, () => {
    let cluster: Cluster;
    let postgres: TestPostgres | undefined;
    after(() => postgres?.stop());
    useTestBed(async (bed) => {
      const machine = await bed.machine('database');
      const wrapper = ['nsenter', `--target=${machine.firstPid}`, '--net', '--'];
      postgres = await startPostgres({ host: bed.lan.addressOf(machine), wrapper });
      const store = {
        MUSTER_STORE: postgres.url(await postgres.createDatabase()),
        MUSTER_STORE_PASSWORD_FILE: postgres.passwordFile,
      };
      cluster = await startCluster(bed, { env: { ...env, ...store } });
    });

    test(`no task is lost or completed twice in ${powerCuts} power cuts of the leader`, (context) =>
      cutLeaders(cluster, powerCuts, context));
    test('a frozen leader commits nothing, and an exclusive task keeps running', () =>
      freezeLeader(cluster, freezeMs));
    test('a policy from before the failovers is still enforced', () => checkPolicy(cluster));
    test('afterwards, the CA can be replaced and a new machine joins', () =>
      regenerateAndJoin(cluster));
  });
}

async function startCluster(bed: TestBed, options: StartOptions): Promise<Cluster> {
  const names = ['one', 'two', 'three', 'worker'] as const;
  const [one, two, three, worker] = await bed.cluster(names, { ...options, hasDisk: true });
  await untilSuccess(one, 'controllers', 'add', 'two', 'three');
  const traces = await bed.sharedDirectory('traces');
  const policy = join(bed.directory, 'policy.toml');
  await writeFile(policy, rule('admit', 'task.name != "forbidden"'));
  await one.expect('policy', 'apply', policy);
  return { bed, controllers: [one, two, three], worker, options, traces };
}

async function cutLeaders(cluster: Cluster, count: number, context: TestContext): Promise<void> {
  const { bed, worker, traces } = cluster;
  const stream = new TaskStream(worker, traces);
  try {
    for (let cut = 1; cut <= count; cut++) {
      await untilHealthy(cluster);
      await stream.useSecret(`word${cut}`);
      await stream.untilProgress(performance.now());
      const { leader } = await rolesIn(cluster);
      const cutMs = performance.now();
      await bed.cutPower(leader);
      const offMs = performance.now();
      const { acceptedMs, completedMs } = await stream.untilProgress(offMs);
      checkRecovery(context, 'controller failover', acceptedMs + offMs - cutMs);
      context.diagnostic(
        `cut ${cut} (${leader.name}): completed a task after ${seconds(completedMs + offMs - cutMs)}`,
      );
      await boot(cluster, leader);
    }
  } finally {
    await stream.stop();
  }
  context.diagnostic(`verified ${await stream.verify()} tasks`);
}

async function cutLeaderWithRegion(cluster: Cluster, context: TestContext): Promise<void> {
  const { bed, worker } = cluster;
  await untilHealthy(cluster);
  const { leader } = await rolesIn(cluster);
  const flags = ['--replicas', '2', '--node', leader.name];
  const handle = (await untilSuccess(worker, 'mem', 'alloc', '1m', ...flags)).trim();
  const write = (value: string) => worker.muster(['mem', 'write', handle], { stdin: value });
  const read = () => untilSuccess(worker, 'mem', 'read', handle, '--length', '6');
  await until('the region is written', async () => (await write('before')).exitCode === 0);
  const cutMs = performance.now();
  await bed.cutPower(leader);
  assert.equal(await read(), 'before');
  checkRecovery(context, 'region failover with the leader', performance.now() - cutMs);
  await until('the region is written', async () => (await write('second')).exitCode === 0);
  await boot(cluster, leader);
  assert.equal(await read(), 'second');
}

async function freezeLeader(cluster: Cluster, freezeMs: number): Promise<void> {
  const { worker } = cluster;
  await untilHealthy(cluster);
  const exclusive = await startWitness(cluster, 'frozen', 'exclusive', worker.name);
  const { leader, followers } = await rolesIn(cluster);
  const client = await leader.client();
  await client.request('GET /status').catch(() => {});
  leader.machine.freeze();
  // This request waits in the socket, and the leader reads it before it learns of its successor.
  const stale = client.submitTask({ command: ['true'] }).catch(() => null);
  let current: string;
  try {
    await Promise.all([untilLeader(worker, followers), delay(freezeMs)]);
    current = await submit(worker, 'during-freeze');
  } finally {
    leader.machine.thaw();
  }
  const acknowledged = await stale;
  await untilHealthy(cluster);
  // The old leader may forward the request. If it acknowledged the task, its successor must have it.
  for (const id of [current, ...(acknowledged ? [acknowledged.id] : [])])
    await untilCompleted(leader, id);
  assert.equal((await exclusive.finish()).attempt, 1);
  assertNoOverlap(exclusive.witness);
}

async function partitionLeader(cluster: Cluster, end: Intensity['partitionUntil']): Promise<void> {
  const { bed, worker, controllers } = cluster;
  await untilHealthy(cluster);
  // The task starts on the worker, and may move to any other node later.
  for (const { name } of controllers) await untilSuccess(worker, 'nodes', 'drain', name);
  const exclusive = await startWitness(cluster, 'partitioned', 'exclusive');
  for (const { name } of controllers) await untilSuccess(worker, 'nodes', 'undrain', name);
  const { leader, followers } = await rolesIn(cluster);
  const [observer = leader] = followers;
  const minority = [leader, worker];
  const machines = minority.map(({ machine }) => machine);
  await bed.lan.separate(machines);
  const hasMoved = () =>
    exclusive.witness.traces().some(({ node }) => followers.some(({ name }) => name === node));
  // The worker stops the task only if the old leader acknowledges no more heartbeats.
  const hasStopped = () =>
    secondsSinceBoot() - (exclusive.witness.trace(1)?.lastSeen ?? 0) > silenceS;
  await Promise.all([
    ...minority.map((node) => assertRejected(node, 'in-minority')),
    untilLeader(observer, followers),
    until(`the task is ${end}`, end === 'stopped' ? hasStopped : hasMoved),
  ]);
  await bed.lan.healSeparation(machines);
  await untilHealthy(cluster);
  assert.ok(!(await taskNames(observer)).includes('in-minority'));
  assert.equal((await exclusive.finish()).exit_code, 5);
  assertNoOverlap(exclusive.witness);
}

async function cutMajority(cluster: Cluster): Promise<void> {
  const { bed, worker } = cluster;
  await untilHealthy(cluster);
  const running = await startWitness(cluster, 'majority', 'reschedule', worker.name);
  // The leader survives, because it is the only controller that could acknowledge by mistake.
  const { leader, followers } = await rolesIn(cluster);
  for (const node of followers) await bed.cutPower(node);
  const errors = await Promise.all(
    [leader, worker].map((node) => assertRejected(node, `without-majority-${node.name}`)),
  );
  const expected = [...followers.map(({ name }) => name), 'muster promote'];
  const untilExplained = (node: MusterNode) =>
    until(`the error on ${node.name} names the missing machines`, async () => {
      const { stderr } = await node.muster(['status']);
      for (const words of expected) assert.match(stderr, new RegExp(`\\b${words}\\b`));
      return true;
    });
  await Promise.all([leader, worker].map(untilExplained));
  const explainedAt = secondsSinceBoot();
  await until(
    'the task is still running',
    () => (running.witness.trace(1)?.lastSeen ?? 0) > explainedAt,
  );
  await Promise.all(followers.map((node) => boot(cluster, node)));
  await untilHealthy(cluster);
  assert.equal((await running.finish()).attempt, 1);
  // etcd may commit a write when its majority returns. The error must have mentioned that.
  const names = await taskNames(worker);
  for (const { name, text } of errors) if (names.includes(name)) assert.match(text, /\bmay\b/);
}

/** Boots the machines one at a time, in an order that depends on the seed. */
async function moveAllMachines(cluster: Cluster): Promise<void> {
  const { bed, worker, controllers } = cluster;
  await untilHealthy(cluster);
  const before = await submit(worker, 'before-move');
  const nodes = [...controllers, worker];
  await Promise.all(nodes.map((node) => bed.cutPower(node)));
  const random = new Random(seed);
  const ranked = nodes.map((node) => ({ node, rank: random.float() }));
  for (const { node } of ranked.toSorted((a, b) => a.rank - b.rank)) {
    bed.lan.renumber(node.machine);
    await boot(cluster, node);
  }
  await untilHealthy(cluster);
  await untilCompleted(worker, before);
  for (const { name } of nodes)
    await untilCompleted(worker, await submit(worker, `on-${name}`, '--on', name));
}

async function regenerateAndJoin(cluster: Cluster): Promise<void> {
  const { bed, worker, options } = cluster;
  await untilHealthy(cluster);
  const caPem = async () => (await worker.client()).caCertificate();
  const before = await caPem();
  await untilSuccess(worker, 'ca', 'regen', '--yes');
  await until('the worker has the new CA', async () => (await caPem()) !== before);
  const newcomer = await bed.node('newcomer');
  await until('the new machine has joined', async () => {
    const { code } = await (await worker.client()).request('POST /join/codes');
    await newcomer.up({ ...options, join: code });
    return true;
  });
  // The secret was stored before the first power cut.
  const flags = ['--on', 'newcomer', '--secret', 'word1'];
  assert.equal(await untilSuccess(worker, 'run', ...flags, '--', 'printenv', 'word1'), 'word1\n');
}

async function rolesIn({ worker, controllers }: Cluster) {
  const leader = await untilLeader(worker, controllers);
  return { leader, followers: controllers.filter((node) => node !== leader) };
}

/** Waits until all nodes are online, and the cluster would survive another failure. */
async function untilHealthy({ worker, controllers }: Cluster): Promise<void> {
  await untilOnline(worker, controllers.length + 1);
  await untilRedundant(worker);
}

/** Powers a machine on and starts its daemon, as a service manager would. */
async function boot({ bed, options }: Cluster, node: MusterNode): Promise<void> {
  await bed.powerOn(node);
  await node.up(options);
}

/** Repeats a CLI command until it succeeds, and returns its stdout. */
function untilSuccess(node: MusterNode, ...args: readonly string[]): Promise<string> {
  return until(`muster ${args.join(' ')} succeeds`, () => node.expect(...args));
}

/** Submits a task that does nothing, and returns its ID. */
function submit(node: MusterNode, name: string, ...flags: readonly string[]): Promise<string> {
  return until(`${name} is acknowledged`, () =>
    node.submit(['--idempotency-key', name, ...flags], 'true'),
  );
}

async function untilCompleted(node: MusterNode, id: string): Promise<void> {
  await node.untilTask(id, 'has completed', ({ state }) => state === 'completed');
}

async function taskNames(node: MusterNode) {
  const tasks = await until('the tasks are listed', async () =>
    (await node.client()).all('GET /tasks'),
  );
  return tasks.map(({ name }) => name);
}

/** Asserts that the submission of a task fails. Returns its name and the text of the error. */
async function assertRejected(node: MusterNode, name: string) {
  const submission = (await node.client()).submitTask({ name, command: ['true'] });
  await assert.rejects(submission, { code: /^(UNAVAILABLE|TIMEOUT)$/ });
  const { message, details = '' } = toMusterError(
    await submission.catch((error: unknown) => error),
  );
  return { name, text: `${message} ${details}` };
}

/** Starts a witness task, and waits until it runs. */
async function startWitness(
  { worker, traces }: Cluster,
  name: string,
  policy: 'exclusive' | 'reschedule',
  nodeName?: string,
) {
  const witness = new Witness(traces, name);
  const flags = [
    ...['--idempotency-key', name, '--isolation', 'limits', '--cpus', '0.05'],
    ...['--on-disconnect', policy, ...(nodeName === undefined ? [] : ['--on', nodeName])],
  ];
  const id = await until(`${name} is acknowledged`, () => worker.submit(flags, ...witness.command));
  await until(`${name} is running`, () => witness.traces().length > 0);
  const finish = () => {
    witness.stop();
    return worker.untilTask(id, 'has ended', ({ ended_at: endedAt }) => endedAt !== null);
  };
  return { witness, finish };
}

function assertNoOverlap(witness: Witness): void {
  const traces = witness.traces();
  for (const [index, { starts, firstSeen }] of traces.entries()) {
    assert.equal(starts, 1, JSON.stringify(traces));
    assert.ok(firstSeen > (traces[index - 1]?.lastSeen ?? 0), JSON.stringify(traces));
  }
}

function seconds(ms: number): string {
  return `${(ms / 1000).toFixed(1)} s`;
}

async function checkPolicy({ worker }: Cluster): Promise<void> {
  await until('the leader rejects the task', async () => {
    const { stderr } = await worker.muster(['run', '--name', 'forbidden', '--', 'true']);
    return stderr.includes('rejected by policy');
  });
}
