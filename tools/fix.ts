/** `npm run fix`: corrects the lint errors, formatting and import order that tools can correct. */
import { spawnSync } from 'node:child_process';
import { dirname, join } from 'node:path';

const root = dirname(import.meta.dirname);
// The formatter runs last, because a lint fix can change the length of a line.
const commands = [
  ['oxlint', '--type-aware', '--deny-warnings', '--fix'],
  ['biome', 'check', '--write'],
] as const;

for (const [name, ...args] of commands) {
  const program = join(root, 'node_modules', '.bin', name);
  const { status, error } = spawnSync(program, args, { cwd: root, stdio: 'inherit' });
  if (error) throw error;
  if (status !== 0) process.exitCode = 1;
}
