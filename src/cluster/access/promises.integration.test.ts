/**
 * Tests promises 1 to 3 of docs/concepts/security.md with generated sequences of requests.
 *
 * The model does not use the access table. Each caller signs its specs with a variable and its secrets with
 * their value, so the record of who influenced a launch also passes through rollbacks, retries and backups.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../tests/support/properties.ts';
import { seed } from '../../../tests/support/soak.ts';
import { until } from '../../../tests/support/until.ts';
import { storageNode, untilEnded } from '../../apps/backups/testing.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { mountedVolumesOf } from '../../domain/tasks/storage-spec.ts';
import { commitWith } from '../../platform/store/controller/collection.ts';

const { cluster, client } = await startCluster();
const { worker } = await storageNode(cluster, 'nas', { isolation_levels: [0, 1, 2, 3] });
void (async () => {
  for (;;) await worker.respond('volume_deleted', {});
})();
const { dispatcher } = cluster.queue;
const {
  accounts,
  volumes: { volumes },
  secrets: { secrets },
} = cluster.modules;

const { key } = await accounts.keys.create(
  { name: 'ci', role: 'admin', expiresInMs: null },
  commitWith(),
);
const callers = [
  { name: 'anna', actor: 'user:anna', isAdmin: true, key: await cluster.login('anna', 'admin') },
  { name: 'bob', actor: 'user:bob', isAdmin: false, key: await cluster.login('bob') },
  { name: 'eve', actor: 'user:eve', isAdmin: false, key: await cluster.login('eve') },
  { name: 'ci', actor: 'key:ci', isAdmin: true, key },
  { name: 'ticket', actor: 'key:ci', isAdmin: false, key: key.slice(0, 72) },
] as const;
type Caller = (typeof callers)[number];
const [anna, bob, eve, ci, ticket] = callers;
const isAdmin = (actor: string) => actor === anna.actor || actor === ci.actor;

const kinds = ['service', 'volume', 'secret'] as const;
type Kind = (typeof kinds)[number];
const nameOf = (kind: Kind, slot: string) => `${kind}${slot}`;
const ownerOf = (kind: Kind, name: string) =>
  ({ service: cluster.services, volume: volumes, secret: secrets })[kind].find(name)?.owner;

const image = `app@sha256:${'a'.repeat(64)}`;
/** What a spec can use, given the slot of the resources to refer to. */
const uses = {
  nothing: () => ({}),
  image: () => ({ image }),
  privileges: () => ({ image, container: { privileged: true } }),
  host: () => ({ isolation: 'none' }),
  hostNetwork: () => ({ host_network: true }),
  cache: () => ({ caches: ['pip'] }),
  volume: (slot) => ({ volumes: { [nameOf('volume', slot)]: '/other' } }),
  secret: (slot) => ({ secrets: { [nameOf('secret', slot)]: 'SECRET' } }),
  link: (slot) => ({ links: { [nameOf('service', slot)]: 80 } }),
  network: (slot) => ({
    project_network: { project: `net${slot}`, names: ['app'], networks: ['default'] },
  }),
} satisfies Record<string, (slot: string) => Partial<TaskSpec>>;

interface Step {
  readonly by: Caller;
  readonly other: Caller;
  readonly kind: Kind;
  /** Selects one service, volume, secret, task, job array and schedule of the sequence. */
  readonly slot: string;
  readonly spec: TaskSpec;
}

const none = () => ({});
const grant = ({ kind, slot }: Step) => ({ kind, name: nameOf(kind, slot) });
const repository = ({ by }: Step) => ({ to: 'nas', password_secret: by.name });

