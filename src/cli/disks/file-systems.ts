/** The table of the file systems with users' data, other than those of the nodes' data directories. */

import { diskFailureTexts } from '../../domain/nodes/disk-failure.ts';
import type { FileSystemUsage } from '../../domain/nodes/inventory.ts';
import { formatSize } from '../../lib/size.ts';
import type { Cli } from '../cli.ts';
import { viewOf } from '../render/column.ts';

const view = viewOf<FileSystemUsage & { readonly node: string }>('mount_point', {
  node: {},
  mount_point: { title: 'file system' },
  usage: {
    title: 'used',
    text: ({ usage, failure }) => (failure ? diskFailureTexts[failure] : `${Math.round(usage)}%`),
    align: 'right',
  },
  free_bytes: { title: 'free', as: formatSize, align: 'right' },
  total_bytes: { title: 'size', as: formatSize, align: 'right' },
  failure: [],
});

/** Prints the table below another one, unless it would be empty or the output is for a program. */
export async function showFileSystems(
  cli: Cli,
  nodes: readonly { readonly node: string; readonly file_systems: readonly FileSystemUsage[] }[],
): Promise<void> {
  const rows = nodes.flatMap(({ node, file_systems: all }) => all.map((one) => ({ node, ...one })));
  if (rows.length === 0 || !cli.isForPeople) return;
  await cli.out.write('\n');
  await cli.showList(view, rows, '');
}
