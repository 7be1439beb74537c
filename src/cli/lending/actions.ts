/** Handlers for `muster lend`. */
import { statSync } from 'node:fs';
import { findLocalNode } from '../../client/local-node.ts';
import type { LendingView } from '../../core/nodes/api/nodes.ts';
import type { LendingChange } from '../../domain/nodes/lending-change.ts';
import type { LendingRules } from '../../domain/nodes/lending-rules.ts';
import { formatDuration } from '../../lib/duration.ts';
import { MusterError } from '../../lib/errors.ts';
import { formatSize } from '../../lib/size.ts';
import type { RemovalView } from '../../platform/removals/model.ts';
import type { Cli } from '../cli.ts';
import { lentText, nextChangeText } from '../nodes/views.ts';
import { columnsOf, columnsWithin, fieldsText, type View } from '../render/column.ts';

type Arguments = readonly string[];
interface NodeFlag {
  readonly node?: string;
}

export async function showLending(cli: Cli, _: Arguments, { node }: NodeFlag): Promise<void> {
  await cli.showOne(lendingView, await readLending(cli, node));
}

export async function readLending(cli: Cli, node?: string): Promise<LendingView> {
  const id = node ?? (await idForController(cli));
  if (id === undefined) return await (await cli.localClient()).request('GET /node/lending');
  const { name, lending } = await cli.request('GET /nodes/:id', { id });
  if (lending !== null) return lending;
  throw new MusterError('UNAVAILABLE', `${name} has not reported its lending state`, {
    suggestion: 'the node may never have connected; see: muster nodes show',
  });
}

export async function lendOn(cli: Cli, _: Arguments, { node }: NodeFlag): Promise<void> {
  await changeLending(cli, { is_on: true }, node);
}

export async function lendOff(
  cli: Cli,
  _: Arguments,
  { for: forMs, node }: NodeFlag & { readonly for?: number },
): Promise<void> {
  await changeLending(
    cli,
    { is_on: false, ...(forMs !== undefined && { off_for_ms: forMs }) },
    node,
  );
}

/** Parsed flags of `lend set`. */
interface RuleFlags extends NodeFlag {
  readonly hours?: string;
  readonly idle?: number | 'off';
  readonly sleepAfter?: number | 'off';
  readonly mains?: 'on' | 'off';
  readonly battery?: number | 'off';
  readonly temperature?: number | 'off';
  readonly cpus?: number | 'all';
  readonly memory?: number | 'all';
  readonly whenClosed?: LendingRules['when_closed'];
  readonly lent?: boolean;
}

export async function setLending(cli: Cli, _: Arguments, flags: RuleFlags): Promise<void> {
  const { hours, idle, mains, battery, temperature, cpus, memory, whenClosed, lent } = flags;
  const update: LendingChange = {
    ...(hours !== undefined && { hours: hours === 'always' ? null : hours }),
    ...(idle !== undefined && { idle_ms: numberOf(idle) }),
    ...(flags.sleepAfter !== undefined && { sleep_after_ms: numberOf(flags.sleepAfter) }),
    ...(mains !== undefined && { mains_only: mains === 'on' }),
    ...(battery !== undefined && { battery_min: numberOf(battery) }),
    ...(temperature !== undefined && { temperature_max: numberOf(temperature) }),
    ...(cpus !== undefined && { cpus: numberOf(cpus) }),
    ...(memory !== undefined && { memory_bytes: numberOf(memory) }),
    ...(whenClosed !== undefined && { when_closed: whenClosed }),
    ...(lent && { lent }),
  };
  if (Object.keys(update).length === 0) {
    throw new MusterError('INVALID_ARGUMENT', 'no lending rule specified', {
      suggestion: "for example: muster lend set --hours '19:00-07:00'; see: muster lend set --help",
    });
  }
  await changeLending(cli, update, flags.node);
}

/** Converts the keywords `off` and `all` to null, which removes the rule. */
function numberOf(value: number | string): number | null {
  return typeof value === 'number' ? value : null;
}

