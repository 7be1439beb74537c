/** A network namespace in which a test runs a third-party system and a Muster node of the user `nobody`. */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { openSync } from 'node:fs';
import { readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { systemPath } from '../../../setup/system-packages.js';
import { sharedDirectory } from '../../../support/pools.ts';
import { until } from '../../../support/until.ts';

export const address = '10.27.2.2';

/** @param build Creates Muster's executable in a directory, for callers other than the test runner. */
export async function privateNetwork(
  variables: (directory: string) => Record<string, string>,
  build?: (bin: string) => void,
) {
  const directory = await sharedDirectory(build);
  const home = join(directory, 'home');
  const env = { PATH: systemPath(), HOME: home, MUSTER_HOME: home, ...variables(directory) };
  const setUp = `ip link set lo up && ip address add ${address}/24 dev lo && ip route add default dev lo src ${address} && echo ready && exec cat`;
  const holder = spawn('unshare', ['--net', 'sh', '-c', setUp], { env });
  await once(holder.stdout, 'data');
  // Unlike `ip netns exec`, nsenter keeps /sys/fs/cgroup, which slurmd and the kubelet need.
  const enter = [`--net=/proc/${holder.pid}/ns/net`];
  const servers: ChildProcess[] = [];
  const run = async (...argv: readonly string[]) =>
    (await promisify(execFile)('nsenter', [...enter, ...argv], { env, cwd: directory })).stdout;
  const asNobody = ['setpriv', '--reuid=nobody', '--regid=nogroup', '--clear-groups'];
  const muster = (...args: readonly string[]) =>
    run(...asNobody, join(directory, 'bin/muster'), ...args);
  return {
    directory,
    /** The command that runs its arguments in the namespace. */
    wrapper: ['nsenter', ...enter],
    run,
    muster,
    /** Starts a server that logs to NAME.log. */
    serve(name: string, ...argv: readonly string[]): void {
      const log = openSync(join(directory, `${name}.log`), 'a');
      const options = { env, cwd: directory };
      servers.push(
        spawn('nsenter', [...enter, ...argv], { ...options, stdio: ['ignore', log, log] }),
      );
    },
    /** Like `until`, but a failure includes the end of a server's log. */
    async ready(name: string, check: () => Promise<boolean>): Promise<void> {
      await until(`${name} is ready`, check).catch(async (cause: unknown) => {
        const log = await readFile(join(directory, `${name}.log`), 'utf8');
        throw new Error(log.slice(-3000), { cause });
      });
    },
    async stop(): Promise<void> {
      await muster('down', '--kill-tasks').catch(() => {});
      for (const child of [...servers.toReversed(), holder]) {
        if (child.exitCode !== null || child.signalCode !== null) continue;
        child.kill('SIGKILL');
        await once(child, 'exit');
      }
      await rm(directory, { recursive: true, force: true });
    },
  };
}
