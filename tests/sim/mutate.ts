import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { type Mutation, mutations } from './mutations.ts';

/**
 * Tests the simulator: breaks a core in a copy, once for each of `mutations`, and plays until the
 * simulator notices. `node tests/sim/mutate.ts [part of a name]`; MUSTER_MUTATE_SECONDS bounds each.
 */
const root = resolve(import.meta.dirname, '../..');
const seconds = process.env['MUSTER_MUTATE_SECONDS'] ?? '60';
const wanted = process.argv[2] ?? '';
let missed = 0;
for (const mutation of mutations) {
  if (!mutation.name.includes(wanted)) continue;
  const what = play(mutation);
  if (what === undefined) missed += 1;
  console.log(
    `${what === undefined ? 'MISSED ' : 'noticed'}  ${mutation.name}\n         ${what ?? ''}`,
  );
}
process.exitCode = missed > 0 ? 1 : 0;

/** The first line of what the simulator said; undefined when it saw nothing. */
function play(mutation: Mutation): string | undefined {
  const copy = mkdtempSync(join(tmpdir(), 'muster-mutation-'));
  try {
    cpSync(join(root, 'src'), join(copy, 'src'), { recursive: true });
    cpSync(join(root, 'tests/sim'), join(copy, 'tests/sim'), { recursive: true });
    cpSync(join(root, 'package.json'), join(copy, 'package.json'));
    symlinkSync(join(root, 'node_modules'), join(copy, 'node_modules'));
    const path = join(copy, mutation.file);
    const parts = readFileSync(path, 'utf8').split(mutation.from);
    if (parts.length !== 2) throw new Error(`${mutation.name}: not once in ${mutation.file}`);
    writeFileSync(path, parts.join(mutation.to));
    const run = [join(copy, 'tests/sim/run.ts'), '--seed', '1', '--seconds', seconds];
    const { status, stderr } = spawnSync(process.execPath, run, { encoding: 'utf8' });
    return status === 0 ? undefined : stderr.split('\n', 1)[0];
  } finally {
    rmSync(copy, { recursive: true, force: true });
  }
}
