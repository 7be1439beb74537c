/** Starts the certificate helper process on demand and sends it requests. */

import type { ChildProcess } from 'node:child_process';
import { clearTimeout, setTimeout } from 'node:timers';
import { type ErrorData, fromErrorData, MusterError } from '../../../lib/errors.ts';
import { subprocessArguments } from '../../../lib/subprocess.ts';
import { startProgram } from '../../../lib/system/programs.ts';
import type { Work, WorkRequest } from './helper.ts';

/**
 * The helper exits after this idle time. It does not exit at once, because many machines may join
 * in succession.
 */
const idleMs = 5000;
/**
 * Timeout per request. It is long because slow single-board computers need half a minute. Without
 * it, a hung helper would block all joins.
 */
const requestTimeoutMs = 120_000;

interface Helper {
  readonly child: ChildProcess;
  readonly pending: Map<number, PromiseWithResolvers<unknown>>;
  idleTimer: NodeJS.Timeout | undefined;
}

type Reply =
  | { readonly id: number; readonly result: unknown }
  | { readonly id: number; readonly error: ErrorData };

let helper: Helper | undefined;
let lastId = 0;

/**
 * Runs a certificate operation in a short-lived subprocess. The X.509 library costs 20 MB of memory
 * and 0.1 s of CPU time, and a node needs it only about once in three months. A subprocess releases
 * all of that memory, whereas a worker thread would leave a third of it allocated.
 */
export async function inHelper<Name extends keyof Work>(
  name: Name,
  ...args: Parameters<Work[Name]>
): Promise<Awaited<ReturnType<Work[Name]>>> {
  helper ??= startHelper();
  const { child, pending, idleTimer } = helper;
  clearTimeout(idleTimer);
  const request: WorkRequest = { id: ++lastId, name, args };
  const settled = Promise.withResolvers<unknown>();
  pending.set(request.id, settled);
  hold(child, true);
  child.send(request);
  const timeout = setTimeout(() => child.kill('SIGKILL'), requestTimeoutMs).unref();
  const result = await settled.promise.finally(() => clearTimeout(timeout));
  // The helper returned the result of the operation called `name`.
  return result as Awaited<ReturnType<Work[Name]>>;
}

function startHelper(): Helper {
  const child = startProgram(
    process.execPath,
    subprocessArguments('__certificates', import.meta.url),
    {
      cwd: '/',
      // The helper needs none of the daemon's environment variables.
      env: {},
      serialization: 'advanced',
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
      // Signals to the daemon's process group must not reach the helper.
      detached: true,
    },
  );
  const started: Helper = { child, pending: new Map(), idleTimer: undefined };
  // The message comes from our own helper, so its shape is known.
  child.on('message', (reply) => settle(started, reply as Reply));
  child.on('error', (error) => end(started, error));
  child.on('exit', () => end(started, undefined));
  return started;
}

/** Sets whether the helper keeps this process alive. */
function hold(child: ChildProcess, isHeld: boolean): void {
  if (isHeld) child.ref();
  else child.unref();
}

function settle(from: Helper, reply: Reply): void {
  const waiting = from.pending.get(reply.id);
  from.pending.delete(reply.id);
  if ('error' in reply) waiting?.reject(fromErrorData(reply.error));
  else waiting?.resolve(reply.result);
  if (from.pending.size > 0) return;
  hold(from.child, false);
  from.idleTimer = setTimeout(() => {
    if (helper === from) helper = undefined;
    from.child.disconnect();
  }, idleMs).unref();
}

function end(from: Helper, cause: unknown): void {
  if (helper === from) helper = undefined;
  clearTimeout(from.idleTimer);
  const error = new MusterError('INTERNAL', 'the certificate helper process exited unexpectedly', {
    ...(cause instanceof Error ? { details: cause.message } : {}),
    suggestion: 'report this with the log of this node',
    cause,
  });
  for (const { reject } of from.pending.values()) reject(error);
  from.pending.clear();
}
