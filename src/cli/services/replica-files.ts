/** Shows and deletes the files that a service's earlier replicas have written. */

import type { ServiceFilesView } from '../../apps/services/api.ts';
import { shellWords } from '../../lib/command-text.ts';
import { printable } from '../../lib/printable.ts';
import { formatSize } from '../../lib/size.ts';
import type { Cli } from '../cli.ts';
import { requireConfirmation } from '../prompt.ts';
import { ago } from '../render/column.ts';

type FileSet = ServiceFilesView[number];

function lineOf({ node, examples, file_count: count, size_bytes, kept_at }: FileSet): string {
  const others = count > examples.length ? ` and ${count - examples.length} more` : '';
  const details = `${formatSize(size_bytes)}, on ${node}, ${ago(kept_at)}`;
  return printable(`  ${examples.join(', ')}${others} (${details})`);
}

/** Prints nothing if there are no such files, or if the caller may not see them. */
export async function showReplicaFiles(cli: Cli, id: string): Promise<void> {
  const sets = await cli.request('GET /services/:id/files', { id }).catch(() => []);
  if (sets.length === 0) return;
  const lines = sets.flatMap((set) => {
    const pack = shellWords(['sudo', 'tar', '-C', set.path, '-c', '.']);
    const unpack = shellWords(['muster', 'volumes', 'import', `${id}-data`, '--on', set.node]);
    return [lineOf(set), printable(`    ${pack} | ${unpack}`)];
  });
  await cli.out.write(
    [
      '\nFiles of earlier replicas, with the command that copies them to a volume on their node:',
      ...lines,
      `Mount it with: muster services update ${id} --volume ${id}-data:/data`,
      `Delete the files with: muster services prune ${id}\n`,
    ].join('\n'),
  );
}

export async function pruneService(
  cli: Cli,
  [id = '']: readonly string[],
  { yes }: { readonly yes?: boolean },
): Promise<number> {
  const found = yes ? undefined : await cli.request('GET /services/:id/files', { id });
  if (found?.length) {
    await cli.err.write(`This deletes:\n${found.map(lineOf).join('\n')}\n`);
    if (!(await requireConfirmation(cli, 'deleting these files needs confirmation'))) return 1;
  }
  const deleted =
    found?.length === 0 ? [] : await cli.request('DELETE /services/:id/files', { id });
  const bytes = deleted.reduce((sum, set) => sum + set.size_bytes, 0);
  await cli.note(
    deleted.length === 0
      ? 'no online node has files of earlier replicas'
      : `deleted ${formatSize(bytes)} of files of earlier replicas`,
  );
  return 0;
}