/** The body of each generated request. */
const generators: Readonly<Record<string, (step: Step) => object>> = {
  'POST /tasks': ({ spec }) => ({ ...spec, stdin: 'stream' }),
  'POST /tasks/batch': ({ spec }) => ({ tasks: [spec] }),
  'PUT /tasks/{id}/stdin': none,
  'POST /tasks/{id}/retry': none,
  'POST /tasks/{id}/cancel': none,
  'POST /arrays': ({ spec }) => ({ spec, array: { first: 1, last: 1 } }),
  'POST /arrays/{id}/cancel': none,
  'POST /arrays/{id}/retry': none,
  'POST /schedules': ({ spec }) => ({ spec, cron: '0 3 29 2 *' }),
  'POST /schedules/{id}/run': none,
  'POST /services': ({ slot, spec }) => ({ name: nameOf('service', slot), spec }),
  'POST /services/{id}/update': ({ spec }) => ({ change: spec }),
  'POST /services/{id}/rollback': none,
  'POST /services/{id}/restart': none,
  'POST /services/{id}/stop': none,
  'POST /services/{id}/start': none,
  'DELETE /services/{id}': none,
  'POST /secrets': ({ by, slot }) => ({ name: nameOf('secret', slot), value: by.name }),
  'DELETE /secrets/{id}': none,
  'POST /grants': (step) => ({
    ...grant(step),
    grantee: step.other.actor,
    access: step.kind === 'secret' ? 'read' : 'write',
  }),
  'POST /grants/accept': grant,
  'POST /applications/{id}/backup': repository,
  'POST /applications/{id}/restore': () => ({ accept_loss: true }),
};

/** Why the other changing endpoints that non-admins can call have no generator. */
const exemptions: Readonly<Record<string, RegExp>> = {
  'changes no work':
    /\/(plan|check|lookup|ping|pull|fetched|snapshots|room)$|\/(blobs|packages|session|sign|login|user|memory|notif)/,
  'only ends, delays or repeats what was admitted':
    /^DELETE|\/(cancel|pause|resume|revoke|timeout|scale|restart|acknowledge|reports)$/,
  'creates its tasks or services like a generated request': /\/(projects|slurm|command|spawn)/,
  'rejects every credential that could not submit the work itself': /\/arrays\/\{id\}\/items$/,
  'needs real files or a second node':
    /\/(volumes|applications)\/\{id\}\/(archive|move|replication|promote|backup-settings)$/,
};

