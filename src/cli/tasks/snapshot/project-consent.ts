/** Settles with the user whether a doubtful project is sent, and remembers the answer for its directory. */
import { hash } from 'node:crypto';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { ScannedProject } from '../../../client/sync/project.ts';
import { defaultCacheDirectory } from '../../../client/sync/sync-state.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { counted } from '../../../lib/counted-names.ts';
import { MusterError, succeeds } from '../../../lib/errors.ts';
import { printable } from '../../../lib/printable.ts';
import { formatSize } from '../../../lib/size.ts';
import type { Cli } from '../../cli.ts';
import { canPrompt, promptLine } from '../../prompt.ts';
import type { RunOptions } from '../spec.ts';

const partsShownMax = 3;

/**
 * Resolves with true to send the project, and false to send only the named files. Rejects with
 * INVALID_ARGUMENT if there is no answer.
 * @param topic An answer applies only to the same topic.
 */
export async function settleProject(cli: Cli, topic: string, problem: string): Promise<boolean> {
  const name = hash('sha256', `${topic} ${process.cwd()}`);
  const path = join(defaultCacheDirectory(cli.env), 'projects', name);
  const known = await readFile(path, 'utf8').catch(() => undefined);
  if (known === 'n')
    await cli.note(
      'muster: sending only the named files, as you chose for this directory; --sync sends all',
    );
  if (known === 'a' || known === 'n') return known === 'a';
  const question = `${printable(problem)}.\nFrom this directory, always send [a]ll files or only the [n]amed ones? `;
  const answer = canPrompt(cli) ? (await promptLine(question)).trim().toLowerCase() : '';
  if (!/^(a|all|n|named)$/.test(answer))
    throw new MusterError('INVALID_ARGUMENT', printable(problem), {
      details: 'no task was submitted',
      suggestion:
        'list what the command does not need in .musterignore, send everything that Git does not ignore with --sync, or send only the named files with --no-sync',
    });
  await succeeds(mkdir(dirname(path), { recursive: true, mode: 0o700 }));
  await succeeds(writeFile(path, answer.slice(0, 1)));
  return answer.startsWith('a');
}

export function sizeProblemOf(largest: NonNullable<ScannedProject['largest']>): string {
  const parts = largest
    .slice(0, partsShownMax)
    .map(({ path, bytes, count }) => `${path} (${formatSize(bytes)}, ${counted(count, 'file')})`);
  const budget = `${formatSize(taskLimits.projectBytesMax)} or ${taskLimits.projectFilesMax} files`;
  return `the command may read any file of this directory, which has more than ${budget}, including at least ${parts.join(', ')}`;
}

/** Resolves with the lent machines that the work may run on. */
export async function lentMachinesFor(cli: Cli, options: RunOptions): Promise<readonly string[]> {
  const query = { where: options.node, allow_untrusted: options.allowUntrusted };
  return (await cli.request('GET /lent-nodes', query)).names;
}
