/** Runs provider commands as the daemon's user, without a shell. */

import { join } from 'node:path';
import type { Clock } from '../../lib/ports/clock.ts';
import { programArguments } from '../../lib/subprocess.ts';
import { startProgram } from '../../lib/system/programs.ts';
import { poolLimits } from './limits.ts';
import type { Providers } from './ports.ts';
import { readProvider } from './provider-files.ts';

/** How long output is read after the exit. A background process can keep the pipes open forever. */
const drainMs = 500;

/**
 * Kills a process group if the daemon dies before it calls the returned function. Otherwise, a `start` that
 * outlives the daemon creates a worker that the next daemon has not counted towards the pool's maximum.
 */
function killWithDaemon(groupId: number): () => void {
  // `read` fails when the pipe closes without a line, which the kernel does when the daemon dies.
  const script = 'read -r _ || kill -s KILL -- "-$1"';
  const watchdog = startProgram('sh', ['-c', script, 'sh', String(groupId)], {
    cwd: '/',
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
  });
  // The provider still works without a watchdog.
  watchdog.on('error', () => {});
  watchdog.stdin.on('error', () => {});
  return () => void watchdog.stdin.end('\n');
}

export function localProviders(
  home: string,
  nodeId: string,
  daemonEnv: Readonly<Record<string, string | undefined>>,
  clock: Clock,
): Providers {
  // The node's own settings include secrets, and would also apply to the workers.
  const inherited = Object.entries(daemonEnv).filter(([name]) => !/^(MUSTER|OTEL)_/.test(name));
  return {
    async read(pool) {
      const definition = await readProvider(home, pool);
      if (definition === null) return null;
      const muster = [process.execPath, ...programArguments(import.meta.url)];
      const logDirectory = join(home, 'logs');
      return { ...definition, pool, scope: nodeId.slice(0, 8), logDirectory, muster };
    },

    async run({ pool, env }, { argv: [program = '', ...args], stdin }, signal) {
      if (signal.aborted) return { failure: 'the call was aborted', stdout: '', stderr: '' };
      const child = startProgram(program, args, {
        cwd: '/',
        env: { ...Object.fromEntries(inherited), ...env, MUSTER_POOL: pool },
        detached: true,
      });
      const release = child.pid === undefined ? undefined : killWithDaemon(child.pid);
      const output = { stdout: '', stderr: '' };
      const killReasons = new Set<string>();
      const kill = (reason: string) => {
        killReasons.add(reason);
        try {
          if (child.pid !== undefined) process.kill(-child.pid, 'SIGKILL');
        } catch {
          // The group has already ended.
        }
      };
      const abort = () => kill('the call timed out, or the node is stopping');
      signal.addEventListener('abort', abort);
      for (const name of ['stdout', 'stderr'] as const) {
        child[name].setEncoding('utf8').on('data', (text: string) => {
          if (output[name].length <= poolLimits.providerListBytesMax) output[name] += text;
          else kill('too much output');
        });
      }
      // The command is not required to read its input.
      child.stdin.on('error', () => {}).end(stdin);
      const closed = Promise.withResolvers<void>();
      child.once('close', () => closed.resolve());
      const failure = await new Promise<string | null>((resolve) => {
        child.once('error', ({ message }) => resolve(message));
        child.once('exit', (code, name) =>
          resolve(code === 0 ? null : (name ?? `exit code ${code}`)),
        );
      });
      release?.();
      signal.removeEventListener('abort', abort);
      const cancel = clock.after(drainMs, closed.resolve);
      await closed.promise;
      cancel();
      child.stdout.destroy();
      child.stderr.destroy();
      const [killReason] = killReasons;
      if (killReason === undefined) return { failure, ...output };
      // The last line may end within a credential, which could then not be recognised and redacted.
      const wholeLines = (text: string) => text.slice(0, text.lastIndexOf('\n') + 1);
      return {
        failure: killReason,
        stdout: wholeLines(output.stdout),
        stderr: wholeLines(output.stderr),
      };
    },
  };
}
