import { spawnSync } from 'node:child_process';

/** A kind of shell that some machine has as `sh`. */
export interface TestShell {
  readonly name: string;
  readonly program: string;
  /** The name to execute it under: bash behaves as `sh` only then. */
  readonly argv0: string;
  readonly options: readonly string[];
  /** Why it cannot be tested here, or false. */
  readonly skip: string | false;
}

/** For tests: the shells that runners must work in. */
export const testShells: readonly TestShell[] = [
  { name: 'dash', options: [] },
  { name: 'busybox', options: ['sh'] },
  { name: 'bash', options: [] },
].map(({ name, options }) => {
  const found = spawnSync('sh', ['-c', `command -v ${name}`], { encoding: 'utf8' }).stdout.trim();
  const argv0 = name === 'bash' ? 'sh' : name;
  return { name, argv0, options, program: found, skip: found ? false : `${name} is not installed` };
});
