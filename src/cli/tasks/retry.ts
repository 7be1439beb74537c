/** The handler for `muster tasks retry`. */
import { MusterError } from '../../lib/errors.ts';
import { elementOf } from '../../lib/ids.ts';
import { endOfArray } from '../arrays/actions.ts';
import { resolveArrayId, withWholeArrays } from '../arrays/find-array.ts';
import type { Cli } from '../cli.ts';
import { retryAndCompare } from '../receipts/actions.ts';
import { forEach } from './actions.ts';
import { resourcesOf } from './spec.ts';
import { type TaskEnd, taskEndView } from './views.ts';

type RetryOptions = Partial<
  Record<'cpus' | 'memory' | 'disk' | 'gpus' | 'gpuMemory' | 'timeout', number> &
    Record<'elsewhere' | 'compare', boolean>
>;

export async function retryTasks(
  cli: Cli,
  ids: readonly string[],
  options: RetryOptions,
): Promise<number> {
  const { elsewhere, compare, timeout } = options;
  const resources = resourcesOf(options);
  const changes = {
    ...(resources && { resources }),
    ...(timeout !== undefined && { timeout_ms: timeout }),
  };
  if (compare) {
    const [id, ...others] = ids;
    if (id === undefined || others.length > 0)
      throw new MusterError('INVALID_ARGUMENT', `--compare takes one task, not ${ids.length}`, {
        suggestion: 'run the command once for each task',
      });
    return await retryAndCompare(cli, id, changes);
  }
  const client = await cli.client();
  const retry = async (id: string): Promise<TaskEnd> => {
    if (elsewhere) return await client.retryTask(id, { ...changes, elsewhere });
    const array = await resolveArrayId(client, id);
    const parent = elementOf(id)?.array;
    if (parent)
      await cli.note(
        `muster: this retry is a separate task; to complete ${parent} and its later steps, run: muster retry ${parent}`,
      );
    if (array === null) return await client.retryTask(id, changes);
    const retried = await client.request('POST /arrays/:id/retry', { id: array, ...changes });
    await cli.note(
      `muster: when it has ended, download its files with: muster fetch ${retried.id}`,
    );
    return endOfArray(retried);
  };
  const { done, failure } = await forEach(
    elsewhere ? ids : await withWholeArrays(client, ids),
    retry,
  );
  if (cli.format === 'table') await cli.out.write(done.map(({ id }) => `${id}\n`).join(''));
  else await cli.showList(taskEndView, done, '');
  if (failure) throw failure;
  return 0;
}
