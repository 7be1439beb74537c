/**
 * Mutation test for the simulator. Applies each of `mutations` to a copy of the source and runs
 * simulations until one fails.
 *
 * Usage: `node tools/launch/run.js tests/sim/mutate.ts [part of a name]`.
 * MUSTER_MUTATE_SECONDS limits the time per mutation.
 */
import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { type Mutation, mutations } from './mutations.ts';

const root = resolve(import.meta.dirname, '../..');
const seconds = process.env['MUSTER_MUTATE_SECONDS'] ?? '60';
const nameFilter = process.argv[2] ?? '';
let missed = 0;
for (const mutation of mutations) {
  if (!mutation.name.includes(nameFilter)) continue;
  const failure = runMutation(mutation);
  if (failure === undefined) missed += 1;
  console.log(
    `${failure === undefined ? 'MISSED ' : 'caught '}  ${mutation.name}\n         ${failure ?? ''}`,
  );
}
process.exitCode = missed > 0 ? 1 : 0;

/**
 * Returns the first line of the simulator's failure, or undefined if the mutation was not detected.
 */
function runMutation(mutation: Mutation): string | undefined {
  const copy = mkdtempSync(join(tmpdir(), 'muster-mutation-'));
  try {
    cpSync(join(root, 'src'), join(copy, 'src'), { recursive: true });
    cpSync(join(root, 'tests/sim'), join(copy, 'tests/sim'), { recursive: true });
    cpSync(join(root, 'package.json'), join(copy, 'package.json'));
    symlinkSync(join(root, 'node_modules'), join(copy, 'node_modules'));
    const path = join(copy, mutation.file);
    const parts = readFileSync(path, 'utf8').split(mutation.from);
    if (parts.length !== 2)
      throw new Error(`${mutation.name}: the text must occur exactly once in ${mutation.file}`);
    writeFileSync(path, parts.join(mutation.to));
    const run = [join(copy, 'tests/sim/run.ts'), '--seed', '1', '--seconds', seconds];
    const { status, stderr } = spawnSync(process.execPath, run, { encoding: 'utf8' });
    return status === 0 ? undefined : stderr.split('\n', 1)[0];
  } finally {
    rmSync(copy, { recursive: true, force: true });
  }
}
