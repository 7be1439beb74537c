/** Starts real Muster nodes for the browser tests. */
import { execFile } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { connect } from '../../src/client/connect.ts';
import type { ApiRole } from '../../src/domain/roles.ts';
import type { TerminalCommand } from '../../src/execution/pty/ports.ts';
import { nodeSocketPath } from '../../src/lib/data-directory.ts';
import { canRunInProcess, runCliInProcess } from '../support/command-line.ts';
import { musterCommand } from '../support/muster-program.ts';
import { timeoutMs } from '../support/until.ts';

const [program, ...entry] = musterCommand;
const execute = promisify(execFile);
/** Holds the login that `muster up` saves, which commands on this file's workers then use. */
const configDirectory = await mkdtemp(join(tmpdir(), 'muster-logins-'));

/** A real node with its own data directory, bound to a loopback address. */
export interface MusterHome {
  readonly home: string;
  readonly origin: string;
  /** Resolves once the node has started and joined its cluster. */
  started(): Promise<void>;
  /** Runs a CLI command and resolves with its stdout. */
  muster(...args: readonly string[]): Promise<string>;
  /** Builds a CLI command to run in a pseudo-terminal. */
  terminalCommand(...args: readonly string[]): TerminalCommand;
  /** Creates a single-use sign-in link for an admin. */
  signinLink(): Promise<string>;
  stop(): Promise<void>;
}

/**
 * @param controller Address of the controller to join. If omitted, the node creates a new cluster.
 * @param settings Further environment variables.
 */
export async function startMuster(
  bind: string,
  controller?: string,
  settings: Readonly<Record<string, string>> = {},
): Promise<MusterHome> {
  const home = await mkdtemp(join(tmpdir(), 'muster-browser-'));
  // Drop the variables that npm and the test runner add, to resemble a user's environment.
  const inherited = Object.entries(process.env).filter(([name]) => !/^(npm|NODE)_/.test(name));
  // Skip probing for a container engine: it takes a quarter of the startup time and no test needs
  // it.
  const env = {
    ...Object.fromEntries(inherited),
    MUSTER_HOME: home,
    XDG_CONFIG_HOME: configDirectory,
    MUSTER_WORKER_ISOLATION_MAX: 'sandbox',
    ...settings,
  };
  const muster = async (...args: readonly string[]) => {
    if (canRunInProcess(args)) {
      const { exitCode, stdout, stderr } = await runCliInProcess(args, env);
      if (exitCode === 0) return stdout;
      throw new Error(`muster ${args.join(' ')} exited with code ${exitCode}: ${stderr}`);
    }
    const running = execute(program, [...entry, ...args], { env, timeout: timeoutMs });
    // Close stdin, or the command would wait for input.
    running.child.stdin?.end();
    return (await running).stdout;
  };
  const start = controller === undefined ? ['up'] : ['join', controller];
  const started = muster(...start, '--detach', '--bind', bind, '--beacon-port', '47161');
  if (controller === undefined) await started;
  // Avoid an unhandled rejection. Callers of `started()` still receive the error.
  else started.catch(() => undefined);
  return {
    home,
    origin: `https://${bind}:7443`,
    started: async () => void (await started),
    muster,
    terminalCommand: (...args) => ({
      argv: [...musterCommand, ...args],
      env: { ...env, TERM: 'xterm' },
      directory: home,
    }),
    signinLink: async () => String(JSON.parse(await muster('console', '--format', 'json')).url),
    stop: async () => {
      await muster('down', '--kill-tasks');
      await rm(home, { recursive: true, force: true });
    },
  };
}

/** Creates a user with the viewer role, and returns a link that signs a browser in as that user. */
export const viewerLink = (node: MusterHome): Promise<string> => userLink(node, 'vera', 'viewer');

/** Creates a user, and returns a link that signs a browser in as that user. */
export async function userLink({ home }: MusterHome, name: string, role: ApiRole): Promise<string> {
  const socketPath = nodeSocketPath(home);
  const root = await connect({ socketPath });
  await root.request('POST /users', { name, role, password: 'a long password' });
  const { key: apiKey } = await root.request('POST /logins', { user: name });
  const user = await connect({ socketPath, apiKey });
  const { url } = await user.request('POST /signin-links');
  await Promise.all([root.close(), user.close()]);
  return url;
}
