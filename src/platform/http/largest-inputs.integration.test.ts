/**
 * Fills every text field that users can set to its maximum, and then calls every route that reads. A limit
 * that counts items but not their size shows as a route that holds much memory or blocks the controller.
 *
 * The fields and routes come from the OpenAPI document, so new ones are covered without a change here.
 */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { forServices, TestWorker } from '../../daemon/testing/worker.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { createSqliteStore } from '../store/sqlite/store.ts';
import { TestClient } from './testing/client.ts';
import { largestInputs, type Schema } from './testing/largest-inputs.ts';

const directory = mkdtempSync(join(tmpdir(), 'largest-inputs-'));
const store = createSqliteStore({ path: join(directory, 'muster.db') });
const { cluster, client } = await startCluster({ store });
const worker = new TestWorker(cluster, cluster.joined, { ...forServices, heartbeat_ms: 600_000 });
after(() => rmSync(directory, { recursive: true }));
const key = await cluster.login('owner');
const local = new TestClient(`${cluster.home}/muster.sock`);
after(() => local.close());

/** Leaves room in a spec for its other fields. */
const fieldBytes = taskLimits.specBytesMax - (32 << 10);
/** A route may handle one page of the largest tasks at a time. The test stores several pages. */
const pageBytes = taskLimits.pageSizeMax * taskLimits.specBytesMax;
const taskCount = 3 * taskLimits.pageSizeMax;
const env = Object.fromEntries(
  ['A', 'B', 'C', 'D'].map((name) => [name, 'a'.repeat(fieldBytes / 4)]),
);

interface ApiDocument {
  readonly components: { readonly schemas: Readonly<Record<string, Schema>> };
  readonly paths: Readonly<Record<string, { readonly get?: Operation; readonly post?: Operation }>>;
}
interface Operation {
  readonly parameters?: readonly { readonly name: string; readonly schema: { maximum?: number } }[];
  readonly requestBody?: {
    readonly content: Readonly<Record<string, { readonly schema: Schema }>>;
  };
}
const api: ApiDocument = JSON.parse(
  (await client.call('GET', '/api/v1/openapi.json', { key })).text,
);

const post = (path: string, json: unknown) => local.call('POST', `/api/v1/${path}`, { json });

async function create(path: string, json: unknown): Promise<string> {
  const response = await post(path, json);
  assert.ok(response.status < 300, response.text.slice(0, 1000));
  return Object(response.json.data).id;
}

const spec = { command: ['true'], requirements: { node: 'absent' }, queue_if_unsatisfiable: true };
const compose = JSON.stringify({
  services: { web: { image: `a@sha256:${'a'.repeat(64)}`, environment: env } },
});

/** A small valid request for each kind of resource. */
const resources: Readonly<Record<string, (name: string) => object>> = {
  tasks: () => spec,
  arrays: () => ({ spec, items: [{ values: ['a'] }] }),
  schedules: (name) => ({ spec: { ...spec, name }, cron: '0 3 1 1 *' }),
  services: (name) => ({ name, spec, replicas: 0 }),
  projects: (name) => ({ name, files: { 'compose.yaml': compose } }),
  'slurm/jobs': (name) => ({ spec, user: 'a', host: 'worker', paths: [], idempotency_key: name }),
  secrets: (name) => ({ name, value: 'a' }),
  keys: (name) => ({ name, role: 'viewer' }),
  'alerts/silences': () => ({ for_ms: 3_600_000 }),
};

/** The ids that replace `{id}` in the routes of each resource. */
const ids = new Map<string, string[]>([['nodes', ['first']]]);
const remember = (resource: string, id: string) =>
  ids.set(resource, [...(ids.get(resource) ?? []), id]);

const onePage = Array.from({ length: taskLimits.pageSizeMax }, () => env);
/** Relative to the CPU time for one page, so that a slow or busy machine passes too. */
const stallMsMax = 4 * (await costOf(async () => JSON.parse(JSON.stringify(onePage)))).stallMs;

test('the largest value of every field is accepted or rejected, without an internal error', async () => {
  let count = 0;
  for (const [resource, baseOf] of Object.entries(resources)) {
    const body = api.paths[`/api/v1/${resource}`]?.post?.requestBody?.content['application/json'];
    const inputsOf = (name: string) =>
      largestInputs(body?.schema ?? {}, baseOf(name), fieldBytes, api.components.schemas);
    await create(resource, baseOf('small'));
    let largest = { bytes: 0, id: '' };
    for (const { field, value } of inputsOf('unique-name')) {
      const text = JSON.stringify(value).replace('unique-name', `n${++count}`);
      const cost = await costOf(() => post(resource, JSON.parse(text)));
      const { status, json, text: reply } = cost.result;
      assert.ok(status < 500, `${resource} ${field}: ${reply.slice(0, 300)}`);
      assert.ok(cost.stallMs < stallMsMax, `${resource} ${field} stalls for ${cost.stallMs} ms`);
      const { id, name, project } = Object(json.data);
      if (status < 300 && text.length > largest.bytes)
        largest = { bytes: text.length, id: id ?? name ?? project.name };
    }
    assert.ok(largest.bytes > 0, `no large request for ${resource} was accepted`);
    remember(resource, largest.id);
  }
});

