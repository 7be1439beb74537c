/** Tests the locks and the queue of installations, with the controller's module and a scripted installer. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { SkippingClock } from '../../lib/testing/skipping-clock.ts';
import { commitWith } from '../../platform/store/controller/collection.ts';
import { createMemoryStore } from '../../platform/store/testing/memory-store.ts';
import { packagesModule } from './controller-module.ts';
import { packageLimits } from './limits.ts';
import { planInstallation } from './model/installation.ts';
import { Environments } from './node/environments.ts';
import { installedListOf, summaryOf } from './node/installed-versions.ts';
import { installFailure } from './node/installer.ts';

const log = { debug() {}, info() {}, warn() {}, error() {} };
/** What micromamba 2 and uv 0.12 print. */
const errors = {
  outage:
    'error libmamba Failed to download package from http://m/noarch/jq-1-0.tar.bz2 (status 500)',
  refused: 'error: Request failed after 3 retries\n  cause: Connection refused (os error 111)',
  gone: 'error libmamba Failed to download package from http://m/noarch/jq-1-0.tar.bz2 (status 404)',
  unsolvable: 'error: No solution found when resolving dependencies',
};

/** A cluster whose mirror has one version of `jq` and of `pip:six`, and whose nodes solve for themselves. */
async function cluster() {
  const clock = new SkippingClock();
  const store = createMemoryStore();
  await store.open();
  const mirror = { versions: ['1'], error: '', runs: [] as string[], gate: Promise.resolve() };
  const tasks = new Map<string, object>();
  const module = packagesModule({ store, clock, log }, {
    links: {},
    tasks: {
      task: (id: string) => tasks.get(id),
      node: (id: string) => ({ id, isLent: id === 'lent' }),
      nodesFor: () => [],
      demandFor: (_spec: TaskSpec, account: string) => ({ account, role: 'admin' }),
    },
  } as never);
  await module.start?.();
  type Handlers = Record<string, (input: object, context: unknown) => Promise<unknown>>;
  let endpoints: Handlers = {};
  module.addEndpoints?.({ add: (_all: unknown, own: Handlers) => (endpoints = own) } as never);
  const send = async (nodeId: string, type: string, data: object) =>
    await (module.linkHandlers as Handlers)[type]?.(data, nodeId);
  const spec = { command: ['true'], packages: { names: ['jq', 'pip:six'] } };
  const call = { caller: { principal: { actor: 'ann' } }, commit: commitWith() };

  function node(nodeId: string) {
    const trees = new Map<string, string>();
    const deps = {
      clock,
      log,
      link: { request: (type: string, data: object) => send(nodeId, type, data) },
      host: { settings: async () => ({ platform: 'linux-64' }) },
      capacity: () => ({ cpus: 1, memoryBytes: 1 << 30 }),
      workFiles: {
        keepTrees() {},
        saveTree: async (_job: unknown, name: string, record: string) => trees.set(name, record),
        async findSavedTree(_assignment: unknown, prefix: string) {
          const [name, record] = [...trees].find(([it]) => it.startsWith(prefix)) ?? [];
          return record && { name, record };
        },
      },
    };
    const environments = new Environments(deps as never, {
      plan: async ({ packages = {} }) => planInstallation(packages, undefined),
      needsConda: async () => true,
      solve: async () => ({ conda: [`conda-forge/noarch/jq-${mirror.versions.at(-1)}-0.tar.bz2`] }),
      async install({ account }, _plan, { conda = [], pip }, save) {
        mirror.runs.push(`${nodeId} ${account}`);
        await mirror.gate;
        const pins = pip ?? [`six==${mirror.versions.at(-1)}`];
        const lacks = (text = '') => !mirror.versions.includes(/\d/.exec(text)?.[0] ?? '');
        const error =
          mirror.error || (lacks(conda[0]) && errors.gone) || (lacks(pins[0]) && errors.unsolvable);
        if (error) throw installFailure(error, error);
        const list = installedListOf(
          conda,
          pins.map((pin) => `pip:${pin}`),
        );
        const activation = { path: [], env: {}, installed: summaryOf(list, []) };
        return await save({} as never, { activation, pins, list });
      },
    });
    /** Resolves with the packages of a new task. */
    return async (changes: object = {}, account = 'ann', abort = new AbortController().signal) => {
      const taskId = `t${tasks.size}`;
      const admitted = module.withRevision({ ...spec, ...changes }, account);
      tasks.set(taskId, { nodeId, attempt: 1, spec: admitted, owner: account });
      const assignment = { taskId, attempt: 1, spec: admitted, account, role: 'admin' };
      const attempt = { assignment, abort, isolationLevel: 'sandbox', reportProgress() {} };
      return (await environments.provide(attempt as never, undefined)).installed;
    };
  }

  /** Lets time pass until the promise has settled. */
  async function skipping<Result>(promise: Promise<Result>, each = () => {}): Promise<Result> {
    const pending = Symbol('pending');
    while ((await Promise.race([promise, turn(pending)])) === pending) {
      clock.skip(1000);
      each();
    }
    return await promise;
  }
  const request = async (name: string) => await endpoints[name]?.({ spec }, call);
  return { clock, mirror, node, send, request, skipping };
}

