/** `sinfo`: lists the workers by partition. */

import type { WorkerView } from '../../apps/slurm/api.ts';
import { defaultPartition } from '../../apps/slurm/model/job-state.ts';
import { unusedNodeStates } from '../../apps/slurm/model/manual.ts';
import { expandHosts, formatHosts, invalid, splitList } from '../../apps/slurm/model/values.ts';
import { compareNames } from '../../lib/compare-names.ts';
import type { SlurmCommand } from './command.ts';
import { dateLine, type Field, parseFormat, render } from './format.ts';

/** Nodes for which the requested fields are equal. `node` is one of them. */
interface Row {
  readonly partition: string;
  readonly node: WorkerView;
  readonly nodes: readonly WorkerView[];
}

const shortStates = {
  down: 'down',
  draining: 'drng',
  drained: 'drain',
  idle: 'idle',
  mixed: 'mix',
  allocated: 'alloc',
};

export function nodeStateOf(node: WorkerView): keyof typeof shortStates {
  if (node.state !== 'online') return 'down';
  if (node.draining) return node.cpus_reserved > 0 ? 'draining' : 'drained';
  if (node.cpus_reserved === 0) return 'idle';
  return node.cpus_reserved < node.cpus ? 'mixed' : 'allocated';
}

export const gresOf = ({ gpu_count: count }: WorkerView): string =>
  count > 0 ? `gpu:${count}` : '(null)';

/** Returns the allocated, idle, other and total amounts. */
function usageOf(
  nodes: readonly WorkerView[],
  total: (node: WorkerView) => number,
): readonly number[] {
  const sum = (value: (node: WorkerView) => number) =>
    nodes.reduce((all, node) => all + value(node), 0);
  const used = (node: WorkerView) => Math.min(total(node), Math.ceil(node.cpus_reserved));
  const idle = sum((node) =>
    node.state === 'online' && !node.draining ? total(node) - used(node) : 0,
  );
  return [sum(used), idle, sum(total) - sum(used) - idle, sum(total)];
}

const fields: readonly Field<Row>[] = [
  [
    'P',
    'partition',
    'PARTITION',
    ({ partition }) => (partition === defaultPartition ? `${partition}*` : partition),
  ],
  ['R', 'partitionname', 'PARTITION', ({ partition }) => partition],
  ['a', 'available', 'AVAIL', () => 'up'],
  ['l', 'time', 'TIMELIMIT', () => 'infinite'],
  ['s', 'size', 'JOB_SIZE', () => '1-infinite'],
  ['r', 'root', 'ROOT', () => 'no'],
  ['h', 'oversubscribe', 'OVERSUBSCRIBE', () => 'NO'],
  ['g', 'groups', 'GROUPS', () => 'all'],
  ['t', 'statecompact', 'STATE', ({ node }) => shortStates[nodeStateOf(node)]],
  ['T', 'statelong', 'STATE', ({ node }) => nodeStateOf(node)],
  ['E', 'reason', 'REASON', ({ node }) => (node.state === 'online' ? 'none' : node.cause)],
  ['n', 'nodehost', 'HOSTNAMES', ({ node }) => node.hostname ?? node.name],
  ['c', 'cpus', 'CPUS', ({ node }) => node.cpus],
  ['z', 'socketcorethread', 'S:C:T', ({ node }) => `${node.cpus}:1:1`],
  ['m', 'memory', 'MEMORY', ({ node }) => Math.floor(node.memory_bytes / 2 ** 20)],
  ['d', 'disk', 'TMP_DISK', () => 0],
  ['w', 'weight', 'WEIGHT', () => 1],
  ['G', 'gres', 'GRES', ({ node }) => gresOf(node)],
  ['f', 'features', 'AVAIL_FEATURES', ({ node }) => node.tags.join() || '(null)'],
  ['D', 'nodes', 'NODES', ({ nodes }) => nodes.length],
  ['N', 'nodelist', 'NODELIST', ({ nodes }) => formatHosts(nodes.map(({ name }) => name))],
  [
    'A',
    'nodeai',
    'NODES(A/I)',
    ({ nodes }) =>
      usageOf(nodes, () => 1)
        .slice(0, 2)
        .join('/'),
  ],
  ['F', 'nodeaiot', 'NODES(A/I/O/T)', ({ nodes }) => usageOf(nodes, () => 1).join('/')],
  ['C', 'cpusstate', 'CPUS(A/I/O/T)', ({ nodes }) => usageOf(nodes, ({ cpus }) => cpus).join('/')],
];

function defaultFormat(options: object, rows: readonly Row[]): string {
  const partition = Math.max(9, ...rows.map((row) => row.partition.length));
  const name = Math.max(9, ...rows.map(({ node }) => node.name.length));
  if ('list-reasons' in options) return '%20E %N';
  if ('summarize' in options) return `%${partition}P %.5a %.10l %.16F %N`;
  if ('Node' in options)
    return `%${name}N %.6D %.${partition}P ${'long' in options ? '%.11T %4c %.8z %.6m %.8d %.6w %.8f %20E' : '%6t'}`;
  return `%${partition}P %.5a %.10l ${'long' in options ? '%.10s %.4r %.8h %.10g %.6D %.11T' : '%.6D %.6t'} %N`;
}

const impliedStates = {
  dead: 'down',
  'list-reasons': 'down,drain',
  responding: 'idle,mix,alloc,drain',
};

export const sinfo: SlurmCommand = {
  async run(cli, options) {
    const names = options['nodes'] === undefined ? undefined : expandHosts(options['nodes']);
    const implied = Object.entries(impliedStates).find(([name]) => name in options)?.[1] ?? 'all';
    const states = splitList(options['states']?.toLowerCase() ?? implied).flatMap((word) => {
      const found = Object.entries(shortStates).filter(
        ([long, short]) => word === 'all' || word === short || long.startsWith(word),
      );
      if (found.length === 0 && !unusedNodeStates.includes(word))
        throw invalid(
          `Muster has no node state ${word}`,
          `use: ${Object.keys(shortStates).join(' ')}`,
        );
      return found.map(([long]) => long);
    });
    const workers = (await cli.request('GET /slurm/nodes')).filter(
      (node) => names?.includes(node.name) !== false && states.includes(nodeStateOf(node)),
    );
    const partitions =
      options['partition']?.split(',') ?? new Set(workers.flatMap((node) => node.partitions));
    const members = [...partitions].flatMap((partition) =>
      workers
        .filter((node) => node.partitions.includes(partition))
        .map((node): Row => ({ partition, node, nodes: [] })),
    );
    const columns = parseFormat(
      fields,
      options['format'] ?? cli.env['SINFO_FORMAT'] ?? defaultFormat(options, members),
      options['Format'],
    );
    // `nodes` is still empty, so the totals do not separate the groups.
    const groups = Map.groupBy(members, (row) =>
      JSON.stringify(['Node' in options && row.node.id, columns.map(({ field }) => field[3](row))]),
    );
    const rows = [...groups.values()].flatMap((group) =>
      group
        .slice(0, 1)
        .map((row) => ({ ...row, nodes: [...new Set(group.map(({ node }) => node))] })),
    );
    if ('Node' in options) rows.sort((a, b) => compareNames(a.node.name, b.node.name));
    const hasHeader = !('noheader' in options);
    await cli.out.write(
      (hasHeader && 'long' in options ? dateLine() : '') + render(columns, rows, hasHeader),
    );
  },
};
