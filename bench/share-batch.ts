/** Benchmark of a scheduled batch in a share, on a night without new files. */
import { execFile } from 'node:child_process';
import { hash } from 'node:crypto';
import { chownSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { keyOf } from '../src/cli/arrays/reuse/batch-plan.ts';
import { OwnResults } from '../src/cli/arrays/share/own-results.ts';
import { BatchRecord } from '../src/client/delivery/batch-record.ts';
import { resultState } from '../src/client/delivery/file-states.ts';
import { TestBed } from '../tests/e2e/support/test-bed.ts';
import { ensurePackages } from '../tests/setup/prepare.js';
import { until } from '../tests/support/until.ts';
import { median, spread } from './support/median.ts';
import { record } from './support/results.ts';

const itemCount = 100_000;
const perDirectory = 200;
const rounds = 5;
const owner = 12_345;
const execute = promisify(execFile);

/**
 * Times a run over 100,000 unchanged files with one result each, from its creation to its end, in turns with
 * `find` reading the sizes and times in the same tree. Both have a warm cache. It needs root, and
 * `MUSTER_TEST_PROGRAM` selects an executable instead of these sources.
 */
export async function run(): Promise<void> {
  await ensurePackages(['bubblewrap', 'iproute2', 'nftables', 'slirp4netns']);
  const bed = await TestBed.create();
  try {
    const [nas] = await bed.cluster(['nas']);
    const client = await nas.client();
    const photos = join(bed.directory, 'photos');
    mkdirSync(photos);
    writeFileSync(join(photos, 'first.jpg'), 'first');
    await execute('chown', ['-R', `${owner}:${owner}`, photos]);
    await nas.expect('share', photos, '--as', 'photos', '--write');
    await until('the share is known', async () => (await client.request('GET /shares')).length > 0);
    const batch = { directory: 'photos', lists: [{ words: ['**/*.jpg'] }] };
    const spec = {
      command: ['cp', '{}', '{.}.webp'],
      outputs: ['.'],
      reuse: true,
      share_batch: batch,
    };
    const { id } = await client.request('POST /schedules', { spec, cron: '0 3 29 2 *' });
    async function night(upToDate: number): Promise<number> {
      const { last_task_id: taskId } = await client.request('POST /schedules/:id/run', { id });
      const task = await client.waitTask(taskId ?? '');
      if (task.state !== 'completed' || task.batch?.up_to_date !== upToDate)
        throw new Error(`unexpected result: ${JSON.stringify(task)}`);
      return Date.parse(task.ended_at ?? '') - Date.parse(task.created_at);
    }
    await night(0);
    await addEarlierResults(photos, new OwnResults(spec, photos));
    await night(itemCount);

    const ratios = [];
    for (let round = 0; round < rounds; round++) {
      const startMs = performance.now();
      await execute('sh', ['-c', "find . -type f -printf '%s %T@\\n' >/dev/null"], { cwd: photos });
      const findMs = Math.round(performance.now() - startMs);
      const ms = await night(itemCount);
      console.log(`a night without new files: ${ms} ms; find: ${findMs} ms`);
      ratios.push(ms / findMs);
    }
    console.log(`${spread(ratios)} × as long as find, median of ${rounds} rounds`);
    const name = 'A scheduled batch without new files among 100,000: time relative to `find`';
    record(name, median(ratios), '×', { max: 5 });
  } finally {
    await bed.destroy();
  }
}

/** Writes what earlier nights would have left, because running every item takes minutes. */
async function addEarlierResults(photos: string, own: OwnResults): Promise<void> {
  const batchRecord = new BatchRecord(photos);
  const [{ recipe = '' } = {}] = batchRecord.read().values();
  const stateOf = (path: string) => {
    writeFileSync(join(photos, path), '');
    chownSync(join(photos, path), owner, owner);
    return resultState(photos, path, hash('sha256', ''));
  };
  const entries = Array.from({ length: itemCount - 1 }, (_, at) => {
    const directory = `${2000 + Math.floor(at / 5000)}/album-${Math.floor(at / perDirectory)}`;
    mkdirSync(join(photos, directory), { recursive: true });
    const values = [`${directory}/IMG_${at}.jpg`];
    const key = keyOf({ recipe, usesIndex: false }, { values, index: 0 });
    const results = [stateOf(`${directory}/IMG_${at}.webp`)];
    return { key, recipe, inputs: values.map(stateOf), results };
  });
  await batchRecord.append(entries);
  own.add(entries.flatMap(({ results }) => results.map(([path]) => path)));
}
