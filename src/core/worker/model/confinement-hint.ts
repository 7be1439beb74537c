/** Guesses from the errors of a failed task which restriction of Landlock or seccomp it has met. */

import { networkHint, offlineHint } from './network-hint.ts';

const deniedMessage = /permission denied|\bEACCES\b/i;
const socketMessage = /\bsocket|\bconnect|\blisten|\bbind\b/i;
/** How shells and Python report a child that SIGSYS has killed. */
const killedMessage = /bad system call|\bSIGSYS\b/i;

const setup = 'running on the node: sudo muster setup';

/** Returns a hint for a task that Landlock confined, or undefined if its errors are unrelated. */
export function confinementHint(
  errors: string,
  signal: string | null,
  isOffline: boolean,
): string | undefined {
  const sockets = `this node has no sandbox, which restricts a task’s sockets; get one by ${setup}`;
  if (signal === 'SIGSYS' || killedMessage.test(errors)) return `hint: ${sockets}`;
  const offline = isOffline ? networkHint(errors) : undefined;
  if (offline !== undefined || !deniedMessage.test(errors)) return offline;
  if (socketMessage.test(errors))
    return isOffline ? `${offlineHint}; otherwise, ${sockets}` : `hint: ${sockets}`;
  return `hint: this node has no sandbox, so a task can read only system directories, and write only its working directory and $TMPDIR; send files with --input or --sync, or get a sandbox with its own /tmp by ${setup}`;
}