/** Returns what stops without a share. Never rejects, because nothing may prevent its removal. */
export async function previewUnshare(
  cli: Cli,
  share: string,
  node?: string,
): Promise<Partial<RemovalView>> {
  try {
    const id = node ?? (await idForController(cli));
    if (id !== undefined) return await cli.request('GET /nodes/:id/removal', { id, share });
    return await (await cli.localClient()).request('GET /node/removal', { share });
  } catch {
    return {};
  }
}

export async function updateLending(
  cli: Cli,
  change: LendingChange,
  node?: string,
): Promise<LendingView> {
  const id = node ?? (await idForController(cli));
  if (id !== undefined) return await cli.request('POST /nodes/:id/lending', { id, ...change });
  const client = await cli.localClient();
  const { withLenderChange } = await cli.daemonCode.commands();
  return await withLenderChange(cli.home, change, () =>
    client.request('POST /node/lending', change),
  );
}

async function changeLending(cli: Cli, change: LendingChange, node?: string): Promise<void> {
  const lending = await updateLending(cli, change, node);
  const changed = fieldsText(lendingView, lending, [
    ...Object.keys(change),
    ...(change.lent ? ['is_lent'] : []),
  ]);
  const state = lending.is_open
    ? 'accepts tasks'
    : `accepts no tasks: ${lending.reasons.join('; ')}`;
  const parts = [
    ...(changed === '' ? [] : [`changed the lending rules (${changed})`]),
    `${node ?? 'this machine'} ${state}`,
    // The reasons of a closed node already include the time at which it opens.
    ...(lending.is_open && lending.next_change_at !== null
      ? [`lending ${nextChangeText(lending)}`]
      : []),
  ];
  await cli.showChange(lendingView, lending, parts.join('; '));
}

type Rules = LendingView['rules'];
const onOff = (value: boolean) => (value ? 'on' : 'off');

/** Columns for the lending rules, named after the flags that set them. */
const ruleColumns = columnsOf<Rules>({
  hours: { none: 'always' },
  idle_ms: {
    title: 'idle',
    as: (ms) => `after ${formatDuration(ms)} of inactivity`,
    none: 'off',
  },
  sleep_after_ms: {
    title: 'sleep after',
    value: ({ sleep_after_ms: ms }) => (ms ? formatDuration(ms) : 'off'),
  },
  mains_only: { title: 'mains', as: onOff },
  battery_min: { title: 'battery', as: (min) => `at least ${min} %`, none: 'off' },
  temperature_max: { title: 'temperature', as: (max) => `at most ${max} °C`, none: 'off' },
  when_closed: {},
  directories: {
    title: 'shares',
    value: ({ directories }) => directories?.join(' ') ?? '',
    text: ({ directories }) => directories?.join(', ') || 'none',
  },
});

const lendingView: View<LendingView> = {
  id: ({ is_open: isOpen }) => onOff(isOpen),
  columns: columnsOf<LendingView>({
    is_open: {
      title: 'lending',
      text: lentText,
      tone: ({ is_open: isOpen }) => (isOpen ? 'ok' : 'warning'),
    },
    is_lent: {
      title: 'mode',
      value: (it) => it.is_lent === true,
      text: (it) => (it.is_lent ? 'lent' : 'managed'),
    },
    next_change_at: { title: 'next change', text: nextChangeText },
    cpus: {},
    memory_bytes: { title: 'memory', as: formatSize },
    rules: columnsWithin(({ rules }) => rules, ruleColumns),
  }),
};

/**
 * Returns the id of this machine's node, or undefined for the user who started it. That user needs neither a
 * login nor a controller.
 */
async function idForController(cli: Cli): Promise<string | undefined> {
  const uid = process.getuid?.();
  const data = statSync(cli.home, { throwIfNoEntry: false });
  const node = findLocalNode(cli.env, uid);
  const isOwner = data !== undefined && (!uid || data.uid === uid);
  if (isOwner && node?.isOwn !== false) return undefined;
  if (node && !(await cli.daemonCode.config()).isLentMachine(node.home)) return node.node_id;
  if (node)
    throw new MusterError(
      'PERMISSION_DENIED',
      'only root controls the rules of this lent machine',
      { suggestion: 'run this command with sudo' },
    );
  if (await cli.isLocal()) return undefined;
  throw new MusterError('UNAVAILABLE', 'this machine has no node', {
    suggestion: 'select a node with --node NAME',
  });
}
