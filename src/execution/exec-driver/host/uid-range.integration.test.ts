/** Tests the allocation of uid ranges. */
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { type UidKind, UidRanges } from './uid-range.ts';

async function makeMachine(t: TestContext) {
  const root = await mkdtemp(join(tmpdir(), 'muster-uids-'));
  t.after(() => rm(root, { recursive: true }));
  const claims = join(root, 'claims');
  const start = async (name: string) => {
    const directory = join(root, name);
    await mkdir(directory, { recursive: true });
    return await UidRanges.open({
      attemptsDirectory: directory,
      driverDirectory: directory,
      claims,
    });
  };
  return { root, claims, start };
}

const kinds: readonly UidKind[] = ['unsandboxed', 'sandbox', 'container', 'container with share'];

test('no two accounts, kinds of attempt or consecutive daemons share a uid', async (t) => {
  const { start } = await makeMachine(t);
  const firsts: number[] = [];
  for (const daemon of ['one', 'one', 'two']) {
    const uids = await start(daemon);
    const accounts = ['ada', 'ben', undefined];
    const requests = accounts.flatMap((name) => kinds.map((kind) => uids.firstUidOf(kind, name)));
    firsts.push(...(await Promise.all(requests)));
  }
  const sorted = firsts.toSorted((a, b) => a - b);
  const gaps = sorted.slice(1).map((first, index) => first - (sorted[index] ?? 0));
  assert.ok(Math.min(...gaps) >= taskLimits.attemptsPerNodeMax, String(gaps));
});

test('a restarted daemon knows the uids and container ranges of its accounts', async (t) => {
  const { start } = await makeMachine(t);
  const first = await start('one');
  const open = await first.firstUidOf('unsandboxed', 'ada');
  const contained = await first.firstUidOf('container', 'ada');
  const rootIds = await Promise.all([contained, contained + 1].map((uid) => first.rootIdOf(uid)));
  assert.notEqual(rootIds[0], rootIds[1]);
  const next = await start('one');
  assert.deepEqual([next.has(open), next.has(contained), next.has(1000)], [true, true, false]);
  assert.deepEqual([next.isUnsandboxed(open), next.isUnsandboxed(contained)], [true, false]);
  assert.equal(await next.rootIdOf(contained + 1), rootIds[1]);
});

test('a daemon does not use the ranges that another one has claimed', async (t) => {
  const { root, claims, start } = await makeMachine(t);
  const first = await start('one');
  const before = [await first.firstUidOf('sandbox'), await first.firstUidOf('sandbox', 'ada')];
  await mkdir(join(root, 'two'));
  for (const name of await readdir(claims)) await writeFile(join(claims, name), join(root, 'two'));
  const next = await start('one');
  await next.firstUidOf('sandbox', 'ada');
  assert.deepEqual(
    before.filter((uid) => next.has(uid)),
    [],
  );
  await rm(join(root, 'two'), { recursive: true });
  assert.ok((await start('one')).has(before[0] ?? 0), 'the claims of a deleted node have expired');
});
