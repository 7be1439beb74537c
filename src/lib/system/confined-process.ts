/**
 * Starts subprocesses that handle untrusted data without privileges. A confined process can also see only
 * one directory, so that a path or a symbolic link cannot lead anywhere else. confine.ts is the
 * subprocess's side.
 */

import type { ChildProcess } from 'node:child_process';
import { MusterError, succeeds, toMusterError } from '../errors.ts';
import { Directory } from '../linux/directory.ts';
import type { Clock } from '../ports/clock.ts';
import type { RpcChannel } from '../rpc/channel.ts';
import type { Dispatch, InputOf, Operations, OutputOf } from '../rpc/operations.ts';
import { channelTo } from '../rpc/subprocess.ts';
import { formatSize } from '../size.ts';
import type { Slots } from '../slots.ts';
import { subprocessArguments } from '../subprocess.ts';
import type { UnprivilegedSubprocess } from '../subprocess-table.ts';
import { helperEnvironment, runProgram, startProgram } from './programs.ts';
import { subprocessUid } from './service-users.ts';

export interface HelperSettings {
  /** Names the subprocess in errors, such as "the process that unpacks the image". */
  readonly name: string;
  /** The subprocess is killed when its resident memory exceeds this. */
  readonly memoryBytesMax: number;
  readonly clock: Clock;
  /** Handles the calls of the subprocess. By default, they are rejected. */
  readonly dispatch?: Dispatch;
}

export interface Confinement extends HelperSettings {
  /** Becomes the root directory of the subprocess. */
  readonly directory: Directory;
  /** Replaces the declared user. Ignored unless this process runs as root. */
  readonly uid?: number | undefined;
  /** Limits the number of concurrent subprocesses. Each one holds a slot while it runs. */
  readonly slots: Slots;
  /** The subprocess is killed after this time, or when the signal aborts. */
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
  /** For work that precedes the confinement. Other users can read it, so it must not be a secret. */
  readonly argument?: string;
  /** A socket on which the subprocess serves another process. */
  readonly socket?: number;
}

/** The environment variables that configure proxies and trusted certificates. */
const networkVariable =
  /^((https?|all|no)_proxy|NODE_EXTRA_CA_CERTS|NODE_USE_SYSTEM_CA|SSL_CERT_(FILE|DIR))$/i;
const memoryCheckMs = 100;
const errorLengthMax = 1000;

let namespaceCommand: Promise<readonly string[]> | undefined;

/**
 * Returns a command prefix that removes network access, or an empty list if the machine forbids
 * creating the namespaces. Without root, the prefix's user namespace also grants the right to call
 * chroot(2).
 */
async function findNamespaceCommand(): Promise<readonly string[]> {
  const flags = process.getuid?.() === 0 ? ['--net'] : ['--user', '--map-root-user', '--net'];
  const probe = runProgram('unshare', [...flags, 'true']);
  return (await succeeds(probe)) ? ['unshare', ...flags, '--'] : [];
}

/**
 * Starts a subprocess that calls `serveConfined` with a socket, for a caller that applies its own limits.
 * @param descriptors The directory that becomes its root directory, and the socket.
 */
export async function startConfined(
  subprocess: UnprivilegedSubprocess,
  descriptors: readonly [directory: number, socket: number],
): Promise<ChildProcess> {
  const prefix = await (namespaceCommand ??= findNamespaceCommand());
  const child = spawnHelper(subprocess, { prefix, descriptors });
  child.stdin?.destroy();
  child.stdout?.destroy();
  return child;
}

/** Starts a subprocess that calls `serveConfined`, with limits on concurrency, time and memory. */
export async function startConfinedHelper<Remote extends Operations>(
  subprocess: UnprivilegedSubprocess,
  { directory, uid, slots, timeoutMs, signal, argument, socket, ...settings }: Confinement,
): Promise<HelperProcess<Remote>> {
  const prefix = await (namespaceCommand ??= findNamespaceCommand());
  const helper = holdSlot(await slots.take(signal), () => {
    signal?.throwIfAborted();
    const child = spawnHelper(subprocess, {
      uid,
      prefix,
      descriptors: socket === undefined ? [directory.fd] : [directory.fd, socket],
      argument,
    });
    return new HelperProcess<Remote>(child, settings);
  });
  const abort = () => helper.kill(toMusterError(signal?.reason));
  const cancelTimeout = settings.clock.after(timeoutMs, () => {
    const message = `${settings.name} did not finish within ${Math.ceil(timeoutMs / 1000)} seconds`;
    helper.kill(new MusterError('TIMEOUT', message, { suggestion: 'check the load of the node' }));
  });
  signal?.addEventListener('abort', abort);
  void helper.exited.then(() => {
    cancelTimeout();
    signal?.removeEventListener('abort', abort);
  });
  return helper;
}

/** Starts a subprocess that calls `serveUnprivileged`, and releases the slot when it has exited. */
export function startUnprivileged<Remote extends Operations>(
  subprocess: UnprivilegedSubprocess,
  slot: Disposable,
  { socket, ...settings }: HelperSettings & Pick<Confinement, 'socket'>,
): HelperProcess<Remote> {
  // oxlint-disable-next-line eslint/no-restricted-properties -- the runtime reads these, not Muster
  const variables = Object.entries(process.env);
  const inherited = Object.fromEntries(variables.filter(([name]) => networkVariable.test(name)));
  const options = {
    env: { NODE_USE_SYSTEM_CA: '1', ...inherited },
    descriptors: socket === undefined ? [] : [socket],
  };
  return holdSlot(slot, () => new HelperProcess(spawnHelper(subprocess, options), settings));
}

