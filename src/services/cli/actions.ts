import { setTimeout as delay } from 'node:timers/promises';
import { type Cli, listing } from '../../cli/cli.ts';
import { notPossible } from '../../cli/command.ts';
import type { Output, Tone } from '../../cli/output.ts';
import { confirm } from '../../cli/prompt.ts';
import { ago, columnsOf, type Fields, viewOf } from '../../cli/render/column.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import { shellWords } from '../../lib/command-text.ts';
import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import { printable } from '../../lib/printable.ts';
import { prepareSpec, requireCommand } from '../../tasks/cli/run.ts';
import { portsOf, type RunOptions } from '../../tasks/cli/spec.ts';
import { publicPortNames } from '../../tasks/model/port-spec.ts';
import type { TaskSpec } from '../../tasks/model/spec.ts';
import type { AccessLogEntryView, ServiceView } from '../api.ts';
import type { ServiceState } from '../model/service.ts';

type Arguments = readonly string[];

/** How often it is looked how far a service is. */
const lookMs = 300;
/** So long gateways may take to begin. */
const gatewayMsMax = 10_000;
/** How often it is looked whether a followed service has new replicas. */
const newReplicasMs = 2000;

interface DeployOptions extends RunOptions {
  readonly replicas?: number | 'each';
  readonly health?: string;
  readonly publish?: readonly string[];
  readonly expose?: readonly string[];
  readonly healthStart?: number;
  /** A Compose file, which says all the rest. */
  readonly file?: string;
  readonly adopt?: boolean;
}

export async function deploy(
  cli: Cli,
  [name = '', ...command]: Arguments,
  options: DeployOptions,
): Promise<number> {
  if (options.file !== undefined) {
    const { deployCompose } = await import('../compose/cli/deploy.ts');
    const names = [name, ...command].filter((one) => one !== '');
    return await deployCompose(cli, options.file, names, options);
  }
  requireCommand(command, options);
  const spec = await serviceSpec(cli, command, options);
  const client = await cli.client();
  const { replicas, adopt } = options;
  const wish = { name, spec, ...countOf(replicas), ...(adopt && { adopt }) };
  const service = await client.request('POST /services', wish);
  return await showDeployed(cli, client, service, options);
}

export async function updateService(
  cli: Cli,
  [id = '', ...words]: Arguments,
  options: DeployOptions,
): Promise<number> {
  const { command, ...others } = await serviceSpec(cli, words, options);
  const wanted = { ...others, ...(words.length > 0 && { command }) };
  if (Object.keys(wanted).length === 0) {
    throw new MusterError('INVALID_ARGUMENT', 'there is nothing to change', {
      suggestion: `name it: muster services update ${id} --memory 1g`,
    });
  }
  const client = await cli.client();
  const service = await client.request('POST /services/:id/update', { id, change: wanted });
  return await showDeployed(cli, client, service, options);
}

async function serviceSpec(cli: Cli, command: Arguments, options: DeployOptions) {
  const spec = await prepareSpec(cli, command, options, false);
  const open = options.publish ? publishedPorts(spec.ports, options.publish) : spec.ports;
  const ports = options.expose ? withPrivatePorts(open, options.expose) : open;
  return { ...spec, ...(ports && { ports }), ...healthOf(options) };
}

/** Appends the ports given with `--expose`. */
function withPrivatePorts(
  open: NonNullable<TaskSpec['ports']> = {},
  texts: readonly string[],
): NonNullable<TaskSpec['ports']> {
  const ports = { ...open };
  const published = Object.values(open).flatMap(({ publish }) => publish ?? []);
  for (const [name, port] of Object.entries(portsOf(texts, '--expose'))) {
    if (Object.hasOwn(open, name) || published.includes(port.number ?? 0)) {
      const problem = `port ${port.number ?? name} cannot be both public and private`;
      throw new MusterError('INVALID_ARGUMENT', problem, {
        suggestion: 'remove it from --expose, or from --port and --publish',
      });
    }
    ports[name] = { ...port, private: true };
  }
  return ports;
}

