/** Starts the certificate helper process on demand and sends it requests. */

import type { ChildProcess } from 'node:child_process';
import type { Socket } from 'node:net';
import { clearTimeout, setTimeout } from 'node:timers';
import type { RpcChannel } from '../../../../lib/rpc/channel.ts';
import type { InputOf, OutputOf } from '../../../../lib/rpc/operations.ts';
import { channelTo } from '../../../../lib/rpc/subprocess.ts';
import { subprocessArguments } from '../../../../lib/subprocess.ts';
import { startProgram } from '../../../../lib/system/programs.ts';
import type { CertificateProtocol } from './helper.ts';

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
  readonly channel: RpcChannel<CertificateProtocol>;
  callCount: number;
  idleTimer?: NodeJS.Timeout;
}

let helper: Helper | undefined;

/**
 * Runs a certificate operation in a short-lived subprocess. The X.509 library costs 20 MB of memory
 * and 0.1 s of CPU time, and a node needs it only about once in three months. A subprocess releases
 * all of that memory, whereas a worker thread would leave a third of it allocated.
 */
export async function inHelper<Name extends keyof CertificateProtocol>(
  name: Name,
  input: InputOf<CertificateProtocol[Name]>,
): Promise<OutputOf<CertificateProtocol[Name]>> {
  const current = helper?.channel.isClosed === false ? helper : (helper = startHelper());
  const { child, channel } = current;
  clearTimeout(current.idleTimer);
  current.callCount += 1;
  // This timer also keeps the process alive during the call.
  const timeout = setTimeout(() => child.kill('SIGKILL'), requestTimeoutMs);
  try {
    return await channel.call(name, input);
  } finally {
    clearTimeout(timeout);
    current.callCount -= 1;
    if (current.callCount === 0)
      current.idleTimer = setTimeout(() => channel.close(), idleMs).unref();
  }
}

function startHelper(): Helper {
  const child = startProgram(
    process.execPath,
    subprocessArguments('__certificates', import.meta.url),
    {
      cwd: '/',
      // The helper needs none of the daemon's environment variables.
      env: {},
      stdio: ['pipe', 'pipe', 'inherit'],
      // Signals to the daemon's process group must not reach the helper.
      detached: true,
    },
  );
  const channel = channelTo<CertificateProtocol>(child, 'the certificate helper process');
  // An idle helper must not keep this process alive.
  child.unref();
  // The pipe of a child process has `unref`, which its declared type omits.
  (child.stdout as Socket).unref();
  return { child, channel, callCount: 0 };
}
