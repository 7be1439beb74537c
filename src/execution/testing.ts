/** The shells in which the runner and the start script are tested. */
import { spawnSync } from 'node:child_process';

/** A shell that some systems install as `sh`. */
export interface TestShell {
  readonly name: string;
  readonly program: string;
  /** The name to execute it under. bash uses POSIX mode only when invoked as `sh`. */
  readonly argv0: string;
  readonly options: readonly string[];
  /** The reason to skip its tests on this machine, or false. */
  readonly skip: string | false;
}

/** The shells that runners must support. */
export const testShells: readonly TestShell[] = [
  { name: 'dash', options: [] },
  { name: 'busybox', options: ['sh'] },
  { name: 'bash', options: [] },
].map(({ name, options }) => {
  const found = spawnSync('sh', ['-c', `command -v ${name}`], { encoding: 'utf8' }).stdout.trim();
  const argv0 = name === 'bash' ? 'sh' : name;
  return { name, argv0, options, program: found, skip: found ? false : `${name} is not installed` };
});