test('several pages of the largest tasks wait, and as many elements of a job array fail', async () => {
  for (let count = 0; count < taskCount; count += 10) {
    const tasks = Array.from({ length: 10 }, () => ({ ...spec, env }));
    await create('tasks/batch', { tasks });
    await create('slurm/jobs', { ...resources['slurm/jobs']?.(`job${count}`), spec: tasks[0] });
  }
  remember('tasks', await create('tasks', { ...spec, env }));
  const values = Array.from({ length: 8 }, (_, at) =>
    `${at}`.padEnd(taskLimits.argumentBytesMax - 100, 'a-b '),
  );
  const failing = { command: ['false'], max_retries: 0 };
  const arrays = [
    { count: 7, request: { spec: failing, items: Array.from({ length: 7 }, () => ({ values })) } },
    {
      count: taskCount,
      request: { spec: { ...failing, env }, array: { first: 1, last: taskCount } },
    },
  ];
  const tail = Buffer.alloc(taskLimits.outputTailBytesMax, 'a');
  const stderr = { size_bytes: tail.length, tail_base64: tail.toString('base64') };
  for (const { count, request } of arrays) {
    const id = await create('arrays', request);
    for (let left = count; left > 0;) {
      const attempt = await worker.run();
      if (cluster.queue.dispatcher.task(attempt.task_id)?.group?.id === id) left -= 1;
      worker.end(attempt, { exit_code: 1, stderr }, 'failed');
    }
    await until('the job array has ended', async () => {
      const { json } = await client.call('GET', `/api/v1/arrays/${id}`, { key });
      return Object(json.data).failed === count;
    });
    remember('arrays', id);
  }
});

function cpuMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1000;
}

/**
 * Runs `work`, and measures the most CPU time that this thread spends without serving its event loop, and the
 * most memory that it holds after a read of several tasks.
 */
async function costOf<Result>(work: () => Promise<Result>) {
  const cost = { stallMs: 0, bytes: 0 };
  let lastMs = cpuMs();
  function sampleStall(): void {
    cost.stallMs = Math.max(cost.stallMs, cpuMs() - lastMs);
    lastMs = cpuMs();
  }
  function liveBytes(): number {
    const startMs = cpuMs();
    Bun.gc(true);
    lastMs += cpuMs() - startMs;
    return process.memoryUsage().heapUsed;
  }
  let bytesBefore: number | undefined;
  async function sampled<Found>(limit: number, find: () => Promise<Found>): Promise<Found> {
    if (limit <= 1) return await find();
    bytesBefore ??= liveBytes();
    const found = await find();
    cost.bytes = Math.max(cost.bytes, liveBytes() - bytesBefore);
    return found;
  }
  const { tasks, elements } = store;
  store.tasks = (filter, page) => sampled(page.limit, () => tasks.call(store, filter, page));
  store.elements = (id, query) => sampled(query.limit, () => elements.call(store, id, query));
  const timer = setInterval(sampleStall, 1);
  try {
    const result = await work();
    sampleStall();
    return { result, ...cost };
  } finally {
    clearInterval(timer);
    Object.assign(store, { tasks, elements });
  }
}

/** Reads a response without keeping it, and returns its status. A stream is read until its first event. */
async function read(path: string): Promise<number> {
  const { statusCode, headers, body } = await client.open('GET', path, { key });
  const isStream = String(headers['content-type']).startsWith('text/event-stream');
  for await (const chunk of body) if (isStream && String(chunk).includes('data:')) break;
  return statusCode;
}

/** Routes that wait for an event or for a node. */
const waits =
  /\/(wait|connect|attach|logs|self-test|disk|upgrade|debug|access-log)$|executables|\/events$|retained|memory/;

function readingPaths(): string[] {
  return Object.entries(api.paths).flatMap(([route, { get }]) => {
    if (get === undefined || waits.test(route)) return [];
    const sizes = (get.parameters ?? []).filter(
      ({ name, schema }) => /^(page_size|limit)$/.test(name) && schema.maximum,
    );
    const query = sizes.map(({ name, schema }) => `${name}=${schema.maximum}`).join('&');
    const resource = /^\/api\/v1\/(.*)\/\{id\}[^{]*$/.exec(route)?.[1];
    const paths = route.includes('{')
      ? (ids.get(resource ?? '') ?? []).map((id) => route.replace('{id}', id))
      : [route];
    return paths.map((path) => `${path}?${query}`);
  });
}

test('no route holds much more than one page of tasks, or blocks the controller for long', async () => {
  const problems: string[] = [];
  for (const path of readingPaths()) {
    const { result: status, stallMs, bytes } = await costOf(() => read(path));
    if (status >= 500) problems.push(`${path} fails with ${status}`);
    if (stallMs > stallMsMax) problems.push(`${path} stalls for ${Math.round(stallMs)} ms`);
    if (bytes > 2.5 * pageBytes) problems.push(`${path} holds ${bytes >> 20} MiB`);
  }
  assert.deepEqual(problems, []);
});