/** Starts a subprocess that keeps this process's user, and has a memory limit. */
export function startLimited<Remote extends Operations>(
  subprocess: UnprivilegedSubprocess,
  settings: HelperSettings,
): HelperProcess<Remote> {
  return new HelperProcess(spawnHelper(subprocess, {}), settings);
}

function holdSlot<Remote extends Operations>(
  slot: Disposable,
  start: () => HelperProcess<Remote>,
): HelperProcess<Remote> {
  try {
    const helper = start();
    void helper.exited.then(() => slot[Symbol.dispose]());
    return helper;
  } catch (error) {
    slot[Symbol.dispose]();
    throw error;
  }
}

function spawnHelper(
  subprocess: UnprivilegedSubprocess,
  options: {
    uid?: number | undefined;
    prefix?: readonly string[];
    descriptors?: readonly number[];
    env?: NodeJS.ProcessEnv;
    argument?: string | undefined;
  },
): ChildProcess {
  const [program, ...args] = [
    ...(options.prefix ?? []),
    process.execPath,
    ...subprocessArguments(subprocess, import.meta.url),
    ...(options.argument === undefined ? [] : [options.argument]),
    process.getuid?.() === 0 ? String(options.uid ?? subprocessUid(subprocess)) : '',
  ];
  return startProgram(program, args, {
    cwd: '/',
    env: { ...helperEnvironment, ...options.env },
    // Keep it out of this process group, so that it does not receive the group's signals.
    detached: true,
    stdio: ['pipe', 'pipe', 'ignore', ...(options.descriptors ?? [])],
  });
}

/** Closing the channel kills the subprocess. */
function ownedChannelTo<Remote extends Operations>(
  child: ChildProcess,
  peer: string,
  dispatch?: Dispatch,
): RpcChannel<Remote> {
  const channel = channelTo<Remote>(child, peer, 'stdio', dispatch);
  void channel.closed.then(() => child.kill('SIGKILL'));
  return channel;
}

/** A running subprocess. Disposing of it kills it and waits until it has exited. */
export class HelperProcess<Remote extends Operations> implements AsyncDisposable {
  readonly exited: Promise<unknown>;
  readonly #channel: RpcChannel<Remote>;
  readonly #settings: HelperSettings;
  #killReason: MusterError | undefined;
  #cancelMemoryCheck = () => {};

  constructor(child: ChildProcess, settings: HelperSettings) {
    this.exited = new Promise((resolve) => child.on('error', resolve).on('exit', resolve));
    this.#settings = settings;
    this.#channel = ownedChannelTo(child, settings.name, settings.dispatch);
    void this.#channel.closed.then(() => this.#cancelMemoryCheck());
    this.#checkMemory(child.pid);
  }

  get isRunning(): boolean {
    return !this.#channel.isClosed;
  }

  /**
   * Calls an operation. The caller must validate the result. Rejects with the operation's error, with the
   * reason for which the subprocess was killed, or with UNAVAILABLE if it crashed.
   */
  async call<Name extends keyof Remote & string>(
    name: Name,
    input: InputOf<Remote[Name]>,
    signal?: AbortSignal,
  ): Promise<OutputOf<Remote[Name]>> {
    try {
      return await this.#channel.call(name, input, signal);
    } catch (error) {
      if (this.isRunning) throw boundedError(error);
      const suggestion = 'try again; if the error persists, check that the node has free memory';
      throw (
        this.#killReason ??
        new MusterError('UNAVAILABLE', `${this.#settings.name} exited unexpectedly`, { suggestion })
      );
    }
  }

  /** Kills the subprocess. Pending calls reject with `reason`, if it is given. */
  kill(reason?: MusterError): void {
    this.#killReason ??= reason;
    this.#channel.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.kill();
    await this.exited;
  }

  /**
   * Kills the subprocess if its resident memory exceeds the limit. This method polls, because the
   * runtime reserves too much address space for an rlimit to be useful.
   */
  #checkMemory(pid: number | undefined): void {
    const { clock, name, memoryBytesMax } = this.#settings;
    const check = async () => {
      using directory = Directory.find(`/proc/${pid}`);
      await using file = await directory?.openFile('status');
      const status = (await file?.readFile('utf8')) ?? '';
      if (1024 * Number(/^VmRSS:\s*(\d+)/m.exec(status)?.[1] ?? 0) <= memoryBytesMax) return;
      const message = `${name} exceeded its memory limit of ${formatSize(memoryBytesMax)}`;
      this.kill(new MusterError('PAYLOAD_TOO_LARGE', message));
    };
    this.#cancelMemoryCheck = clock.after(memoryCheckMs, () => {
      this.#checkMemory(pid);
      // The check fails if the subprocess has just exited.
      check().catch(() => undefined);
    });
  }
}

const descriptiveReasons = ['image_not_found', 'registry_login'] as const;

/**
 * Keeps only the string fields of a subprocess's error and truncates them, because a compromised
 * subprocess can put any JSON value there. A reason is kept only if it merely selects a wording.
 */
export function boundedError(error: unknown): MusterError {
  const { code, reason, message, details, suggestion } = toMusterError(error);
  const kept = descriptiveReasons.find((one) => one === reason?.code);
  const bounded = (text: unknown) =>
    typeof text === 'string' ? text.slice(0, errorLengthMax) : undefined;
  return new MusterError(code, bounded(message) ?? '', {
    reason: kept && { code: kept },
    details: bounded(details),
    suggestion: bounded(suggestion),
  });
}
