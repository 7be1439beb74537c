/**
 * What a batch was submitted with. `muster fetch` needs it to record results that arrive later, so it is kept
 * in the user's cache until then. A missing plan only costs work.
 */
import { hash } from 'node:crypto';
import { constants } from 'node:fs';
import { appendFile, mkdir, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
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
  /** The local files of each item that has any, by its index, until its result has been recorded. */
  readonly inputs: Record<number, readonly FileState[]>;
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
export const planPathOf = (cli: Cli, { id, created_at: createdAt }: Submitted): string =>
  join(directoryOf(cli), hash('sha256', `${id} ${createdAt}`));

/** Never rejects. */
export async function savePlan(cli: Cli, array: Submitted, plan: BatchPlan): Promise<void> {
  const directory = directoryOf(cli);
  const save = async () => {
    await mkdir(directory, { recursive: true, mode: 0o700 });
    await writeFile(planPathOf(cli, array), JSON.stringify(plan));
    for (const name of await readdir(directory))
      if ((await stat(join(directory, name))).mtimeMs < Date.now() - keptMs)
        await rm(join(directory, name));
  };
  await succeeds(save());
}

/** Adds the inputs of further items to the plan, and as another line to its file. Never rejects. */
export async function extendPlan(
  cli: Cli,
  array: Submitted,
  plan: BatchPlan,
  inputs: BatchPlan['inputs'],
): Promise<void> {
  Object.assign(plan.inputs, inputs);
  const flag = constants.O_WRONLY | constants.O_APPEND;
  await succeeds(appendFile(planPathOf(cli, array), `\n${JSON.stringify(inputs)}`, { flag }));
}

export async function loadPlan(cli: Cli, array: Submitted): Promise<BatchPlan | undefined> {
  if (cli.remoteCaller !== null) return undefined;
  const parse = (text: string) => {
    const [first = '', ...others] = text.split('\n');
    // Only this module writes the file, and an incomplete line is not valid JSON.
    const plan = JSON.parse(first) as BatchPlan;
    for (const line of others) Object.assign(plan.inputs, JSON.parse(line));
    return plan;
  };
  return await readFile(planPathOf(cli, array), 'utf8')
    .then(parse)
    .catch(() => undefined);
}

/** Never rejects. */
export async function forgetPlan(cli: Cli, array: Submitted): Promise<void> {
  if (cli.remoteCaller === null) await succeeds(rm(planPathOf(cli, array)));
}