test('later nodes get the first versions, until the user upgrades them', async () => {
  const { mirror, node, request } = await cluster();
  const one = node('one');
  const two = node('two');
  assert.deepEqual(await request('versions'), []);
  const { sha256, versions } = await one();
  mirror.versions.push('2');
  assert.deepEqual((await two()).versions, ['jq=1', 'pip:six==1']);
  const first = { platform: 'linux-64', sha256, versions };
  assert.deepEqual(await request('versions'), [{ ...first, is_current: true }]);

  await request('upgrade');
  assert.deepEqual(await request('versions'), [{ ...first, is_current: false }]);
  for (const run of [one, two]) assert.deepEqual((await run()).versions, ['jq=2', 'pip:six==2']);
});

test('a lock whose files are gone is solved again, and all nodes follow', async () => {
  const { mirror, node } = await cluster();
  const one = node('one');
  await one();
  mirror.versions = ['2'];
  const replaced = await node('two')();
  assert.deepEqual([replaced.versions, replaced.is_replaced], [['jq=2', 'pip:six==2'], true]);
  mirror.versions.push('3');
  assert.deepEqual((await one()).versions, replaced.versions);
});

test('a lent node neither provides nor replaces a lock, and reads only those of its attempts', async () => {
  const { mirror, node, send } = await cluster();
  await node('lent')();
  mirror.versions = ['2'];
  const one = node('one');
  assert.equal((await one()).is_replaced, undefined);
  const query = { task_id: 't1', attempt: 1, platform: 'linux-64', needs_conda: true };
  const { key } = (await send('one', 'package_lock_request', query)) as { key: string };
  mirror.versions = ['3'];
  assert.equal((await node('lent')()).is_replaced, true);
  assert.deepEqual((await one()).versions, ['jq=2', 'pip:six==2']);
  for (const [type, data] of [
    ['package_lock_request', { ...query, key }],
    ['package_lock_offer', { key, lock: {} }],
  ] as const)
    await assert.rejects(send('another', type, data), { code: 'UNAVAILABLE' });
});

test('an outage delays all waiting tasks, which share each try', async () => {
  const { clock, mirror, node, skipping } = await cluster();
  const one = node('one');
  mirror.error = errors.outage;
  const endMs = clock.now() + 2 * packageLimits.mirrorUnreachableMsMax;
  const results = await skipping(Promise.all([one(), one(), one()]), () => {
    if (clock.now() > endMs) mirror.error = '';
  });
  assert.deepEqual(
    results.map(({ count }) => count),
    [2, 2, 2],
  );
  assert.ok(mirror.runs.length < 10, `${mirror.runs.length} installations`);
});

test('a long outage fails the task, and any other error does so at once', async () => {
  for (const [error, runs] of [
    [errors.outage, 12],
    [errors.refused, 3],
    [errors.unsolvable, 1],
  ] as const) {
    const { mirror, node, skipping } = await cluster();
    mirror.error = error;
    await assert.rejects(skipping(node('one')()), /cannot install the packages/);
    assert.ok(runs === 1 ? mirror.runs.length === 1 : mirror.runs.length > 1, error);
    assert.ok(mirror.runs.length <= runs, error);
  }
});

test('each account has its own queue, which skips installations that no task awaits', async () => {
  const { mirror, node } = await cluster();
  const one = node('one');
  const gate = Promise.withResolvers<void>();
  mirror.gate = gate.promise;
  const cancel = new AbortController();
  const first = one();
  const cancelled = one({ env: { UV_INDEX: 'a' } }, 'ann', cancel.signal).catch(() => 'cancelled');
  const last = one({ env: { UV_INDEX: 'b' } });
  const other = one({}, 'ben');
  while (!mirror.runs.includes('one ben')) await turn();
  assert.deepEqual(mirror.runs, ['one ann', 'one ben']);
  cancel.abort();
  assert.equal(await cancelled, 'cancelled');
  gate.resolve();
  await Promise.all([first, last, other]);
  assert.deepEqual(mirror.runs, ['one ann', 'one ben', 'one ann']);
});
