/** Handlers for `muster pools`. */

import { resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { PoolView } from '../../core/pools/api.ts';
import {
  type ProviderDefinition,
  type ProviderKind,
  poolNamePattern,
  poolNameRule,
} from '../../core/pools/model/definition.ts';
import { checkDefinition } from '../../core/pools/model/providers.ts';
import { formatDuration } from '../../lib/duration.ts';
import { MusterError, reworded, toMusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import { formatSize } from '../../lib/size.ts';
import { programArguments } from '../../lib/subprocess.ts';
import { type Cli, changing, listing } from '../cli.ts';
import { readLocalMembership } from '../daemon/up-down.ts';
import { readTextArgument } from '../prompt.ts';
import { ago, viewOf, yesNo } from '../render/column.ts';
import { readEnvironment } from '../tasks/prepare-spec.ts';

type Arguments = readonly string[];

interface AddOptions {
  readonly provider?: ProviderKind;
  readonly max?: number;
  readonly untrusted?: boolean;
  readonly cpus?: number;
  readonly memory?: number;
  readonly disk?: number;
  readonly gpus?: number;
  readonly gpuMemory?: number;
  readonly arch?: string;
  readonly tag?: readonly string[];
  readonly wallTime?: number;
  readonly idleTimeout?: number;
  readonly joinTimeout?: number;
  readonly sandbox?: 'on' | 'off';
  readonly program?: string;
  readonly envFrom?: readonly string[];
  readonly workerEnv?: readonly string[];
  readonly image?: string;
  readonly podSpec?: string;
  readonly node?: string;
}

const minuteMs = 60_000;
const workerMemoryBytesMin = 256 * 2 ** 20;
const removeTimeoutMs = 5 * minuteMs;

const poolView = viewOf<PoolView>('name', {
  name: {},
  state: {},
  provider: {},
  node: {},
  workers: { value: ({ workers }) => workers.length },
  max: {},
  cpus: {},
  memory_bytes: { title: 'memory', as: formatSize },
  gpus: {},
  trusted: { as: yesNo },
  status: { mayShrink: true },
  disk_bytes: { title: 'disk', value: ({ disk_bytes: bytes }) => bytes || null, as: formatSize },
  gpu_memory_bytes: { title: 'gpu memory', as: formatSize },
  architecture: {},
  tags: {},
  sandbox: { as: yesNo },
  wall_time_ms: { title: 'wall time', as: formatDuration },
  idle_timeout_ms: { title: 'idle timeout', as: formatDuration },
  join_timeout_ms: { title: 'join timeout', as: formatDuration },
  failures: {},
  last_failure: {
    value: ({ last_failure: it }) => it && `${it.worker}, ${ago(it.at)}: ${it.reason}`,
  },
});
const summaryEnd = poolView.columns.findIndex(({ key }) => key === 'status') + 1;
const summaryView = { ...poolView, columns: poolView.columns.slice(0, summaryEnd) };

const workerView = viewOf<PoolView['workers'][number]>('id', {
  id: { title: 'worker' },
  state: {},
  tasks_running: { title: 'tasks' },
  created_at: { title: 'created' },
});

function invalid(message: string, suggestion: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', message, { suggestion });
}

async function readPodSpec(path: string): Promise<Record<string, unknown>> {
  const text = await readTextArgument(path);
  try {
    const spec: unknown = JSON.parse(text);
    if (typeof spec === 'object' && spec !== null && !Array.isArray(spec)) return { ...spec };
  } catch {
    // Reported below.
  }
  throw invalid(
    '--pod-spec: the file is not a JSON object',
    'use a file such as {"hostNetwork": true}',
  );
}

async function definitionOf(
  cli: Cli,
  args: Arguments,
  options: AddOptions,
): Promise<ProviderDefinition> {
  const { provider, max, cpus = 1, memory = cpus * 2 ** 31, tag: tags = [], image } = options;
  if (provider === undefined || max === undefined) {
    throw invalid(
      'a pool needs --provider and --max',
      'see muster pools add --help; for a pool that is defined on another node, pass only --node NODE',
    );
  }
  if (memory < workerMemoryBytesMin)
    throw invalid(`--memory ${formatSize(memory)} is too small for a worker`, 'use at least 256m');
  if (tags.length > 16 || !tags.every((tag) => /^[A-Za-z0-9][\w.-]{0,63}$/.test(tag)))
    throw invalid('--tag is not valid', 'use at most 16 tags of letters, digits, dots and dashes');
  const isSlurm = provider === 'slurm';
  if (isSlurm && process.getuid?.() === 0) {
    throw invalid(
      'the slurm provider needs a node that an ordinary user has started',
      'a node that root starts has no Slurm account; join as the user whose jobs the workers should be',
    );
  }
  if (options.sandbox === undefined && !isSlurm && provider !== 'command') {
    throw invalid(
      `workers of the ${provider} provider usually have no sandbox, so a task could read the files and secrets of other tasks`,
      'accept that with --sandbox off, or require a sandbox with --sandbox on',
    );
  }
  const self = isSlurm ? [process.execPath, ...programArguments(import.meta.url)] : ['muster'];
  const [first = '', ...rest] = args;
  const definition: ProviderDefinition = {
    offer: {
      provider,
      max,
      cpus,
      memory_bytes: memory,
      ...(options.disk !== undefined && { disk_bytes: options.disk }),
      gpus: options.gpus ?? 0,
      gpu_memory_bytes: options.gpuMemory ?? null,
      architecture: options.arch ?? process.arch,
      tags: [...tags],
      sandbox: options.sandbox !== 'off',
      wall_time_ms: options.wallTime ?? (isSlurm ? 60 * minuteMs : null),
      idle_timeout_ms: options.idleTimeout ?? 5 * minuteMs,
      join_timeout_ms: options.joinTimeout ?? (isSlurm ? 24 * 60 : 10) * minuteMs,
    },
    args: provider === 'command' && first.includes('/') ? [resolve(first), ...rest] : [...args],
    program: options.program === undefined ? self : [options.program],
    env: await readEnvironment(cli, { envFrom: options.envFrom ?? [] }),
    worker_env: await readEnvironment(cli, { env: options.workerEnv ?? [] }),
    ...(image !== undefined && { image }),
    ...(options.podSpec !== undefined && { pod_spec: await readPodSpec(options.podSpec) }),
  };
  checkDefinition(definition);
  return definition;
}

export async function addPool(cli: Cli, [name = '', ...args]: Arguments, options: AddOptions) {
  if (!poolNamePattern.test(name)) throw invalid('the name of the pool is not valid', poolNameRule);
  const { node: other, untrusted = false, ...rest } = options;
  const add = async (node: string) =>
    cli.showChange(
      poolView,
      await cli.request('POST /pools', { name, node, untrusted }),
      `saved the pool ${name}`,
    );
  if (other !== undefined) {
    const isGlobal = (key: string) => ['format', 'quiet', 'color', 'cluster'].includes(key);
    if (args.length === 0 && Object.keys(rest).every(isGlobal)) return await add(other);
    throw invalid(
      'only the owner of a node can define a provider there',
      `run this command on ${other} without --node; --node accepts only --untrusted`,
    );
  }
  const definition = await definitionOf(cli, args, options);
  const { node } = (await readLocalMembership(cli)) ?? {};
  if (node === undefined) {
    throw new MusterError('NOT_FOUND', 'a provider runs on a node, and this user has none here', {
      details: `no node uses ${cli.home}`,
      suggestion: 'run the command on a node, as the user that started it (with sudo for root)',
    });
  }
  const { readProvider, saveProvider } = await cli.daemonCode.commands();
  const previous = await readProvider(cli.home, name).catch(() => null);
  await saveProvider(cli.home, name, definition);
  try {
    await add(node.id);
  } catch (error) {
    const { code, reason } = toMusterError(error);
    const lacksRole = code === 'PERMISSION_DENIED' && reason?.code !== 'untrusted_node';
    if (lacksRole || reason?.code === 'not_signed_in') {
      const command = `muster pools add ${name} --node ${node.name}${untrusted ? ' --untrusted' : ''}`;
      throw reworded(error, {
        suggestion: `the pool is now defined on this node; to add it to the cluster, an admin runs: ${command}`,
      });
    }
    await saveProvider(cli.home, name, previous);
    throw error;
  }
}

export const listPools = listing(
  summaryView,
  (cli) => cli.request('GET /pools'),
  'no pools; see: muster pools add --help',
);

export async function showPool(cli: Cli, [id = '']: Arguments): Promise<void> {
  const pool = await cli.request('GET /pools/:id', { id });
  await cli.showOne(poolView, pool);
  if (cli.format !== 'table' || cli.quiet) return;
  if (pool.workers.length > 0) {
    await cli.out.write('\n');
    await cli.showList(workerView, pool.workers, '');
  }
  const { worker, output } = pool.last_failure ?? {};
  if (!output) return;
  const lines = output.split('\n').map((line) => `  ${printable(line)}\n`);
  await cli.out.write(`\nOutput of the provider for ${worker}:\n${lines.join('')}`);
}

export const pausePool = changing(
  summaryView,
  (cli, id) => cli.request('POST /pools/:id/pause', { id }),
  ({ name }) => `paused the pool ${name}`,
);

export const resumePool = changing(
  summaryView,
  (cli, id) => cli.request('POST /pools/:id/resume', { id }),
  ({ name }) => `resumed the pool ${name}`,
);

/** On the provider's node, this also deletes the definition, which needs no role in the cluster. */
export async function removePool(
  cli: Cli,
  [id = '']: Arguments,
  { force = false }: { readonly force?: boolean },
): Promise<void> {
  const { readProvider, saveProvider } = await cli.daemonCode.commands();
  const isDefinedHere =
    (await cli.isLocal()) && (await readProvider(cli.home, id).catch(() => true)) !== null;
  const pool = await cli.request('DELETE /pools/:id', { id, force }).catch((error: unknown) => {
    const { code } = toMusterError(error);
    if (isDefinedHere && (code === 'NOT_FOUND' || code === 'PERMISSION_DENIED')) return null;
    throw error;
  });
  if (!force && pool !== null && pool.workers.length > 0)
    await cli.note(`stopping the workers; muster pools show ${id} reports the progress`);
  const deadline = performance.now() + removeTimeoutMs;
  const isRemoving = async () =>
    pool !== null && (await cli.request('GET /pools')).some(({ name }) => name === id);
  while (await isRemoving()) {
    if (performance.now() > deadline) {
      throw new MusterError('TIMEOUT', `the workers of the pool ${id} have not stopped yet`, {
        suggestion: `see muster pools show ${id}; to remove the pool anyway, add --force`,
      });
    }
    await delay(250);
  }
  if (isDefinedHere) await saveProvider(cli.home, id, null);
  if (pool === null) return await cli.note(`deleted the definition of the pool ${id} on this node`);
  if (force && pool.workers.length > 0) {
    const ids = pool.workers.map((worker) => worker.id).join(', ');
    await cli.note(
      `warning: the provider has not stopped these workers; delete their machines yourself: ${ids}`,
    );
  }
  const hint = `; to delete its definition and credentials, repeat this command on ${pool.node}`;
  await cli.showChange(poolView, pool, `removed the pool ${id}${isDefinedHere ? '' : hint}`);
}