/** `5432:tcp` leads to the port of that number, or else to the first. */
function publishedPorts(
  own: NonNullable<TaskSpec['ports']> = {},
  texts: readonly string[],
): NonNullable<TaskSpec['ports']> {
  const ports = { ...own };
  for (const text of texts) {
    const number = Number(/^(\d{1,5})(?::tcp)?$/.exec(text)?.[1]);
    if (!(number >= 1 && number <= 65_535)) {
      throw notPossible('--publish', text, { suggestion: 'write --publish 5432:tcp' });
    }
    const names = Object.keys(ports);
    const name = names.find((each) => ports[each]?.number === number) ?? names[0];
    if (name === undefined) ports[`port_${number}`] = { number, publish: number };
    else ports[name] = { ...ports[name], publish: number };
  }
  return ports;
}

/** What the API takes of it. */
export function countOf(replicas: number | 'each' | undefined) {
  if (replicas === 'each') return { each_node: true };
  return replicas === undefined ? {} : { replicas };
}

async function showDeployed(
  cli: Cli,
  client: MusterClient,
  service: ServiceView,
  { detach }: DeployOptions,
): Promise<number> {
  if (!detach) return await showUntilReady(cli, client, service);
  await cli.showOne(serviceView, service);
  return 0;
}

function healthOf({ health, healthStart }: DeployOptions) {
  const path = /^http:(\/.*)$/.exec(health ?? '')?.[1];
  const script = /^cmd:(.*\S.*)$/s.exec(health ?? '')?.[1];
  if (health !== undefined && health !== 'tcp' && path === undefined && script === undefined) {
    throw notPossible('--health', health, {
      suggestion: 'write --health http:/PATH, --health "cmd:COMMAND", or --health tcp',
    });
  }
  const checks = {
    ...(path !== undefined && { http: path }),
    ...(script !== undefined && { command: ['sh', '-c', script] }),
    ...(healthStart !== undefined && { start_ms: healthStart }),
  };
  return Object.keys(checks).length === 0 ? {} : { health: checks };
}

/** Stays until it runs as it should, or does not. */
async function showUntilReady(cli: Cli, client: MusterClient, first: ServiceView): Promise<number> {
  const { service, problem } = await untilReady(cli, client, first);
  await cli.showOne(serviceView, service);
  if (problem !== null) await cli.note(`muster: ${problem}`);
  return problem === null ? 0 : 1;
}

/** How the service is in the end, and what is wrong with it; null: nothing. */
export async function untilReady(cli: Cli, client: MusterClient, first: ServiceView) {
  let told = '';
  let service = first;
  while (service.state === 'starting' || service.state === 'updating') {
    const progress = `${service.name}: ${service.ready} of ${service.replicas} ready`;
    const text = service.reason === null ? progress : `${progress} (${service.reason})`;
    if (text !== told) await cli.note(text);
    told = text;
    await delay(lookMs);
    service = await client.request('GET /services/:id', { id: service.name });
  }
  service = await withAddress(client, service);
  const { name, state, failure } = service;
  if (failure?.version === first.version) {
    const problem = `the change did not work and was taken back: ${failure.reason}`;
    return { service, problem };
  }
  const again = 'it does not get ready; it is tried again and again';
  const more = `${again}. Why: muster services show ${name}; what it says: muster services logs ${name}`;
  const problem = state === 'failing' ? more : null;
  return { service, problem };
}

/** Gateways begin with the first service that they are for: people want to know where it opens. */
async function withAddress(client: MusterClient, found: ServiceView): Promise<ServiceView> {
  if (found.state !== 'running' || found.url !== null) return found;
  let service = await client.request('GET /services/:id', { id: found.name });
  if (publicPortNames(service.spec ?? {}).length === 0) return found;
  const nodes = await client.all('GET /nodes');
  if (!nodes.some(({ state, roles }) => state === 'online' && roles.includes('gateway')))
    return found;
  for (let waitedMs = 0; service.url === null && waitedMs < gatewayMsMax; waitedMs += lookMs) {
    await delay(lookMs);
    service = await client.request('GET /services/:id', { id: found.name });
  }
  return { ...found, url: service.url };
}

