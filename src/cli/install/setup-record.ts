/** The record of how to reverse the changes of `muster setup`. */

import { describeFailure } from '../../lib/system/programs.ts';
import type { Cli } from '../cli.ts';

export async function openSetupRecord(cli: Cli) {
  const { UndoScript } = await cli.daemonCode.commands();
  return new UndoScript('/etc/muster-setup.undo');
}

/** Runs and forgets a recorded line. A failure is only reported, because the change may be gone. */
export async function runUndo(cli: Cli, line: string): Promise<void> {
  const setupRecord = await openSetupRecord(cli);
  await setupRecord.undo(line).catch(async (error: unknown) => {
    await cli.err.write(`warning: this command failed: ${line}\n${describeFailure(error)}\n`);
    await setupRecord.forget(line);
  });
}
