import { execFile } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { TerminalCommand } from '../../src/drivers/pty/ports.ts';
import { canRunInProcess, runCliInProcess } from '../support/command-line.ts';
import { musterCommand } from '../support/muster-program.ts';
import { timeoutMs } from '../support/until.ts';

const [program, ...entry] = musterCommand;
const execute = promisify(execFile);

/** A real node of its own, on a loopback address. */
export interface MusterHome {
  readonly origin: string;
  /** Resolves when the node is up, and so in its cluster. */
  started(): Promise<void>;
  /** Runs the command line; resolves with what it printed. */
  muster(...args: readonly string[]): Promise<string>;
  /** The same as a command for a terminal. */
  atTerminal(...args: readonly string[]): TerminalCommand;
  /** A link that signs an admin in, once. */
  signinLink(): Promise<string>;
  stop(): Promise<void>;
}

/** @param controller address of a node that is asked to be let in; absent: a new cluster */
export async function startMuster(bind: string, controller?: string): Promise<MusterHome> {
  const home = await mkdtemp(join(tmpdir(), 'muster-browser-'));
  // The environment of a person, not of a script that npm or Node's test runner started.
  const own = Object.entries(process.env).filter(([name]) => !/^(npm|NODE)_/.test(name));
  // To try a container engine takes a quarter of a node's start, and no page needs one.
  const env = {
    ...Object.fromEntries(own),
    MUSTER_HOME: home,
    MUSTER_WORKER_ISOLATION_MAX: 'sandbox',
  };
  const muster = async (...args: readonly string[]) => {
    if (canRunInProcess(args)) {
      const { exitCode, stdout, stderr } = await runCliInProcess(args, env);
      if (exitCode === 0) return stdout;
      throw new Error(`muster ${args.join(' ')} ended with ${exitCode}: ${stderr}`);
    }
    const running = execute(program, [...entry, ...args], { env, timeout: timeoutMs });
    // Otherwise what it runs waits for input.
    running.child.stdin?.end();
    return (await running).stdout;
  };
  const start = controller === undefined ? ['up'] : ['join', controller];
  const started = muster(...start, '--detach', '--bind', bind, '--beacon-port', '47161');
  if (controller === undefined) await started;
  // Whoever waits for it hears of it.
  else started.catch(() => undefined);
  return {
    origin: `https://${bind}:7443`,
    started: async () => void (await started),
    muster,
    atTerminal: (...args) => ({
      argv: [...musterCommand, ...args],
      env: { ...env, TERM: 'xterm' },
      directory: home,
    }),
    signinLink: async () => String(JSON.parse(await muster('signin-link', '--format', 'json')).url),
    stop: async () => {
      await muster('down', '--kill-tasks');
      await rm(home, { recursive: true, force: true });
    },
  };
}
