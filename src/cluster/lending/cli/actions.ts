import { resolve } from 'node:path';
import type { Cli } from '../../../cli/cli.ts';
import { columnsOf, columnsWithin, type View } from '../../../cli/render/column.ts';
import { formatDuration } from '../../../lib/duration.ts';
import { MusterError } from '../../../lib/errors.ts';
import { formatSize } from '../../../lib/size.ts';
import type { LendingView } from '../../nodes/api.ts';
import { lentText, nextChangeText } from '../../nodes/cli/views.ts';
import type { LendingChange, LendingRules } from '../model/rules.ts';

type Arguments = readonly string[];
interface OfNode {
  readonly node?: string;
}

export async function showLending(cli: Cli, _: Arguments, { node }: OfNode): Promise<void> {
  if (node === undefined) {
    const own = await (await cli.localClient()).request('GET /node/lending');
    return await cli.showOne(lendingView, own);
  }
  const { name, lending } = await cli.request('GET /nodes/:id', { id: node });
  if (lending !== null) return await cli.showOne(lendingView, lending);
  throw new MusterError('UNAVAILABLE', `${name} has not said how it is lent`, {
    suggestion: 'was it ever connected? see: muster nodes show',
  });
}

export async function lendOn(cli: Cli, _: Arguments, { node }: OfNode): Promise<void> {
  await change(cli, { is_on: true }, node);
}

export async function lendOff(
  cli: Cli,
  _: Arguments,
  { for: forMs, node }: OfNode & { readonly for?: number },
): Promise<void> {
  await change(cli, { is_on: false, ...(forMs !== undefined && { off_for_ms: forMs }) }, node);
}

/** What commander made of the flags. */
interface RuleFlags extends OfNode {
  readonly hours?: string;
  readonly idle?: number | 'off';
  readonly mains?: 'on' | 'off';
  readonly battery?: number | 'off';
  readonly temperature?: number | 'off';
  readonly cpus?: number | 'all';
  readonly memory?: number | 'all';
  readonly whenClosed?: LendingRules['when_closed'];
  readonly admins?: 'on' | 'off';
}

export async function setLending(cli: Cli, _: Arguments, flags: RuleFlags): Promise<void> {
  const { hours, idle, mains, battery, temperature, cpus, memory, whenClosed, admins } = flags;
  const wanted: LendingChange = {
    ...(hours !== undefined && { hours: hours === 'always' ? null : hours }),
    ...(idle !== undefined && { idle_ms: numberOf(idle) }),
    ...(mains !== undefined && { mains_only: mains === 'on' }),
    ...(battery !== undefined && { battery_min: numberOf(battery) }),
    ...(temperature !== undefined && { temperature_max: numberOf(temperature) }),
    ...(cpus !== undefined && { cpus: numberOf(cpus) }),
    ...(memory !== undefined && { memory_bytes: numberOf(memory) }),
    ...(whenClosed !== undefined && { when_closed: whenClosed }),
    ...(admins !== undefined && { admins: admins === 'on' }),
  };
  if (Object.keys(wanted).length === 0) {
    throw new MusterError('INVALID_ARGUMENT', 'say what to change of the rules', {
      suggestion: "e.g. muster lend set --hours '19:00-07:00'; all flags: muster lend set --help",
    });
  }
  await change(cli, wanted, flags.node);
}

/** The word beside the numbers says that there is no such rule. */
function numberOf(value: number | string): number | null {
  return typeof value === 'number' ? value : null;
}

export async function share(cli: Cli, [directory]: Arguments): Promise<void> {
  const client = await cli.localClient();
  const { directories: before = [] } = (await client.request('GET /node/lending')).rules;
  if (directory === undefined) return await showDirectories(cli, before);
  const wanted = [...before, resolve(directory)];
  const { rules } = await client.request('POST /node/lending', { directories: wanted });
  await showDirectories(cli, rules.directories ?? []);
}

export async function unshare(cli: Cli, [directory = '']: Arguments): Promise<void> {
  const client = await cli.localClient();
  const { directories: before = [] } = (await client.request('GET /node/lending')).rules;
  const path = resolve(directory);
  if (!before.includes(path)) {
    throw new MusterError('NOT_FOUND', `the folder ${path} is not shared`, {
      details: `shared are: ${before.join(', ') || 'none'}`,
    });
  }
  const directories = before.filter((one) => one !== path);
  await client.request('POST /node/lending', { directories });
  await showDirectories(cli, directories);
}

async function showDirectories(cli: Cli, directories: readonly string[]): Promise<void> {
  const view = { id: (path: string) => path, columns: [{ key: 'directory', value: String }] };
  await cli.showList(
    view,
    directories,
    'no folder is shared; share one: muster shares create /mnt/models',
  );
}

async function change(cli: Cli, wanted: LendingChange, node?: string): Promise<void> {
  if (node === undefined) {
    const own = await (await cli.localClient()).request('POST /node/lending', wanted);
    return await cli.showOne(lendingView, own);
  }
  await cli.showOne(
    lendingView,
    await cli.request('POST /nodes/:id/lending', { id: node, ...wanted }),
  );
}

type Rules = LendingView['rules'];
const onOff = (value: boolean) => (value ? 'on' : 'off');

/** The rules of an owner, in the words of the flags that set them. */
const ruleColumns = columnsOf<Rules>({
  hours: { none: 'always' },
  idle_ms: {
    title: 'idle',
    as: (ms) => `when nobody used it for ${formatDuration(ms)}`,
    none: 'off',
  },
  mains_only: { title: 'mains', as: onOff },
  battery_min: { title: 'battery', as: (least) => `at least ${least} %`, none: 'off' },
  temperature_max: { title: 'temperature', as: (most) => `at most ${most} °C`, none: 'off' },
  when_closed: {},
  admins: { as: onOff },
  directories: {
    value: ({ directories }) => directories?.join(' ') ?? '',
    text: ({ directories }) => directories?.join(', ') || 'none',
  },
});

const lendingView: View<LendingView> = {
  id: ({ is_open: isOpen }) => onOff(isOpen),
  columns: columnsOf<LendingView>({
    is_open: {
      title: 'lent',
      text: lentText,
      tone: ({ is_open: isOpen }) => (isOpen ? 'ok' : 'warning'),
    },
    next_change_at: { title: 'next change', text: nextChangeText },
    cpus: {},
    memory_bytes: { title: 'memory', as: formatSize },
    rules: columnsWithin(({ rules }) => rules, ruleColumns),
  }),
};