export async function showService(cli: Cli, [id = '']: Arguments): Promise<void> {
  const service = await cli.request('GET /services/:id', { id });
  await cli.showOne(serviceView, service);
  const { tasks = [], previous_versions: versions = [] } = service;
  if (cli.format !== 'table' || cli.quiet) return;
  const { renderTable } = await import('../../cli/render/table.ts');
  const options = { paint: cli.paint, width: cli.out.columns };
  if (tasks.length > 0) await cli.out.write(`\n${renderTable(replicaColumns, tasks, options)}`);
  if (versions.length === 0) return;
  const table = renderTable(versionColumns, versions, options);
  await cli.out.write(`\nIt can go back to: muster services rollback ${id} --to VERSION\n${table}`);
}

export async function scaleService(cli: Cli, [id = '', count = '']: Arguments): Promise<number> {
  if (!/^(\d{1,9}|each)$/.test(count)) {
    throw new MusterError('INVALID_ARGUMENT', `'${count.slice(0, 64)}' is no number of replicas`, {
      suggestion: `muster services scale ${id} 3, or: … each`,
    });
  }
  const client = await cli.client();
  const wish = countOf(count === 'each' ? count : Number(count));
  const service = await client.request('POST /services/:id/scale', { id, ...wish });
  return await showUntilReady(cli, client, service);
}

export async function rollBack(
  cli: Cli,
  [id = '']: Arguments,
  { to: version }: { readonly to?: number },
): Promise<number> {
  const client = await cli.client();
  const wish = { id, ...(version !== undefined && { version }) };
  return await showUntilReady(
    cli,
    client,
    await client.request('POST /services/:id/rollback', wish),
  );
}

export function change(how: 'restart' | 'stop' | 'start') {
  return async (cli: Cli, [id = '']: Arguments): Promise<number> => {
    const client = await cli.client();
    return await showUntilReady(
      cli,
      client,
      await client.request(`POST /services/:id/${how}`, { id }),
    );
  };
}

export async function removeService(
  cli: Cli,
  [id = '']: Arguments,
  { yes }: { readonly yes?: boolean },
): Promise<number> {
  const { name, replicas } = await cli.request('GET /services/:id', { id });
  const question = `End ${name} and its ${replicas} replicas for good?`;
  if (!yes && !(await confirm(cli, question, true))) return 1;
  await cli.showOne(serviceListView, await cli.request('DELETE /services/:id', { id }));
  return 0;
}

/** What each replica writes, with the name of its node where there are several. */
/** So many requests are shown unasked. */
const linesUsually = 100;
/** Between two looks whether there are more. */
const newVisitsMs = 1000;

/** A line for each request, in the order in which they came; with `--format json` each as the API has it. */
async function accessLog(
  cli: Cli,
  client: MusterClient,
  service: string | undefined,
  { follow, lines = linesUsually }: { readonly follow: boolean; readonly lines?: number },
): Promise<void> {
  const limit = follow ? limits.accessLinesMax : lines;
  let known: ReadonlySet<string> | undefined;
  for (;;) {
    const visits = await client.request('GET /access-log', { service, limit });
    const fresh = known ? visits.filter(({ id }) => !known?.has(id)) : visits.slice(-lines);
    for (const visit of fresh) await cli.out.write(accessLine(cli, visit));
    if (!follow) return;
    known = new Set(visits.map(({ id }) => id));
    await delay(newVisitsMs);
  }
}

function accessLine(cli: Cli, visit: AccessLogEntryView): string {
  if (cli.format === 'json') return `${JSON.stringify(visit)}\n`;
  const { time, service, address, method, path, status, bytes, duration_ms: ms, node } = visit;
  return `${printable([time, service, address, method, path, status, bytes, `${ms}ms`, node].join(' '))}\n`;
}

interface LogOptions {
  readonly follow?: boolean;
  readonly access?: boolean;
  readonly lines?: number;
}

