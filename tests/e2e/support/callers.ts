/** Builds and drives the programs `../clients/calls.*`, which use remote memory in each client language. */
import assert from 'node:assert/strict';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { rustEnvironment } from '../../support/rust-environment.ts';
import { until } from '../../support/until.ts';
import type { Running } from './execute.ts';
import type { MusterNode } from './muster-node.ts';

const clients = join(import.meta.dirname, '../../../clients');

export const goEnvironment = {
  // Keep the build cache between runs, because compiling takes most of the time.
  GOCACHE: join(clients, '../node_modules/.cache/go'),
  GOPROXY: 'off',
  GOFLAGS: '-mod=mod',
};

export const rustProgram = (example: string) => [
  ...['run', '--offline', '--quiet', '--example', example],
  ...['--manifest-path', join(clients, 'rust/Cargo.toml')],
];

/** Drives a program that makes one client call per input line and prints each result. */
class Calls {
  readonly #program: Running;
  #callCount = 0;

  constructor(program: Running) {
    this.#program = program;
  }

  async call(line: string): Promise<string> {
    const program = this.#program;
    program.child.stdin?.write(`${line}\n`);
    const at = this.#callCount++;
    await until(`the response to ${line} arrives`, () => {
      if (program.child.exitCode !== null) assert.fail(program.stderr);
      return program.stdout.split('\n').length > at + 1;
    });
    return program.stdout.split('\n')[at] ?? '';
  }

  async end(): Promise<void> {
    this.#program.child.stdin?.end();
    await this.#program.ended;
  }
}

/**
 * Resets or silences each open connection to a node's memory server at its next request. New connections
 * still work.
 *
 * Bare ACKs are let through. Rejecting a delayed ACK would reveal the reset before the next
 * request, and the client would correctly reconnect first.
 */
export async function cutConnections(
  { machine }: MusterNode,
  verdict: 'reject with tcp reset' | 'drop' = 'reject with tcp reset',
): Promise<void> {
  const open = await machine.expect('ss', '-Htn', 'state', 'established', 'sport = :9999');
  const ports = [...open.matchAll(/:(\d+)\s*$/gm)].map(([, port]) => port);
  const requests = `tcp dport 9999 tcp sport { ${ports.join(', ')} } tcp flags & psh == psh`;
  const rule = `${requests} ${verdict}`;
  const table = `table inet cut { chain in { type filter hook input priority 0; ${rule}; }; }`;
  await machine.expect('nft', `add table inet cut; delete table inet cut; ${table}`);
}

/** Starts a program for each installed language. They allocate on `nas`, which must have that name. */
export async function startCallers(
  first: MusterNode,
  nas: MusterNode,
  timeoutSeconds: number,
): Promise<Readonly<Record<string, Calls>>> {
  const key = await first.expect('keys', 'create', '--role', 'submitter', '--name', 'all', '-q');
  const directory = join(import.meta.dirname, '../clients');
  const inC = join(nas.machine.directory, 'calls');
  const flags = ['-D_GNU_SOURCE', '-Wall', '-Wextra', '-Werror', '-o', inC];
  await nas.machine.expect('gcc', ...flags, join(directory, 'calls.c'));
  const start = (node: MusterNode, program: string, args: readonly string[], env = {}) =>
    new Calls(
      node.machine.start(program, args, {
        cwd: directory,
        stdin: '',
        keepStdinOpen: true,
        isLongRunning: true,
        env: { ...node.env, ...env, TIMEOUT_SECONDS: String(timeoutSeconds) },
      }),
    );
  const has = async (program: string) =>
    (await first.machine.execute(program, ['version'])).exitCode === 0;
  const withKey = { ...rustEnvironment, MUSTER_API_KEY: key.trim() };
  return {
    python: start(first, 'python3', ['-B', 'calls.py'], { PYTHONPATH: join(clients, 'python') }),
    typescript: start(first, process.execPath, ['calls.ts', join(first.home, 'muster.sock')]),
    ...((await has('go')) && { go: start(first, 'go', ['run', 'calls.go'], goEnvironment) }),
    // These clients connect to a single node, which forwards their requests to other nodes.
    c: start(nas, inC, [], withKey),
    ...((await has('cargo')) && { rust: start(nas, 'cargo', rustProgram('calls'), withKey) }),
  };
}

/** @param signal An option of `kill`, such as `-STOP`. */
export async function signalMemoryServer(node: MusterNode, signal: string): Promise<void> {
  const files = (await readdir(node.home)).filter((it) => it.startsWith('mem-'));
  // A killed server leaves its file behind, so use the highest PID.
  const pids = files.map((file) => Number(file.slice('mem-'.length)));
  await node.machine.expect('kill', signal, String(Math.max(...pids)));
}