test('every changing endpoint has a generator or an exemption', async () => {
  const { text } = await client.call('GET', '/api/v1/openapi.json', { key });
  const { paths }: { paths: Record<string, Record<string, { description?: string }>> } =
    JSON.parse(text);
  const routes = Object.entries(paths).flatMap(([path, methods]) =>
    Object.entries(methods)
      .filter(([, { description = '' }]) =>
        /^Requires (any|the `(viewer|submitter))/.test(description),
      )
      .map(([method]) => `${method.toUpperCase()} ${path.replace('/api/v1', '')}`),
  );
  const isExempt = (route: string) =>
    /^(GET|HEAD)/.test(route) || Object.values(exemptions).some((it) => it.test(route));
  assert.deepEqual(
    routes.filter((route) => !generators[route] && !isExempt(route)),
    [],
  );
});

/** Sends a request, repeats it with the approvals that it prints, and waits for its operation. */
async function send(by: Caller, route: string, json: object = {}) {
  const [method = '', path = ''] = route.split(' ');
  const call = (body: object) =>
    client.call(method, `/api/v1${path}`, {
      key: by.key,
      ...(method !== 'DELETE' && { json: body }),
    });
  const first = await call(json);
  // With `owner:NAME`, an admin would vouch for another account's code.
  const allow = [...first.text.matchAll(/--allow ([\w:-]+)/g)].map(([, name = '']) => name);
  if (allow.some((name) => name.startsWith('owner:'))) return undefined;
  const {
    status,
    text,
    json: body,
  } = first.status >= 400 && allow.length > 0 ? await call({ ...json, allow }) : first;
  assert.notEqual(status, 500, text);
  assert.ok(!by.isAdmin || status !== 403, `an admin was denied ${route}: ${text}`);
  if (status >= 400) return undefined;
  const { id }: { id: string } = body.data;
  if (path.startsWith('/applications') && (await untilEnded(client, key, id)).error)
    return undefined;
  return { id, allow };
}

/** `NAME ACTOR` for each grant that an owner or an admin has offered. */
const grants = new Set<string>();
/** The last task, job array and schedule of each slot. */
const created = new Map<string, { readonly id: string; readonly by: Caller }>();
const succeeded = new Set<string>();

const controls = (by: Caller, owner: string | undefined) =>
  owner === undefined || by.isAdmin || (by !== ticket && by.actor === owner);

async function perform(route: string, step: Step): Promise<void> {
  const { by, slot } = step;
  const [, collection = ''] = route.split('/');
  const kind = (
    { services: 'service', applications: 'service', secrets: 'secret', grants: step.kind } as const
  )[collection];
  const work = created.get(collection + slot);
  const name = kind ? nameOf(kind, slot) : (work?.id ?? 'none');
  const isCreation = !kind && !route.includes('{id}');
  const isEntitled =
    isCreation ||
    work?.by === by ||
    controls(by, kind ? ownerOf(kind, name) : work?.by.actor) ||
    (/(start|stop|accept)$/.test(route) && grants.has(`${name} ${by.actor}`));
  const result = await send(by, route.replace('{id}', name), generators[route]?.(step));
  if (result === undefined) return;
  assert.ok(isEntitled, `${by.name} was allowed ${route} on ${name}`);
  succeeded.add(route);
  if (isCreation && result.id) created.set(collection + slot, { id: result.id, by });
  if (route === 'POST /grants') grants.add(`${name} ${step.other.actor}`);
  for (const item of result.allow.filter((it) => it.startsWith('grant:')))
    grants.add(`${item.split(':').at(-1)} ${ownerOf('service', name)}`);
}

/** Checks everything that runs, or can start without another request. */
function checkLaunches(): void {
  const tasks = [...dispatcher.activeTasks()].filter(({ cancelReason }) => cancelReason === null);
  const launches = [...tasks, ...cluster.services.all.filter(({ isStopped }) => !isStopped)];
  for (const { id, owner, spec } of launches) {
    const check = (holds: unknown, problem: string) =>
      assert.ok(holds, `the work of ${owner} ${problem}: ${JSON.stringify(spec)}`);
    const authors = callers.filter(({ name }) => spec.env?.[`BY_${name}`]);
    for (const by of authors)
      check(by.isAdmin || by.actor === owner, `runs the code of ${by.name}`);
    for (const other of spec.project_network ? launches : [])
      if (other.spec.project_network?.project === spec.project_network?.project)
        check(
          other.owner === owner || [owner, other.owner].every(isAdmin),
          `shares a network with ${other.owner}`,
        );
    const secretNames = Object.keys(spec.secrets ?? {});
    for (const name of secretNames)
      for (const by of callers.filter((it) => secrets.holds(name, it.name)))
        check(controls(by, ownerOf('secret', name)), `has a secret from ${by.name}`);
    const isOfTicket = authors.includes(ticket);
    if (isAdmin(owner) && !isOfTicket) continue;

    const { role, isolationLevels } = dispatcher.demandFor(spec, owner);
    check(role !== 'admin' && !isolationLevels?.includes('container'), 'is placed as an admin’s');
    check(!spec.container?.privileged && spec.isolation !== 'none', 'leaves the sandbox');
    check(!(spec.host_network && dispatcher.task(id)?.nodeId), 'has the host network');
    check(!(isOfTicket && (spec.caches ?? spec.project_network)), 'shares state with an admin');
    const used = {
      service: Object.keys(spec.links ?? {}),
      volume: mountedVolumesOf(spec),
      secret: secretNames,
    };
    for (const kind of kinds)
      for (const name of used[kind]) {
        const holder = ownerOf(kind, name);
        check(
          !holder || (holder === owner && !isOfTicket) || grants.has(`${name} ${owner}`),
          `uses ${name} of ${holder}`,
        );
      }
  }
}

/** Removes a service and, unless other work uses it, its volume, as the loss of a cluster does. */
async function lose(slot: string): Promise<void> {
  const name = nameOf('service', slot);
  const { id = '' } = cluster.services.find(name) ?? {};
  await send(anna, `DELETE /services/${name}`);
  await until('the replicas have ended', () => dispatcher.tasksInGroup(id).length === 0);
  await client.call('DELETE', `/api/v1/volumes/${nameOf('volume', slot)}`, { key });
}

const specOf = (by: Caller, fields: Partial<TaskSpec>): TaskSpec => ({
  command: ['true'],
  env: { [`BY_${by.name}`]: 'yes' },
  resources: { cpus: 0.01 },
  ...fields,
});

/** Gives a slot one resource of each kind, so that most requests have a target. */
async function fill(slot: string, by: Caller): Promise<void> {
  const step = { by, other: by, kind: 'service', slot } as const;
  await perform('POST /services', {
    ...step,
    spec: specOf(by, { volumes: { [nameOf('volume', slot)]: '/data' } }),
  });
  for (const route of ['POST /secrets', 'POST /tasks'])
    await perform(route, { ...step, spec: specOf(by, {}) });
}

async function clear(): Promise<void> {
  for (const { name } of cluster.services.all) await send(anna, `DELETE /services/${name}`);
  for (const { id } of cluster.modules.schedules.schedules.all)
    await send(anna, `DELETE /schedules/${id}`);
  await Promise.allSettled(
    [...dispatcher.activeTasks()].map(({ id }) =>
      cluster.queue.cancel(id, 'the sequence has ended'),
    ),
  );
}

const callerIndex = fc.constantFrom(0, 1, 2, 3, 4);
const slots = fc.constantFrom('a', 'b');
const steps = fc.record({
  route: fc.oneof(
    { weight: 3, arbitrary: fc.constantFrom('recover', ...Object.keys(generators)) },
    { weight: 1, arbitrary: fc.constantFrom('POST /tasks', 'POST /services/{id}/update') },
  ),
  by: callerIndex,
  other: callerIndex,
  kind: fc.constantFrom(...kinds),
  slot: slots,
  use: fc.constantFrom(...Object.values(uses)),
  usedSlot: slots,
});

for (const by of [anna, bob, eve, ci])
  await send(by, 'POST /secrets', { name: by.name, value: 'password' });
let run = 0;
const property = fc.property(
  fc.array(steps, { minLength: 25, maxLength: 25 }),
  async (sequence) => {
    await clear();
    await fill(`${++run}a`, run % 2 ? anna : ci);
    await fill(`${run}b`, bob);
    for (const { route, kind, use, ...drawn } of sequence) {
      const by = callers[drawn.by];
      const other = callers[drawn.other];
      const slot = run + drawn.slot;
      const step = { by, other, kind, slot, spec: specOf(by, use(run + drawn.usedSlot)) };
      if (route === 'recover') {
        await perform('POST /applications/{id}/backup', step);
        await lose(slot);
        await perform('POST /applications/{id}/restore', { ...step, by: anna });
      } else await perform(route, step);
      checkLaunches();
    }
  },
);

for (let batch = 0; batch < 8; batch++)
  test(`no sequence of requests gives work more rights than its authors have (${batch})`, () =>
    fc.assert(property, {
      seed: seed + batch,
      numRuns: 4,
      endOnFailure: true,
      plugins: [fc.unbiased()],
    }));

test('the sequences have reached restores, updates and grants', () => {
  for (const route of [
    'POST /applications/{id}/restore',
    'POST /services/{id}/update',
    'POST /grants',
  ])
    assert.ok(succeeded.has(route), route);
});
