/** A machine on a loopback address, with its own installed executable and data directory. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { timeoutMs } from '../support/until.ts';

export interface Installation {
  /** Where the test puts the executable. Scripts find it as `muster`. */
  readonly path: string;
  readonly home: string;
  /** Runs a shell script that must succeed, and resolves with its stdout and stderr. */
  readonly run: (script: string) => Promise<string>;
  /** Like `run`, for a script that must fail. */
  readonly fail: (script: string) => Promise<string>;
}

const execute = promisify(execFile);
// `execFile` adds this field to its errors.
const outputOf = (error: unknown) => (error as { stdout: string }).stdout;

/** @param directory Contains a directory for each machine, and is the working directory of scripts. */
export function installation(directory: string, name: string, address: string): Installation {
  const path = join(directory, name, 'bin', 'muster');
  const home = join(directory, name, 'home');
  const env = {
    ...process.env,
    XDG_CONFIG_HOME: join(directory, name, 'config'),
    MUSTER_HOME: home,
    MUSTER_NAME: name,
    MUSTER_BIND: address,
    MUSTER_WORKER_ISOLATION_MAX: 'sandbox',
    PATH: `${dirname(path)}:${process.env['PATH']}`,
  };
  const options = { env, cwd: directory, timeout: timeoutMs };
  const shell = (script: string) =>
    execute('sh', ['-ec', `exec 2>&1 </dev/null\n${script}`], options);
  return {
    path,
    home,
    run: (script) =>
      shell(script).then(
        ({ stdout }) => stdout,
        (error: unknown) => assert.fail(`${script}: ${outputOf(error)}`),
      ),
    fail: (script) =>
      shell(script).then(({ stdout }) => assert.fail(`${script} succeeded: ${stdout}`), outputOf),
  };
}
