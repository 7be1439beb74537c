/** Suspends this machine. */

import { MusterError } from '../../lib/errors.ts';
import { describeFailure, runProgram, userEnvironment } from '../../lib/system/programs.ts';

/**
 * The timeout of the suspend command, during which the node has no control link. Time asleep does not
 * count.
 */
const suspendCommandMsMax = 300_000;

/** Runs the `worker.suspend_command` setting, and waits for it. Rejects with UNAVAILABLE. */
export async function runSuspendCommand([program = '', ...args]: readonly string[]): Promise<void> {
  try {
    await runProgram(program, args, {
      env: userEnvironment(),
      timeoutMs: suspendCommandMsMax,
    });
  } catch (error) {
    throw new MusterError('UNAVAILABLE', 'the suspend command failed', {
      details: describeFailure(error).slice(0, 512),
      suggestion: 'check the setting worker.suspend_command',
    });
  }
}
