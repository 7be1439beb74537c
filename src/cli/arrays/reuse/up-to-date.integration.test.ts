/** Tests which changes to a directory make `--reuse` run an item again. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { BatchRecord } from '../../../client/delivery/batch-record.ts';
import { resultState } from '../../../client/delivery/file-states.ts';
import { keyOf } from './batch-plan.ts';
import { EarlierResults } from './up-to-date.ts';

const start = process.cwd();
const top = fs.mkdtempSync(join(tmpdir(), 'up-to-date-'));
after(() => fs.rmSync(top, { recursive: true }));

const item = { values: ['in'], index: 1 };
const plan = { recipe: 'gzip', usesIndex: false };
/** The time differs from that of the recorded write, however coarse the file system's clock is. */
function write(path: string, content: string) {
  fs.writeFileSync(path, content);
  fs.utimesSync(path, 1, 1);
}

const cases: [string, boolean, () => { inputs?: string[]; recipe?: string } | void][] = [
  ['nothing has changed', true, () => {}],
  ['the input was written again with the same content', true, () => write('in', 'in')],
  ['an unrelated file has appeared', true, () => write('other', '')],
  ['the input was edited without a change of its size', false, () => write('in', 'IN')],
  ['the input was removed', false, () => fs.rmSync('in')],
  ['the result was edited', false, () => write('out', 'OUT')],
  ['the result was removed', false, () => fs.rmSync('out')],
  ['the item has a new side file', false, () => ({ inputs: ['in', 'in.idx'] })],
  ['the item no longer has its input', false, () => ({ inputs: [] })],
  ['the command has changed', false, () => ({ recipe: 'xz' })],
];

for (const [change, isUpToDate, make] of cases)
  test(`an item is ${isUpToDate ? 'up to date' : 'due'} if ${change}`, async (t) => {
    process.chdir(fs.mkdtempSync(join(top, 'case-')));
    t.after(() => process.chdir(start));
    const statesOf = (path: string) => {
      fs.writeFileSync(path, path);
      return [resultState('.', path, hash('sha256', path))];
    };
    const entry = {
      key: keyOf(plan, item),
      recipe: plan.recipe,
      inputs: statesOf('in'),
      results: statesOf('out'),
    };
    await new BatchRecord('.').append([entry]);
    const { inputs = ['in'], recipe = plan.recipe } = make() ?? {};
    const earlier = new EarlierResults('.', recipe);
    const found = earlier.entryOf({ ...plan, recipe }, item);
    const isCurrent = found && (await earlier.isCurrent({ ...plan, recipe }, found, inputs));
    assert.equal(isCurrent ?? false, isUpToDate);
  });
