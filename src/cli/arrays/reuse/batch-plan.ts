/**
 * What a batch was submitted with. `muster fetch` needs it to record results that arrive later, so it is kept
 * in the user's cache until then. A missing plan only costs work.
 */
import { hash } from 'node:crypto';
import { mkdir, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { FileState } from '../../../client/delivery/file-states.ts';
import { defaultCacheDirectory } from '../../../client/sync/sync-state.ts';
import type { JobArrayView } from '../../../core/tasks/arrays/api.ts';
import type { Element } from '../../../core/tasks/arrays/model/placeholders.ts';
import { succeeds } from '../../../lib/errors.ts';
import type { Cli } from '../../cli.ts';
import type { SyncedTree } from './synced-tree.ts';

export interface BatchPlan {
  /** See `RecordEntry.recipe`. */
  readonly recipe: string;
  /** Whether the command can see the number of its item. */
  readonly usesIndex: boolean;
  /** The local files of each item that has any, by its index. */
  readonly inputs: Readonly<Record<number, readonly FileState[]>>;
  readonly synced?: SyncedTree;
}

type Submitted = Pick<JobArrayView, 'id' | 'created_at'>;

const keptMs = 30 * 24 * 3_600_000;

export function keyOf(
  plan: Pick<BatchPlan, 'recipe' | 'usesIndex'>,
  { values, index }: Element,
): string {
  return hash(
    'sha256',
    JSON.stringify([plan.recipe, plan.usesIndex && index, values]),
    'base64url',
  );
}

const directoryOf = ({ env }: Cli) => join(defaultCacheDirectory(env), 'batches');

/** Every cluster numbers its job arrays from 1. */
const pathOf = (cli: Cli, { id, created_at: createdAt }: Submitted) =>
  join(directoryOf(cli), hash('sha256', `${id} ${createdAt}`));

/** Never rejects. */
export async function savePlan(cli: Cli, array: Submitted, plan: BatchPlan): Promise<void> {
  const directory = directoryOf(cli);
  const save = async () => {
    await mkdir(directory, { recursive: true, mode: 0o700 });
    await writeFile(pathOf(cli, array), JSON.stringify(plan));
    for (const name of await readdir(directory))
      if ((await stat(join(directory, name))).mtimeMs < Date.now() - keptMs)
        await rm(join(directory, name));
  };
  await succeeds(save());
}

export async function loadPlan(cli: Cli, array: Submitted): Promise<BatchPlan | undefined> {
  if (cli.remoteCaller !== null) return undefined;
  // Only `savePlan` writes the file, and an incomplete one is not valid JSON.
  const parse = (text: string) => JSON.parse(text) as BatchPlan;
  return await readFile(pathOf(cli, array), 'utf8')
    .then(parse)
    .catch(() => undefined);
}

/** Never rejects. */
export async function forgetPlan(cli: Cli, array: Submitted): Promise<void> {
  if (cli.remoteCaller === null) await succeeds(rm(pathOf(cli, array)));
}
