/** Locates the Muster program that tests start. */
import { fileURLToPath } from 'node:url';
import { runtimeFlags } from '../../src/lib/subprocess.ts';

/** The executable built by the test runner. Undefined when a test file is run directly. */
export const builtExecutable = process.env['MUSTER_TEST_PROGRAM'];
const sources = fileURLToPath(new URL('../../src/main.ts', import.meta.url));

/**
 * The command that starts Muster. It prefers the executable, which starts a daemon twice as fast.
 */
export const musterCommand: readonly [program: string, ...args: string[]] =
  builtExecutable === undefined ? [process.execPath, ...runtimeFlags, sources] : [builtExecutable];
