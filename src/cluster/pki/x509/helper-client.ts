import { type ChildProcess, spawn } from 'node:child_process';
import { clearTimeout, setTimeout } from 'node:timers';
import { type ErrorData, fromErrorData, MusterError } from '../../../lib/errors.ts';
import { subprocessArguments } from '../../../lib/executable.ts';
import type { Work, WorkRequest } from './helper.ts';

/** A helper with nothing to do for this long ends: many machines may join one after the other. */
const idleMs = 5000;
/** Small boards take half a minute. One that says nothing for longer would hold up all who want to join. */
const answerMs = 120_000;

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
 * Does work on certificates in a process that ends soon after: the X.509 library takes 20 MB and a tenth
 * of a second of a core, for something that a node does once in three months. A thread would leave a
 * third of that memory behind.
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
  const late = setTimeout(() => child.kill('SIGKILL'), answerMs).unref();
  const result = await settled.promise.finally(() => clearTimeout(late));
  // The helper has done just this work.
  return result as Awaited<ReturnType<Work[Name]>>;
}

function startHelper(): Helper {
  const child = spawn(process.execPath, subprocessArguments('__certificates', import.meta.url), {
    cwd: '/',
    // Nothing that the daemon was told by its environment is its business.
    env: {},
    serialization: 'advanced',
    stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    // Signals for the daemon's group are not for it.
    detached: true,
  });
  const started: Helper = { child, pending: new Map(), idleTimer: undefined };
  // Our own helper wrote it.
  child.on('message', (reply) => settle(started, reply as Reply));
  child.on('error', (error) => end(started, error));
  child.on('exit', () => end(started, undefined));
  return started;
}

/** Whether it keeps this process alive. */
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
  const error = new MusterError('INTERNAL', 'the process for certificates has died', {
    ...(cause instanceof Error ? { details: cause.message } : {}),
    suggestion: 'report this with the log of this node',
    cause,
  });
  for (const { reject } of from.pending.values()) reject(error);
  from.pending.clear();
}
