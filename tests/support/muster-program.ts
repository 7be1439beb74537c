import { fileURLToPath } from 'node:url';
import { runtimeFlags } from '../../src/lib/executable.ts';

/** The one file that `npm test` has made of these sources; none for a test that is run by hand. */
export const builtProgram = process.env['MUSTER_TEST_PROGRAM'];
const sources = fileURLToPath(new URL('../../src/main.ts', import.meta.url));

/** What starts Muster, before its arguments: a daemon starts from that file in half the time. */
export const musterProgram: readonly [program: string, ...args: string[]] =
  builtProgram === undefined ? [process.execPath, ...runtimeFlags, sources] : [builtProgram];
