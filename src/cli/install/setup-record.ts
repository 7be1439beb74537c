/** Records how to reverse the changes of `muster setup`, as a script that the Debian package can also run. */
import { readFile, rename, rm, writeFile } from 'node:fs/promises';
import type { Command } from '../../cluster/install/model/firewall.ts';
import { shellWords } from '../../lib/command-text.ts';
import { describeFailure, runProgram } from '../../lib/system/programs.ts';
import type { Cli } from '../cli.ts';

const path = '/etc/muster-setup.undo';

/** Returns the recorded command lines, the latest first. */
export async function recordedUndos(): Promise<readonly string[]> {
  return (await readFile(path, 'utf8').catch(() => '')).split('\n').filter(Boolean);
}

/** Call this before the change, so that an interruption leaves nothing unrecorded. */
export async function recordUndo(command: Command): Promise<void> {
  const [line, lines] = [shellWords(command), await recordedUndos()];
  if (!lines.includes(line)) await save([line, ...lines]);
}

/** Runs and forgets a recorded line. A failure is only reported, because the change may be gone. */
export async function runUndo(cli: Cli, line: string): Promise<void> {
  await runProgram('sh', ['-c', line]).catch((error: unknown) =>
    cli.err.write(`warning: this command failed: ${line}\n${describeFailure(error)}\n`),
  );
  await save((await recordedUndos()).filter((other) => other !== line));
}

async function save(lines: readonly string[]): Promise<void> {
  if (lines.length === 0) return await rm(path, { force: true });
  await writeFile(`${path}.new`, `${lines.join('\n')}\n`, { mode: 0o600, flush: true });
  await rename(`${path}.new`, path);
}