export async function serviceLogs(
  cli: Cli,
  [id]: Arguments,
  { follow = false, access, lines }: LogOptions,
): Promise<void> {
  const client = await cli.client();
  if (access)
    return await accessLog(cli, client, id, { follow, ...(lines !== undefined && { lines }) });
  if (id === undefined || lines !== undefined) {
    throw new MusterError('INVALID_ARGUMENT', 'of which service, or of which requests?', {
      suggestion:
        'muster services logs NAME, or the requests to all: muster services logs --access',
    });
  }
  const read = async (task: string, label: string) => {
    const out = labelled(cli.out, label);
    const err = labelled(cli.err, label);
    if (follow) {
      for await (const event of client.followLog(task, { stream: 'both' })) {
        if (event.type === 'log') await (event.stream === 'stderr' ? err : out).write(event.bytes);
      }
    } else {
      for (const [stream, to] of [['stdout', out] as const, ['stderr', err] as const]) {
        const body = await client.readLog(task, { stream });
        // A body without an encoding yields buffers.
        for await (const chunk of body) await to.write(chunk as Buffer);
      }
    }
    await out.end();
    await err.end();
  };
  const begun = new Set<string>();
  const failed = Promise.withResolvers<never>();
  for (;;) {
    const { tasks = [], replicas } = await client.request('GET /services/:id', { id });
    for (const task of tasks) {
      if (begun.has(task.id) || task.node === null) continue;
      begun.add(task.id);
      const label = replicas > 1 ? `${task.node} | ` : '';
      const done = read(task.id, label);
      if (follow) done.catch(failed.reject);
      else await done;
    }
    if (!follow) return;
    await Promise.race([delay(newReplicasMs), failed.promise]);
  }
}

/** Puts a label before each line, and writes whole lines, so that those of several do not mix. */
function labelled(output: Output, label: string) {
  let rest = Buffer.alloc(0);
  const lineBytesMax = 64 << 10;
  return {
    async write(bytes: Uint8Array): Promise<void> {
      if (label === '') return output.writeOfTask(bytes);
      rest = Buffer.concat([rest, bytes]);
      const end = rest.length > lineBytesMax ? rest.length : rest.lastIndexOf(10) + 1;
      if (end === 0) return;
      const lines = rest.toString('latin1', 0, end).replace(/^(?=.)/gms, label);
      rest = rest.subarray(end);
      await output.writeOfTask(Buffer.from(lines, 'latin1'));
    },
    async end(): Promise<void> {
      if (rest.length > 0) await output.writeOfTask(Buffer.from(`${label}${rest.toString()}\n`));
    },
  };
}

const tones: Readonly<Record<ServiceState, Tone>> = {
  running: 'ok',
  starting: 'plain',
  updating: 'plain',
  failing: 'danger',
  stopped: 'off',
};

const state: Fields<ServiceView>['state'] = { tone: (it) => tones[it.state] };
const ready: Fields<ServiceView>['ready'] = {
  text: (it) => `${it.ready}/${it.replicas}`,
  align: 'right',
};
const command = {
  value: ({ image, command: words }: Pick<ServiceView, 'image' | 'command'>) =>
    shellWords([...(image === null ? [] : [image]), ...words]),
  mayShrink: true,
};

export const serviceListView = {
  id: (it: ServiceView) => it.name,
  columns: columnsOf<ServiceView>({
    name: {},
    state,
    ready,
    url: {},
    reason: { mayShrink: true },
    command,
  }),
};

export const listServices = listing(
  serviceListView,
  async (cli) => (await cli.client()).all('GET /services'),
  "no services; try: muster deploy web --port http -- python3 -m http.server '$PORT'",
);

const serviceView = viewOf<ServiceView>('name', {
  name: {},
  state,
  reason: {},
  ready,
  url: {},
  private_ports: { title: 'private ports', value: (it) => it.private_ports.join(', ') || null },
  version: {},
  failure: {
    title: 'taken back',
    value: (it) => it.failure && `version ${it.failure.version}: ${it.failure.reason}`,
  },
  command,
  owner: {},
  project: {},
  created_at: { title: 'created', as: ago },
  // Beside the number that is ready, in the command, and in tables of their own.
  replicas: [],
  each_node: [],
  image: [],
  spec: [],
  tasks: [],
  previous_versions: [],
});

const replicaColumns = columnsOf<NonNullable<ServiceView['tasks']>[number]>({
  id: { title: 'task' },
  version: { align: 'right' },
  state: { value: (it) => (it.is_ready ? 'ready' : it.state) },
  node: { mayShrink: true },
  restarts: { align: 'right' },
  reason: { mayShrink: true },
});

const versionColumns = columnsOf<NonNullable<ServiceView['previous_versions']>[number]>({
  version: { align: 'right' },
  ready_at: { title: 'first ready', as: ago },
  command,
});
