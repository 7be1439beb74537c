/** Handlers for `status`, `network`, `backup`, `restore`, `store` and `config`. */

import { stat } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import type { OutputOf } from '../../client/client.ts';
import type { Problem } from '../../client/problems.ts';
import type { NetworkView, UnknownPeerView } from '../../cluster/membership/discovery/api.ts';
import type { MemberView } from '../../cluster/membership/gossip/api.ts';
import { formerSettingsDirectory } from '../../core/high-availability/backups/model/archives.ts';
import { needsAttention } from '../../core/high-availability/backups/model/status.ts';
import type { BackupView } from '../../core/nodes/api/local-node.ts';
import type { LocalReplicaView } from '../../core/worker/api.ts';
import type { MigratedStore } from '../../daemon/model/store-migration.ts';
import { counted, countedNames } from '../../lib/counted-names.ts';
import { formatDuration } from '../../lib/duration.ts';
import { toMusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import { formatSize } from '../../lib/size.ts';
import type { StatusView } from '../../observability/status/api.ts';
import { readRecoveryKey } from '../backups/actions.ts';
import { type Cli, commandName, listing } from '../cli.ts';
import { describeDiscovery } from '../daemon/join.ts';
import { warnIfRejected } from '../daemon/link-rejection.ts';
import type { Tone } from '../output.ts';
import { columnsOf, type View, viewOf } from '../render/column.ts';
import { problemsSection, readProblems } from './problems.ts';

type Arguments = readonly string[];

const backupView = viewOf<BackupView>('directory', {
  directory: {},
  files: { value: ({ files }) => files.length },
  warnings: [],
});

export async function backup(cli: Cli, [directory = '']: Arguments): Promise<void> {
  const client = await cli.localClient();
  const create = (target: string) => client.backup(target);
  const created =
    process.getuid?.() === 0
      ? await (await cli.daemonCode.commands()).backUpAsRoot(cli.home, resolve(directory), create)
      : await create(resolve(directory));
  await cli.showChange(
    backupView,
    created,
    `backed up the state of the cluster to ${created.directory}`,
  );
  for (const warning of created.warnings ?? []) await cli.note(printable(warning));
}

export async function restore(
  cli: Cli,
  [path = '']: Arguments,
  { keyFile, force = false }: { readonly keyFile?: string; readonly force?: boolean },
): Promise<void> {
  const from = resolve(path);
  const { restoreBackup, restoreArchive } = await cli.daemonCode.commands();
  const isArchive = (await stat(from).catch(() => undefined))?.isFile() === true;
  const readKey = () => readRecoveryKey(cli, keyFile, `${commandName()} restore BACKUP`);
  const { files, createdAt, isMoved, wasPostgres } = isArchive
    ? await restoreArchive(from, await readKey(), cli.home, force)
    : await restoreBackup(from, cli.home, force);
  if (!cli.isForPeople) await cli.showOne(backupView, { directory: from, files });
  await cli.note(
    `restored the backup taken at ${createdAt} into ${cli.home}; ` +
      'any nodes, users and keys removed since then have been restored too',
  );
  if (files.some((file) => file.startsWith(formerSettingsDirectory))) {
    await cli.note(
      `the old controller's settings were not applied; review them in ${join(cli.home, formerSettingsDirectory)}`,
    );
  }
  await cli.note('volumes are not part of a backup');
  if (wasPostgres) {
    await cli.note(
      'the restored store is SQLite, and the PostgreSQL database was not changed; stop any controller ' +
        `that still uses it; to return to PostgreSQL, run: ${commandName()} store migrate URL`,
    );
    await noteStoreVariable(cli);
  }
  await cli.note(
    `newer services, volumes and secrets are recovered from the trusted workers; other work that was started since then keeps running; list it with: ${commandName()} tasks orphans`,
  );
  await cli.note(
    isMoved
      ? `the backup is from another machine; shut that one down permanently, then run: ${commandName()} up --moved`
      : `start the node with: ${commandName()} up`,
  );
}

const migratedView = viewOf<MigratedStore>('store', {
  store: {},
  old_store: { title: 'old store' },
  config_file: { title: 'configuration file' },
  documents: {},
  tasks: {},
  attempts: {},
  audit_entries: { title: 'audit entries' },
});

export async function migrateStore(
  cli: Cli,
  [target = '']: Arguments,
  options: { config?: string; passwordFile?: string },
): Promise<void> {
  const commands = await cli.daemonCode.commands();
  const migrated = await commands.migrateStore(cli.home, {
    target,
    configPath: options.config === undefined ? null : resolve(options.config),
    passwordFile: options.passwordFile === undefined ? null : resolve(options.passwordFile),
  });
  await cli.showChange(
    migratedView,
    migrated,
    `copied the store from ${migrated.old_store} to ${migrated.store}, and updated ${migrated.config_file}`,
  );
  await noteStoreVariable(cli);
  await cli.note(
    `the copy was verified, and the old store was kept; start the node with: ${commandName()} up`,
  );
}

async function noteStoreVariable(cli: Cli): Promise<void> {
  if (cli.env['MUSTER_STORE'] === undefined) return;
  await cli.note('MUSTER_STORE overrides the new setting; unset it before you start the node');
}

interface SettingView {
  readonly key: string;
  readonly value: string | null;
  readonly origin: string;
}

const settingView: View<SettingView> = {
  id: ({ key, value }) => `${key}=${value ?? ''}`,
  columns: columnsOf<SettingView>({
    key: { title: 'setting' },
    value: { mayShrink: true },
    origin: { mayShrink: true },
  }),
};

export async function showConfig(
  cli: Cli,
  _: Arguments,
  options: { config?: string },
): Promise<void> {
  const { readConfig } = await cli.daemonCode.config();
  const configPath = options.config === undefined ? null : resolve(options.config);
  const config = await readConfig(cli.home, { configPath });
  const settings = Object.entries(config).map(([key, { text, origin, isSecret }]) => ({
    key,
    value: isSecret && text !== null ? '(secret)' : text,
    origin,
  }));
  const home = {
    key: 'home',
    value: cli.home,
    origin: cli.env['MUSTER_HOME'] ? 'MUSTER_HOME' : 'default',
  };
  await cli.showList(settingView, [home, ...settings], '');
}

export async function showNetwork(cli: Cli): Promise<void> {
  const network = await cli.request('GET /network');
  const rows = networkRows(network);
  if (cli.format === 'json') {
    return cli.writeJson(network);
  }
  await cli.showList(networkView, rows, 'no nodes discovered on this network');
  if (cli.format !== 'table') return;
  await cli.note(describeDiscovery({ ...network, clusters: [] }));
  if (network.duplicate_address !== null) {
    await cli.note(`another machine is using this node's identity: ${network.duplicate_address}`);
  }
}

const tones: Readonly<Record<MemberView['status'], Tone>> = {
  alive: 'ok',
  leaving: 'warning',
  left: 'off',
  failed: 'danger',
};

const memberListView = viewOf<MemberView>('name', {
  name: { mayShrink: true },
  address: {},
  status: { tone: (member) => tones[member.status] },
  rtt_ms: { title: 'rtt', as: (ms) => `${ms.toFixed(1)} ms`, align: 'right' },
  protocol: { align: 'right' },
  tags: {
    value: ({ tags }) =>
      Object.entries(tags)
        .map(([name, value]) => `${name}=${value}`)
        .join(' '),
    mayShrink: true,
  },
  node_id: [],
});

export const listMembers = listing(
  memberListView,
  (cli) => cli.request('GET /members'),
  'gossip has not started yet, or this node is outbound-only',
);

function nodesText({ nodes }: StatusView): string {
  const notOnline = (['joining', 'suspect', 'offline', 'left'] as const)
    .filter((state) => nodes[state] > 0)
    .map((state) => `, ${nodes[state]} ${state === 'left' ? 'stopped or asleep' : state}`);
  return `${nodes.online} of ${nodes.total} online${notOnline.join('')}`;
}

function tasksText({ tasks, jobs }: StatusView): string {
  const states = [
    'running',
    'assigned',
    'queued',
    'pending',
    'completed',
    'failed',
    'timeout',
    'cancelled',
  ] as const;
  const parts = states.filter((state) => tasks[state] > 0);
  const text = parts.map((state) => `${tasks[state]} ${state}`).join(', ') || 'none yet';
  const replicas = jobs.replicas_running;
  return replicas === 0 ? text : `${text} (including ${counted(replicas, 'running replica')})`;
}

function servicesText({ services: { total, up, down, degraded, problems } }: StatusView): string {
  const inactive = total - up - down.length - degraded.length;
  const listed = (names: readonly string[], what: string) =>
    names.length > 0 && `${names.length} ${what} (${names.join(', ')})`;
  const parts = [
    up > 0 && `${up} up`,
    inactive > 0 && `${inactive} stopped or asleep`,
    listed(degraded, 'degraded'),
    listed(down, 'down'),
  ];
  const [first] = problems;
  const name = first?.service ?? down[0];
  const cause = first ? `; ${first.service}: ${first.summary}` : '';
  const hint = name === undefined ? '' : `${cause}; see: ${commandName()} why ${name}`;
  return `${parts.filter(Boolean).join(', ') || 'none'}${hint}`;
}

function schedulesText({ schedules: { total, failing } }: StatusView): string {
  if (failing.length === 0) return total === 0 ? 'none' : `${total}, none failing`;
  return `${failing.length} of ${total} failing (${failing.join(', ')}); see: ${commandName()} alerts list`;
}

function controllersText({
  node,
  controllers: { total, online, survives_failure },
}: StatusView): string {
  if (total === 1) return '1, without failover';
  const outlook = survives_failure
    ? 'survives the loss of any one'
    : `no automatic failover, see: ${commandName()} controllers`;
  return `${online} of ${total} online, leader ${node.name}; ${outlook}`;
}

function onlyCopiesText({ only_copies: copies = [] }: StatusView): string {
  const [first] = copies;
  if (first === undefined) return 'none';
  const places = copies.map(({ node, tasks }) => `${counted(tasks, 'task')} only on ${node}`);
  return `${places.join(', ')}; see: ${commandName()} show ${first.task_id}`;
}

interface StatusRow extends StatusView {
  /** Null if they could not be read. */
  readonly problems: readonly Pick<Problem, 'text' | 'remedy'>[] | null;
}

const statusView: View<StatusRow> = {
  id: (status) => status.cluster.id,
  columns: [
    {
      key: 'cluster',
      value: ({ cluster }) => cluster.name,
      text: ({ cluster }) => `${cluster.name} (${cluster.id})`,
    },
    {
      key: 'node',
      value: ({ node }) => node.name,
      text: ({ node }) => `${node.name} (${node.roles.join(', ')}), Muster ${node.version}`,
    },
    { key: 'console', value: (status) => status.console_url },
    {
      key: 'controllers',
      value: ({ controllers }) => controllers.total,
      text: controllersText,
      tone: ({ controllers: { total, online } }) => (online === total ? 'plain' : 'warning'),
    },
    {
      key: 'nodes',
      value: ({ nodes }) => nodes.total,
      text: nodesText,
      tone: ({ nodes }) => (nodes.online === nodes.total ? 'ok' : 'warning'),
    },
    { key: 'tasks', value: ({ tasks }) => tasks.running, text: tasksText },
    {
      key: 'services',
      value: ({ services }) => services.up,
      text: servicesText,
      tone: ({ services }) =>
        services.down.length > 0 ? 'danger' : services.degraded.length > 0 ? 'warning' : 'plain',
    },
    {
      key: 'schedules',
      value: ({ schedules }) => schedules.total,
      text: schedulesText,
      tone: ({ schedules }) => (schedules.failing.length > 0 ? 'danger' : 'plain'),
    },
    {
      key: 'orphans',
      value: ({ orphans }) => orphans,
      text: ({ orphans }) =>
        orphans > 0
          ? `${orphans} running without a record; see: ${commandName()} tasks orphans`
          : 'none',
      tone: ({ orphans }) => (orphans > 0 ? 'warning' : 'plain'),
    },
    {
      key: 'alerts',
      value: ({ alerts }) => alerts.firing,
      text: ({ alerts: { firing, open } }) => {
        if (firing === 0) return 'none';
        return `${firing}${firing === open ? '' : ` (${open} open)`}; see: ${commandName()} alerts`;
      },
    },
    {
      key: 'problems',
      value: ({ problems }) => problems?.length ?? null,
      text: ({ problems }) => String(problems === null ? 'unknown' : problems.length || 'none'),
      tone: ({ problems }) => (problems?.length ? 'danger' : 'plain'),
    },
    {
      key: 'cpus',
      value: ({ resources }) => resources.cpus_total,
      text: ({ resources }) =>
        `${Math.round(resources.cpus_reserved * 10) / 10} of ${resources.cpus_total} reserved`,
    },
    {
      key: 'memory',
      value: ({ resources }) => resources.memory_total_bytes,
      text: ({ resources: { memory_reserved_bytes, memory_total_bytes } }) =>
        `${formatSize(memory_reserved_bytes)} of ${formatSize(memory_total_bytes)} reserved`,
    },
    {
      key: 'gpus',
      value: ({ resources }) => resources.gpus_total,
      text: ({ resources: { gpus_total: total, gpus_reserved: reserved } }) =>
        total === 0 ? 'none' : `${reserved} of ${total} reserved`,
    },
    {
      key: 'files',
      title: 'task files',
      value: ({ files }) => files.bytes,
      text: ({ files }) =>
        `${formatSize(files.bytes)} of ${formatSize(files.bytes_max)} used; ` +
        (files.is_disk_low
          ? 'the disk is nearly full, so the oldest files are being evicted'
          : `per-user quota ${formatSize(files.account_bytes_max)}`),
      tone: ({ files }) =>
        files.is_disk_low ? 'danger' : files.bytes > 0.9 * files.bytes_max ? 'warning' : 'plain',
    },
    {
      key: 'only_copies',
      title: 'unstored results',
      value: ({ only_copies: copies = [] }) => copies.reduce((sum, { tasks }) => sum + tasks, 0),
      text: onlyCopiesText,
      tone: ({ only_copies: copies }) => (copies?.length ? 'warning' : 'plain'),
    },
    {
      key: 'footprint',
      title: 'daemon usage',
      value: ({ footprint }) => footprint.memory_bytes,
      text: ({ footprint: { cpu_percent, memory_bytes } }) =>
        `${cpu_percent} % of a core, ${formatSize(memory_bytes)} of memory`,
    },
    {
      key: 'store',
      value: ({ store }) => (store.healthy ? 'healthy' : (store.message ?? 'unhealthy')),
      tone: ({ store }) => (store.healthy ? 'ok' : 'danger'),
    },
    {
      key: 'backup',
      title: 'cluster backup',
      value: ({ backup: { state } }) => state,
      text: ({ backup: { summary } }) => summary,
      tone: ({ backup: { state } }) => (needsAttention(state) ? 'danger' : 'plain'),
    },
    {
      key: 'uptime',
      value: (status) => status.uptime_ms,
      text: (s) => formatDuration(s.uptime_ms),
    },
  ],
};

const localReplicaView = viewOf<LocalReplicaView>('task_id', {
  service: {},
  task_id: { title: 'task' },
  attempt: [],
  state: {},
  restarts: {},
  reason: {},
});

/**
 * Without a controller, only this node knows the state of its replicas. The command still fails afterwards,
 * because scripts use its exit code to test the cluster.
 */
async function showLocalReplicas(cli: Cli): Promise<void> {
  if (cli.format !== 'table' || cli.quiet || !(await cli.isLocal())) return;
  const local = await (await cli.localClient()).request('GET /node/replicas').catch(() => null);
  if (local === null) return;
  await cli.note(
    `this node is running, and is ${local.is_connected ? '' : 'not '}connected to a controller`,
  );
  await cli.showList(localReplicaView, local.replicas, 'it has no replicas');
}

export async function showStatus(cli: Cli): Promise<void> {
  await warnIfRejected(cli);
  const status = await cli.request('GET /status').catch(async (error: unknown) => {
    if (['UNAVAILABLE', 'TIMEOUT', 'UNAUTHENTICATED'].includes(toMusterError(error).code))
      await showLocalReplicas(cli);
    throw error;
  });
  // A key's scopes may exclude this endpoint.
  const applications = await cli.request('GET /survival').catch((error: unknown) => {
    if (toMusterError(error).code !== 'PERMISSION_DENIED') throw error;
    return undefined;
  });
  const found = cli.quiet ? null : await readProblems(await cli.client(), status);
  const problems = found?.map(({ text, remedy }) => ({ text, remedy: remedy ?? null })) ?? null;
  const row = { ...status, applications, problems };
  await cli.showOne<StatusRow>(statusView, row);
  if (!cli.isForPeople) return;
  await cli.out.write(survivalSection(applications ?? []) + problemsSection(found ?? []));
}

function survivalSection(applications: OutputOf<'GET /survival'>): string {
  if (applications.length === 0) return '';
  const width = Math.max(...applications.map(({ name }) => name.length));
  const lines = [...Map.groupBy(applications, (it) => it.command)].flatMap(([command, group]) => [
    ...group.map(({ name, survives, reason }) => `  ${name.padEnd(width)}  ${survives}: ${reason}`),
    ...(command === null ? [] : [`  ${' '.repeat(width)}  run: ${command}`]),
  ]);
  return `\nSURVIVES THE LOSS OF ITS MACHINE\n${lines.map((it) => printable(it)).join('\n')}\n`;
}

/** A discovered machine, which may or may not be a member. */
interface NetworkRow {
  readonly id: string;
  readonly name: string;
  readonly what: string;
  readonly tone: Tone;
  readonly cluster: string | null;
  readonly address: string;
  readonly gpus: number;
  readonly gpu_models: readonly string[];
  readonly age_ms: number;
}

/** Display text for each kind of non-member. */
const kinds: Readonly<Record<UnknownPeerView['kind'], string>> = {
  foreign: 'another cluster',
  joining: 'requesting to join',
  unproven: 'claims membership, unverified',
  unconfirmed: 'member with clock skew, not responding',
  unsigned: 'CoreLink, unsigned',
};

/** Lists members first, then other machines. */
function networkRows({ nodes, unknown_peers: peers }: NetworkView): readonly NetworkRow[] {
  return [
    ...nodes.map((node) => ({
      ...node,
      what: node.state === 'online' ? 'member' : 'member, not responding',
      tone: node.state === 'online' ? ('ok' as const) : ('warning' as const),
      cluster: null,
      gpu_models: [],
    })),
    ...peers.map((peer) => ({
      ...peer,
      what: kinds[peer.kind],
      tone: peer.kind === 'unproven' ? ('danger' as const) : ('off' as const),
    })),
  ];
}

const networkView = viewOf<NetworkRow>('id', {
  name: { mayShrink: true },
  what: { title: 'status', tone: ({ tone }) => tone },
  cluster: { mayShrink: true },
  address: {},
  gpus: { align: 'right' },
  gpu_models: { title: 'models', as: countedNames, mayShrink: true },
  age_ms: {
    title: 'last seen',
    as: (ms) => `${formatDuration(Math.floor(ms / 1000) * 1000)} ago`,
    align: 'right',
  },
  id: { mayShrink: true },
  tone: [],
});
